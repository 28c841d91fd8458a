import { BackupRestore_Phase } from "@proto/backup_restore_state_pb";
import type { BackupRecord, BackupSeries } from "@proto/backup_state_pb";
import { Backups } from "@proto/backups_pb";
import { ObjectKind } from "@proto/objects_pb";
import { call } from "@/api/calls";
import { useQuery } from "@/api/hooks";
import { may } from "@/api/overview";
import { nameOf, secondsColumn } from "@/resources/objects";
import {
  ActionDialog,
  type Column,
  counted,
  Dialog,
  DialogButton,
  Empty,
  formatBytes,
  Loaded,
  Page,
  Status,
  Table,
  type Tone,
} from "@/ui";

type Row = BackupSeries & { nextS: bigint; targetNames: Record<string, string> };

const { listBackups, runBackups } = Backups.method;

const COLUMNS: Column<Row>[] = [
  { title: "Volume", value: nameOf },
  { title: "Node", value: ({ spec }) => spec?.nodeName ?? "" },
  { title: "State", value: (row) => stateOf(row)[1], cell: (row) => <State row={row} /> },
  secondsColumn("Last backup", ({ records }) => records.at(-1)?.takenS),
  secondsColumn("Next", ({ nextS }) => nextS),
  secondsColumn("Tested", ({ test }) => test?.endedS),
  { title: "Actions", kind: "actions", cell: (row) => <Actions row={row} /> },
];

export function BackupsPage() {
  const reading = useQuery(listBackups, {}, [ObjectKind.BACKUP_SERIES, ObjectKind.SERVICE, ObjectKind.CLUSTER]);
  const empty = (
    <Empty title="No backups">
      Add a target with <code>swarm-cli backup-target add</code>, then give volumes an <code>x-backup</code>.
    </Empty>
  );
  return (
    <Page title="Backups" summary="Backups outlive their volumes and nodes.">
      <Loaded reading={reading}>
        {({ backups, targetNames }) => (
          <Table
            filterable
            label="Backups"
            rows={backups.flatMap(({ series, nextS }) => (series ? [{ ...series, nextS, targetNames }] : []))}
            rowKey={({ id }) => id}
            columns={COLUMNS}
            empty={empty}
          />
        )}
      </Loaded>
    </Page>
  );
}

function stateOf({ restore, run, last, test, pruneError, records, nextS }: Row): [Tone, string, string?] {
  if (restore?.id && !restore.endedS) return ["busy", "restoring", restore.message];
  if (run) return ["busy", run.attempts ? "running" : "queued"];
  if (restore?.phase === BackupRestore_Phase.FAILED && restore.endedS >= (last?.endedS ?? 0))
    return ["error", "restore failed", restore.message];
  if (last?.error) return ["error", "failed", last.error];
  if (test?.error) return ["error", "test failed", test.error];
  if (pruneError) return ["warning", "cannot prune", pruneError];
  if (!nextS) return ["neutral", "not scheduled"];
  return records.length ? ["ok", "ok"] : ["neutral", "scheduled"];
}

function State({ row }: { row: Row }) {
  const [tone, state, reason] = stateOf(row);
  return (
    <div>
      <Status tone={tone}>{state}</Status>
      {reason && <div class="muted">{reason}</div>}
    </div>
  );
}

function Actions({ row }: { row: Row }) {
  const run = () => call(runBackups, { volumes: [nameOf(row)] });
  return (
    <>
      {row.records.length > 0 && (
        <DialogButton small label={counted(row.records.length, "backup")}>
          {(close) => <Records row={row} onClose={close} />}
        </DialogButton>
      )}
      {row.nextS > 0 && may(runBackups, row.spec?.owner) && (
        <DialogButton small label="Back up now">
          {(close) => (
            <ActionDialog title={`Back up ${nameOf(row)}`} action="Back up" onClose={close} onSubmit={run}>
              <p>
                If its <code>x-backup</code> says so, its tasks are paused or stopped meanwhile.
              </p>
            </ActionDialog>
          )}
        </DialogButton>
      )}
    </>
  );
}

function Records({ row, onClose }: { row: Row; onClose: () => void }) {
  const columns: Column<BackupRecord>[] = [
    secondsColumn("Taken", ({ takenS }) => takenS),
    { title: "Snapshot", value: ({ snapshotId }) => snapshotId },
    { title: "Kind", value: ({ isDump }) => (isDump ? "dump" : "files") },
    { title: "Target", value: ({ targetId }) => row.targetNames[targetId] ?? "–" },
    { title: "Size", kind: "number", cell: ({ sizeBytes }) => formatBytes(Number(sizeBytes)) },
  ];
  return (
    <Dialog wide title={`Backups of ${nameOf(row)}`} onClose={onClose}>
      <Table
        label="Snapshots"
        rows={[...row.records].reverse()}
        rowKey={({ snapshotId }) => snapshotId}
        columns={columns}
      />
      <p class="muted">
        Restore one with <code>swarm-cli backups restore</code>.
      </p>
    </Dialog>
  );
}
