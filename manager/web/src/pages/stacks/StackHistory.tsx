import { Control } from "@proto/control_pb";
import { ObjectKind, type StackRevision, StackRevision_Outcome } from "@proto/objects_pb";
import { useState } from "preact/hooks";
import { call } from "@/api/calls";
import { useQuery } from "@/api/hooks";
import { may } from "@/api/overview";
import { queryParameter } from "@/app/router";
import { ChangeList } from "@/changes/ChangeList";
import { DiffLines } from "@/changes/diffs";
import { MountConsent, PlanView } from "@/changes/PlanView";
import { isWithheld, Withheld } from "@/resources/withheld";
import { ActionDialog, Ago, Badge, Button, Card, DialogButton, Loaded } from "@/ui";

interface Target {
  name: string;
  revision: bigint;
}

export function StackHistory({ name }: { name: string }) {
  const reading = useQuery(Control.method.getStackHistory, { id: name, stale: true }, [ObjectKind.STACK]);
  return (
    <Loaded reading={reading}>
      {({ revisions }) =>
        revisions.map((entry, index) => (
          <Revision key={`${entry.number}`} name={name} entry={entry} isCurrent={index === 0} />
        ))
      }
    </Loaded>
  );
}

function Revision({ name, entry, isCurrent }: { name: string; entry: StackRevision; isCurrent: boolean }) {
  const [chosen, choose] = queryParameter("revision");
  const isOpen = chosen ? chosen === `${entry.number}` : isCurrent;
  const actions = (
    <>
      <span class="muted">
        <Ago at={entry.createdAt} /> {entry.changedBy && `by ${entry.changedBy}`}
      </span>
      {isCurrent && <Badge tone="neutral">current</Badge>}
      <Outcome entry={entry} />
      <Button small pressed={isOpen} onClick={() => choose(isOpen ? "none" : `${entry.number}`)}>
        Changes
      </Button>
      {!isCurrent && may(Control.method.rollbackStack, name) && (
        <DialogButton small label={`Return to revision ${entry.number}`}>
          {(close) => <RollbackDialog name={name} revision={entry.number} onClose={close} />}
        </DialogButton>
      )}
    </>
  );
  return (
    <Card title={`Revision ${entry.number}`} actions={actions}>
      {entry.commit && <p>{entry.commit}</p>}
      {entry.summary && <p class="muted">{entry.summary}</p>}
      {isOpen && <RevisionDiff name={name} revision={entry.number} />}
    </Card>
  );
}

function Outcome({ entry }: { entry: StackRevision }) {
  switch (entry.outcome) {
    case StackRevision_Outcome.SUCCEEDED:
      return <Badge tone="ok">succeeded</Badge>;
    case StackRevision_Outcome.FAILED:
      return <Badge tone="error">{entry.failedService} failed</Badge>;
    case StackRevision_Outcome.UNFINISHED:
      return <Badge tone="warning">unfinished</Badge>;
    default:
      return null;
  }
}

function RevisionDiff({ name, revision }: Target) {
  return (
    <Loaded reading={useQuery(Control.method.getStackDiff, { id: name, revision, stale: true })}>
      {({ changes, sourceDiff }) => (
        <>
          <ChangeList changes={changes} />
          {sourceDiff.length > 0 && (
            <div class="changes">
              <h3>Compose file</h3>
              {isWithheld(sourceDiff[0]) ? <Withheld noun="stack" /> : <DiffLines lines={sourceDiff} />}
            </div>
          )}
        </>
      )}
    </Loaded>
  );
}

/** With revision 0 the manager chooses the last one that worked. */
export function RollbackDialog({ name, revision, onClose }: Target & { onClose: () => void }) {
  const [allowMountChanges, setAllowed] = useState(false);
  const request = { id: name, revision, allowMountChanges };
  const preview = useQuery(Control.method.rollbackStack, { ...request, dryRun: true, showValues: true }, [
    ObjectKind.STACK,
  ]);
  const planned = preview.data?.restoredRevision || revision;
  const hasObjections = Boolean(preview.data?.objections.length);
  return (
    <ActionDialog
      title={`Roll ${name} back${planned ? ` to revision ${planned}` : ""}`}
      action="Roll back"
      wide
      disabled={!preview.data || (hasObjections && !allowMountChanges)}
      onClose={onClose}
      onSubmit={() => call(Control.method.rollbackStack, { ...request, revision: planned })}
    >
      <Loaded reading={preview}>{(plan) => <PlanView plan={plan} />}</Loaded>
      {(hasObjections || allowMountChanges) && <MountConsent value={allowMountChanges} onChange={setAllowed} />}
      <p class="muted">The data in volumes are not rolled back.</p>
    </ActionDialog>
  );
}
