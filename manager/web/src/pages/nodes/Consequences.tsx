/** The manager's preview of a change to a node. */
import type { MessageInitShape } from "@bufbuild/protobuf";
import {
  Control,
  type MoveVolumesRequest,
  type PreviewNodeChangesRequestSchema,
  type PreviewNodeChangesResponse,
} from "@proto/control_pb";
import { ObjectKind, VolumeMove_Phase as Phase } from "@proto/objects_pb";
import { useState } from "preact/hooks";
import { call } from "@/api/calls";
import { useQuery } from "@/api/hooks";
import { may } from "@/api/overview";
import { Button, compareNames, counted, ErrorNotice, enumName, formatBytes, Notice } from "@/ui";

const NAMES_SHOWN = 30;

export function usePreview(request?: MessageInitShape<typeof PreviewNodeChangesRequestSchema>) {
  return useQuery(Control.method.previewNodeChanges, request, [ObjectKind.NODE, ObjectKind.TASK, ObjectKind.VOLUME]);
}

export function warningsOf(preview?: PreviewNodeChangesResponse): string[] {
  return preview ? [...preview.quorumWarnings, ...preview.stranded, ...preview.outages, ...preview.cutShort] : [];
}

export function Consequences({ preview }: { preview: PreviewNodeChangesResponse }) {
  const { movingTasks, stoppingTasks, moves } = preview;
  return (
    <>
      {warningsOf(preview).map((warning) => (
        <Notice key={warning} tone="warning">
          {warning}
        </Notice>
      ))}
      {moves.map((move) => (
        <MoveOffer key={move.volumes.join()} move={move} />
      ))}
      <TaskNames names={movingTasks} fate="will move to other nodes" />
      <TaskNames names={stoppingTasks} fate="will stop" />
      {movingTasks.length + stoppingTasks.length === 0 && <p class="muted">No task has to leave the node.</p>}
    </>
  );
}

function TaskNames({ names, fate }: { names: string[]; fate: string }) {
  if (names.length === 0) return null;
  const shown = [...names].sort(compareNames).slice(0, NAMES_SHOWN);
  return (
    <div>
      <h3>
        {counted(names.length, "task")} {fate}
      </h3>
      <p class="muted">
        {shown.join(", ")}
        {names.length > shown.length && ", …"}
      </p>
    </div>
  );
}

/** Offers to take stranded volumes elsewhere. Once they have arrived, the preview no longer names them. */
function MoveOffer({ move }: { move: MoveVolumesRequest }) {
  const [outcome, setOutcome] = useState<{ moveId?: string; error?: unknown }>({});
  const latest = useQuery(Control.method.getVolume, { id: move.volumes[0] }, [ObjectKind.VOLUME]).data?.volume?.move;
  const names = move.volumes.join(", ");
  if (latest && latest.phase > Phase.NONE && latest.phase < Phase.DONE) {
    return (
      <Notice tone="busy" title={`Moving ${names}: ${enumName(Phase, latest.phase)}`}>
        {latest.message || `${formatBytes(latest.copiedBytes)} of ${formatBytes(latest.sizeBytes)}`}
      </Notice>
    );
  }
  const start = () => call(Control.method.moveVolumes, move).then(setOutcome, (error) => setOutcome({ error }));
  const mayMove = move.volumes.every((volume) => may(Control.method.moveVolumes, volume));
  return (
    <>
      <Notice
        actions={
          mayMove && (
            <Button small onClick={start}>
              Move to {move.target}
            </Button>
          )
        }
      >
        {names} can move to {move.target} first. Tasks stop while their data are copied.
      </Notice>
      <ErrorNotice error={outcome.error} />
      {latest?.phase === Phase.FAILED && latest.id === outcome.moveId && (
        <Notice tone="error" title="Nothing was moved">
          {latest.message}
        </Notice>
      )}
    </>
  );
}
