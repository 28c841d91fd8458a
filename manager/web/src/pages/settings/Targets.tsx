import type { BackupTarget } from "@proto/backup_target_state_pb";
import { BackupTargets } from "@proto/backup_targets_pb";
import { ObjectKind } from "@proto/objects_pb";
import { Plus } from "lucide-preact";
import { useState } from "preact/hooks";
import { call } from "@/api/calls";
import { asApiError } from "@/api/errors";
import { useQuery } from "@/api/hooks";
import { nameOf, secondsColumn } from "@/resources/objects";
import {
  ActionDialog,
  Button,
  Card,
  Checkbox,
  type Column,
  DialogButton,
  Empty,
  formatDuration,
  Loaded,
  Status,
  Table,
  toast,
  toastDone,
} from "@/ui";
import { TargetDialog } from "./TargetDialog";

const { listBackupTargets, updateBackupTarget, removeBackupTarget } = BackupTargets.method;

const COLUMNS: Column<BackupTarget>[] = [
  { title: "Name", value: nameOf },
  { title: "Address", value: ({ spec }) => spec?.url ?? "" },
  { title: "State", cell: stateOf },
  secondsColumn("Cluster saved", ({ state }) => state?.takenS),
  { title: "Minimum age", cell: ({ spec }) => (spec?.minAgeS ? formatDuration(spec.minAgeS) : "None") },
  { title: "Actions", kind: "actions", cell: (target) => <Actions target={target} /> },
];

export function Targets() {
  const reading = useQuery(listBackupTargets, {}, [ObjectKind.BACKUP_TARGET, ObjectKind.BACKUP_SERIES]);
  const add = (
    <DialogButton label="New target" kind="primary" icon={Plus}>
      {(close) => <TargetDialog onClose={close} />}
    </DialogButton>
  );
  const empty = (
    <Empty title="No backup targets">
      A target gets the cluster's state, and all written volumes that lack <code>x-backup: false</code>.
    </Empty>
  );
  return (
    <Card title="Backup targets" actions={add}>
      <Loaded reading={reading}>
        {({ targets }) => (
          <Table label="Backup targets" rows={targets} rowKey={({ id }) => id} columns={COLUMNS} empty={empty} />
        )}
      </Loaded>
    </Card>
  );
}

function stateOf({ state, check, failure, readOnly }: BackupTarget) {
  const error = failure || state?.error || check?.error; // a leader of 0.7 sets no `failure`
  if (error)
    return (
      <>
        <Status tone="error">failing</Status>
        <small>{error}</small>
      </>
    );
  if (readOnly) return <Status tone="neutral">read-only</Status>;
  if (!state || state.index < state.wantedIndex) return <Status tone="busy">saving</Status>;
  return <Status tone="ok">saved</Status>;
}

function Actions({ target }: { target: BackupTarget }) {
  const name = nameOf(target);
  async function test(): Promise<void> {
    await call(updateBackupTarget, { spec: { annotations: { name } } });
    toast(`The leader can write to ${name}.`);
  }
  return (
    <>
      <Button small onClick={test}>
        Test
      </Button>
      <DialogButton small label="Check data">
        {(close) => <CheckDialog name={name} onClose={close} />}
      </DialogButton>
      <DialogButton small label="Edit">
        {(close) => <TargetDialog target={target} onClose={close} />}
      </DialogButton>
      <DialogButton small label="Remove" kind="danger">
        {(close) => <RemoveDialog name={name} onClose={close} />}
      </DialogButton>
    </>
  );
}

function CheckDialog({ name, onClose }: { name: string; onClose: () => void }) {
  const [repair, setRepair] = useState(false);
  async function check(): Promise<void> {
    await call(updateBackupTarget, { spec: { annotations: { name } }, check: true, repair });
    toast(`The check of ${name} has begun.`);
  }
  return (
    <ActionDialog
      title={`Check ${name}`}
      action="Check"
      danger={repair}
      confirmByTyping={repair ? name : undefined}
      onSubmit={check}
      onClose={onClose}
    >
      <p>All backups in the target are read in the background. Damage appears as a problem, and under Backups.</p>
      <Checkbox
        label="Repair"
        hint="Backups that are missing or damaged are given up for good."
        value={repair}
        onChange={setRepair}
      />
    </ActionDialog>
  );
}

function RemoveDialog({ name, onClose }: { name: string; onClose: () => void }) {
  const [needsForce, setNeedsForce] = useState(false);
  const [force, setForce] = useState(false);
  async function remove(): Promise<void> {
    try {
      const { warnings } = await call(removeBackupTarget, { name, force });
      toastDone(`Removed the target ${name}.`, warnings);
    } catch (thrown) {
      if (asApiError(thrown).detail?.remedy?.field === "force") setNeedsForce(true);
      throw thrown;
    }
  }
  return (
    <ActionDialog
      danger
      title={`Remove ${name}?`}
      action="Remove target"
      confirmByTyping={force ? name : undefined}
      onSubmit={remove}
      onClose={onClose}
    >
      <p>The cluster stops saving there, and forgets the passphrase. The files stay.</p>
      {needsForce && <Checkbox label="Force the removal" value={force} onChange={setForce} />}
    </ActionDialog>
  );
}
