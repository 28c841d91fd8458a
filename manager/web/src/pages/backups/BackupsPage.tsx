import { BackupRestores } from "@proto/backup_restores_pb";
import type { BackupRecord, BackupSeries } from "@proto/backup_state_pb";
import { type BackupStatus, Backups, type ListBackupsResponse, type UnprotectedData } from "@proto/backups_pb";
import { ObjectKind } from "@proto/objects_pb";
import { call } from "@/api/calls";
import { useQuery } from "@/api/hooks";
import { may } from "@/api/overview";
import { ProblemList } from "@/repairs/ProblemList";
import { nameOf, secondsColumn, shownNameOf } from "@/resources/objects";
import {
  ActionDialog,
  Button,
  type Column,
  counted,
  Dialog,
  DialogButton,
  Empty,
  formatBytes,
  Judged,
  Loaded,
  Page,
  SettingsLink,
  Status,
  Table,
} from "@/ui";
import { restoreAddress } from "./address";
import { BackUpDialog } from "./BackUpDialog";
import { Unprotected } from "./Unprotected";

type Row = BackupSeries & { status: BackupStatus; targetNames: Record<string, string> };

const { acceptBackup, listBackups, runBackups } = Backups.method;
const WATCHED = [
  ObjectKind.BACKUP_SERIES,
  ObjectKind.BACKUP_TARGET,
  ObjectKind.VOLUME,
  ObjectKind.SERVICE,
  ObjectKind.CLUSTER,
];

const COLUMNS: Column<Row>[] = [
  { title: "Volume", value: shownNameOf },
  { title: "Node", value: ({ spec }) => spec?.nodeName ?? "" },
  { title: "State", value: ({ status }) => status.verdict?.state ?? "", cell: (row) => <State row={row} /> },
  secondsColumn("Last good backup", ({ status }) => status.lastGood?.takenS),
  secondsColumn("Next", ({ status }) => status.nextS),
  secondsColumn("Test passed", lastPassedS),
  { title: "Actions", kind: "actions", cell: (row) => <Actions row={row} /> },
];

/** Of a dump, only a test that has loaded it counts. */
function lastPassedS({ status, test }: Row) {
  if (status.lastGood?.isDump) return status.loadedS;
  return test?.error ? undefined : test?.endedS;
}

function isOf(series: BackupSeries | undefined, copy: UnprotectedData) {
  return series !== undefined && nameOf(series) === copy.volume && series.spec?.nodeName === copy.nodeName;
}

/** A series without a backup says why in its own row, so that no copy is listed twice. */
function rowsOf({ backups, targetNames, unprotected }: ListBackupsResponse): Row[] {
  return backups.flatMap((status) => {
    const verdict = unprotected.find((copy) => isOf(status.series, copy))?.verdict ?? status.verdict;
    return status.series ? [{ ...status.series, status: { ...status, verdict }, targetNames }] : [];
  });
}

export function BackupsPage() {
  const reading = useQuery(listBackups, {}, WATCHED);
  const empty = (
    <Empty title="No backups">
      <SettingsLink rpc="AddBackupTarget">Add a target</SettingsLink>, and all written volumes are backed up.
    </Empty>
  );
  return (
    <Page title="Backups" summary="Backups outlive their volumes and nodes.">
      <ProblemList about={({ kind }) => /^(backup|restore)_/.test(kind)} />
      <Loaded reading={reading}>
        {(listed) => (
          <>
            <Table
              filterable
              label="Backups"
              rows={rowsOf(listed)}
              rowKey={({ id }) => id}
              columns={COLUMNS}
              empty={empty}
            />
            <Unprotected
              rows={listed.unprotected.filter((copy) => !listed.backups.some(({ series }) => isOf(series, copy)))}
            />
          </>
        )}
      </Loaded>
    </Page>
  );
}

function State({ row }: { row: Row }) {
  const { verdict, remedy } = row.status;
  return (
    <div>
      <Judged judgement={verdict} />
      {verdict?.reason && <div class="muted">{verdict.reason}</div>}
      {remedy && <div class="muted">{remedy.action}</div>}
    </div>
  );
}

function AcceptButton({ row, record }: { row: Row; record?: BackupRecord }) {
  if (!record?.doubts.length || !may(acceptBackup, row.spec?.owner)) return null;
  const accept = () => call(acceptBackup, { volume: nameOf(row), snapshotId: record.snapshotId });
  return (
    <DialogButton small label="Accept">
      {(close) => (
        <ActionDialog
          title={`Accept snapshot ${record.snapshotId} of ${shownNameOf(row)}`}
          action="Accept backup"
          danger
          onClose={close}
          onSubmit={accept}
        >
          <p>{record.doubts.join(" ")}</p>
          <p>Accept it only if its data are right. Restores then use it, and older backups expire again.</p>
        </ActionDialog>
      )}
    </DialogButton>
  );
}

function RestoreButton({ row, snapshot }: { row: Row; snapshot?: string }) {
  if (!may(BackupRestores.method.restoreBackups, row.spec?.owner)) return null;
  return (
    <Button small href={restoreAddress({ volume: shownNameOf(row), from: row.spec?.nodeId, snapshot })}>
      Restore
    </Button>
  );
}

function Notes({ record }: { record: BackupRecord }) {
  const { doubts, changedFiles, vanishedFiles, warnings } = record;
  return (
    <div>
      {doubts.length > 0 && <Status tone="error">doubtful</Status>}
      <div class="muted">
        {[...doubts, ...warnings].join(" ")}
        {changedFiles > 0 && ` ${counted(Number(changedFiles), "file")} changed.`}
        {vanishedFiles > 0 && ` ${counted(Number(vanishedFiles), "file")} vanished.`}
      </div>
    </div>
  );
}

function Actions({ row }: { row: Row }) {
  return (
    <>
      {row.status.remedy?.rpc === acceptBackup.name && <AcceptButton row={row} record={row.records.at(-1)} />}
      {row.records.length > 0 && (
        <DialogButton small label={counted(row.records.length, "backup")}>
          {(close) => <Records row={row} onClose={close} />}
        </DialogButton>
      )}
      {row.records.length > 0 && <RestoreButton row={row} />}
      {row.status.nextS > 0 && may(runBackups, row.spec?.owner) && (
        <DialogButton small label="Back up now">
          {(close) => <BackUpDialog volume={nameOf(row)} onClose={close} />}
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
    { title: "Notes", cell: (record) => <Notes record={record} /> },
    { title: "Actions", kind: "actions", cell: ({ snapshotId }) => <RestoreButton row={row} snapshot={snapshotId} /> },
  ];
  return (
    <Dialog wide title={`Backups of ${shownNameOf(row)}`} onClose={onClose}>
      <Table
        label="Snapshots"
        rows={[...row.records].reverse()}
        rowKey={({ snapshotId }) => snapshotId}
        columns={columns}
      />
    </Dialog>
  );
}
