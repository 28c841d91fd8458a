/** The manager's plan for the chosen restore, and its confirmation. */
import { timestampDate, timestampFromMs } from "@bufbuild/protobuf/wkt";
import { BackupRestores, type PlannedRestore, type RestoreBackupsResponse } from "@proto/backup_restores_pb";
import { useState } from "preact/hooks";
import { useQuery } from "@/api/hooks";
import { ActionDialog, Ago, Button, Card, Facts, formatBytes, Loaded, Notice } from "@/ui";
import { chosenRequest } from "./RestoreChoices";

export type Confirm = (plan: RestoreBackupsResponse) => Promise<void>;

export function RestorePlan({ onConfirm }: { onConfirm: Confirm }) {
  const reading = useQuery(BackupRestores.method.restoreBackups, { ...chosenRequest(), dryRun: true });
  // A new connection plans again, which must not change what an open dialog confirms.
  const [shown, setShown] = useState<RestoreBackupsResponse>();
  return (
    <>
      <Loaded reading={reading}>{(plan) => <Plan plan={plan} onAccept={() => setShown(plan)} />}</Loaded>
      {shown && <Confirmation plan={shown} onConfirm={onConfirm} onClose={() => setShown(undefined)} />}
    </>
  );
}

function Plan({ plan, onAccept }: { plan: RestoreBackupsResponse; onAccept: () => void }) {
  return (
    <>
      {plan.restores.map((planned) => (
        <Planned key={planned.seriesId} planned={planned} />
      ))}
      {plan.refusals.length > 0 && (
        <Notice tone="error" title="Left out">
          {plan.refusals.join("\n")}
        </Notice>
      )}
      {plan.warnings.length > 0 && <Notice tone="warning">{plan.warnings.join("\n")}</Notice>}
      <div class="row">
        <Button kind="primary" onClick={onAccept}>
          Restore…
        </Button>
      </div>
    </>
  );
}

function Planned({ planned }: { planned: PlannedRestore }) {
  const { volume, record, nodeName, overwrites } = planned;
  const taken = takenAt(planned);
  const facts = {
    "Data from": (
      <>
        <strong>
          <Ago at={taken} />
        </strong>{" "}
        ({timestampDate(taken).toLocaleString()})
      </>
    ),
    Snapshot: record && `${record.snapshotId}: ${record.isDump ? "a dump" : "files"}, ${formatBytes(record.sizeBytes)}`,
    "Goes to": nodeName,
    Replaces: overwrites ? <strong>The present data on {nodeName}</strong> : `Nothing on ${nodeName}`,
  };
  return (
    <Card title={volume}>
      <Facts facts={facts} />
    </Card>
  );
}

function Confirmation({
  plan,
  onConfirm,
  onClose,
}: {
  plan: RestoreBackupsResponse;
  onConfirm: Confirm;
  onClose: () => void;
}) {
  return (
    <ActionDialog
      title="Restore these data?"
      action="Restore"
      danger={!plan.isHarmless}
      confirmByTyping={plan.restores.some(({ overwrites }) => overwrites) ? "replace" : undefined}
      onClose={onClose}
      onSubmit={() => onConfirm(plan)}
    >
      {plan.restores.map((planned) => (
        <p key={planned.seriesId}>
          <strong>{planned.shownName || planned.volume}</strong> on {planned.nodeName} gets the data from{" "}
          <Ago at={takenAt(planned)} />.
        </p>
      ))}
      {!plan.isHarmless && (
        <p>
          The services will lack {chosenRequest().into ? "what they have now" : "what they wrote after these backups"}.
        </p>
      )}
    </ActionDialog>
  );
}

function takenAt({ record }: PlannedRestore) {
  return timestampFromMs(1000 * Number(record?.takenS ?? 0));
}
