import { Control } from "@proto/control_pb";
import { type Volume, type VolumeMove, VolumeMove_Phase } from "@proto/objects_pb";
import { call } from "@/api/calls";
import { may } from "@/api/overview";
import { shownNameOf } from "@/resources/objects";
import { Button, formatBytes, Meter, NodeLink, Notice } from "@/ui";
import { isMoving, MOVE_PHASES, ownerName } from "./state";

/** The move or deletion of a volume that is under way, or why the latest one failed. */
export function Activity({ volume }: { volume: Volume }) {
  const { move, removal, removalError, leftovers } = volume;
  return (
    <>
      {move && isMoving(volume) && <MoveProgress volume={volume} move={move} />}
      {move?.phase === VolumeMove_Phase.FAILED && (
        <Notice tone="warning" title="The latest move left the data where they were">
          {move.message}
        </Notice>
      )}
      {removal && (
        <Notice tone="busy" title={removal.keepsVolume ? "A copy is being deleted" : "The volume is being deleted"}>
          {removal.message}
        </Notice>
      )}
      {removalError && (
        <Notice tone="warning" title="The latest deletion failed">
          {removalError}
        </Notice>
      )}
      {leftovers.map(({ nodeId, message }) => (
        <Notice key={nodeId}>
          <NodeLink id={nodeId} /> has yet to delete what a move left there. {message}
        </Notice>
      ))}
    </>
  );
}

export function MoveProgress({ volume, move }: { volume: Volume; move: VolumeMove }) {
  const method = Control.method.cancelVolumeMove;
  const cancel = may(method, ownerName(volume)) && (
    <Button onClick={() => call(method, { volume: volume.id })}>Cancel move</Button>
  );
  const title = (
    <>
      Moving {shownNameOf(volume)} from <NodeLink id={move.sourceNodeId} /> to <NodeLink id={move.targetNodeId} />
    </>
  );
  const sizeBytes = Number(move.sizeBytes);
  const copiedBytes = Math.min(Number(move.copiedBytes), sizeBytes);
  return (
    <Notice tone="busy" title={title} actions={cancel}>
      <Meter
        tone="busy"
        label={MOVE_PHASES[move.phase] ?? ""}
        fraction={copiedBytes / (sizeBytes || 1)}
        text={`${formatBytes(copiedBytes)} of ${formatBytes(sizeBytes)}`}
      />
      {move.message}
    </Notice>
  );
}
