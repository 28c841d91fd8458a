import { ChangeServicesRequest_Action as Action, Control } from "@proto/control_pb";
import type { ServiceRow } from "@proto/overview_pb";
import { Scaling } from "lucide-preact";
import { useState } from "preact/hooks";
import { call } from "@/api/calls";
import { ActionDialog, counted, DialogButton, TextField } from "@/ui";
import { useDataWarnings } from "./useDataWarnings";

export function ScaleButton({ row, small }: { row: ServiceRow; small?: boolean }) {
  if (row.mode !== "replicated") return null;
  return (
    <DialogButton label="Scale" icon={small ? undefined : Scaling} small={small}>
      {(close) => <ScaleDialog row={row} onClose={close} />}
    </DialogButton>
  );
}

function ScaleDialog({ row, onClose }: { row: ServiceRow; onClose: () => void }) {
  const present = row.progress?.wanted ?? 0n;
  const [text, setText] = useState(`${present}`);
  const replicas = /^\d{1,18}$/.test(text) ? BigInt(text) : undefined;
  const warnings = useDataWarnings(row.id, replicas === undefined ? undefined : { case: "replicas", value: replicas });
  return (
    <ActionDialog
      title={`Scale ${row.name}`}
      action="Scale"
      disabled={replicas === undefined || !warnings.isAnswered}
      onClose={onClose}
      onSubmit={() =>
        call(Control.method.changeServices, { action: Action.SCALE, targets: [{ service: row.id, replicas }] })
      }
    >
      <TextField
        label="Replicas"
        type="number"
        min={0}
        value={text}
        onChange={setText}
        hint={effect(present, replicas)}
      />
      {warnings.notices}
    </ActionDialog>
  );
}

function effect(present: bigint, wanted?: bigint): string {
  if (wanted === undefined) return "Enter a whole number, 0 or more.";
  if (wanted === present) return `It has ${counted(present, "replica")} now.`;
  return wanted > present
    ? `This starts ${counted(wanted - present, "task")}.`
    : `This stops ${counted(present - wanted, "task")}.`;
}
