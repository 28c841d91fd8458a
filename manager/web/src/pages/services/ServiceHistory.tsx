import { Control } from "@proto/control_pb";
import { ObjectKind } from "@proto/objects_pb";
import type { ServiceRow } from "@proto/overview_pb";
import { useQuery } from "@/api/hooks";
import { may } from "@/api/overview";
import { FieldDiffs } from "@/changes/diffs";
import { ActionDialog, Ago, Badge, Card, DialogButton, Loaded } from "@/ui";
import { useDataWarnings } from "./useDataWarnings";
import { useServiceUpdate } from "./useServiceUpdate";

interface Target {
  row: ServiceRow;
  /** Without it, the manager chooses the previous version. */
  version?: bigint;
}

function useHistory(row: ServiceRow) {
  return useQuery(Control.method.getServiceHistory, { id: row.id, stale: true }, [ObjectKind.SERVICE]);
}

export function ServiceHistory({ row }: { row: ServiceRow }) {
  const mayRollBack = may(Control.method.updateService, row.name);
  return (
    <Loaded reading={useHistory(row)}>
      {({ versions }) =>
        versions.map((entry, index) => (
          <Card
            key={`${entry.version}`}
            title={`Version ${entry.version}`}
            actions={
              <>
                <span class="muted">
                  <Ago at={entry.createdAt} /> {entry.changedBy && `by ${entry.changedBy}`}
                </span>
                {index === 0 && <Badge tone="ok">current</Badge>}
                {index > 0 && mayRollBack && <RollbackButton row={row} version={entry.version} />}
              </>
            }
          >
            <FieldDiffs fields={entry.changed} />
            {entry.changed.length === 0 && (
              <p class="muted">
                {index === versions.length - 1
                  ? "The oldest version that is kept."
                  : "The same settings, with another version of a secret or config."}
              </p>
            )}
          </Card>
        ))
      }
    </Loaded>
  );
}

export function RollbackButton(target: Target) {
  return (
    <DialogButton small label={target.version ? `Return to version ${target.version}` : "Roll back the service"}>
      {(close) => <RollbackDialog {...target} onClose={close} />}
    </DialogButton>
  );
}

export function RollbackDialog({ row, version, onClose }: Target & { onClose: () => void }) {
  const history = useHistory(row);
  const { update, consent } = useServiceUpdate();
  const warnings = useDataWarnings(row.id, { case: "rollbackTo", value: version ?? 0n });
  const versions = history.data?.versions ?? [];
  const fields = (version ? versions.find((entry) => entry.version === version) : history.data)?.rollback ?? [];
  return (
    <ActionDialog
      title={`Roll ${row.name} back to ${version ? `version ${version}` : "its previous version"}`}
      action="Roll back"
      wide
      disabled={!history.data || !warnings.isAnswered}
      onClose={onClose}
      onSubmit={() =>
        update({ id: row.id, version: { index: versions[0]?.version }, rollback: true, rollbackTo: version })
      }
    >
      <Loaded reading={history}>
        {() => (fields.length > 0 ? <FieldDiffs fields={fields} /> : <p>No setting differs.</p>)}
      </Loaded>
      <p class="muted">The data in volumes are not rolled back.</p>
      {warnings.notices}
      {consent}
    </ActionDialog>
  );
}
