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
import { Button, compareNames, counted, ErrorNotice, Notice } from "@/ui";
import { MoveProgress } from "../volumes/Activity";
import { isMoving } from "../volumes/state";

const NAMES_SHOWN = 30;

export function usePreview(request?: MessageInitShape<typeof PreviewNodeChangesRequestSchema>) {
  return useQuery(Control.method.previewNodeChanges, request, [ObjectKind.NODE, ObjectKind.TASK, ObjectKind.VOLUME]);
}

export function warningsOf(preview?: PreviewNodeChangesResponse): string[] {
  return preview ? [...preview.quorumWarnings, ...preview.stranded, ...preview.outages, ...preview.cutShort] : [];
}

export function Consequences({ nodeId, preview }: { nodeId: string; preview: PreviewNodeChangesResponse }) {
  const { movingTasks, stoppingTasks, moves } = preview;
  return (
    <>
      {warningsOf(preview).map((warning) => (
        <Notice key={warning} tone="warning">
          {warning}
        </Notice>
      ))}
      <Moves nodeId={nodeId} offers={moves} />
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

/** The moves of volumes away from a node: those under way, and the offers for the volumes that it would strand. */
export function Moves({ nodeId, offers }: { nodeId: string; offers: MoveVolumesRequest[] }) {
  const [startedId, setStartedId] = useState<string>();
  const volumes = useQuery(Control.method.listVolumes, {}, [ObjectKind.VOLUME]).data?.volumes ?? [];
  const leaving = volumes.filter(({ move }) => move?.sourceNodeId === nodeId);
  const failed = leaving.find(({ move }) => move?.phase === Phase.FAILED && move.id === startedId);
  return (
    <>
      {leaving
        .filter(isMoving)
        .map((volume) => volume.move && <MoveProgress key={volume.id} volume={volume} move={volume.move} />)}
      {offers.map((move) => (
        <MoveOffer key={move.volumes.join()} move={move} onStarted={setStartedId} />
      ))}
      {failed && (
        <Notice tone="error" title="Nothing was moved">
          {failed.move?.message}
        </Notice>
      )}
    </>
  );
}

function MoveOffer({ move, onStarted }: { move: MoveVolumesRequest; onStarted: (moveId: string) => void }) {
  const [error, setError] = useState<unknown>();
  const start = () => call(Control.method.moveVolumes, move).then(({ moveId }) => onStarted(moveId), setError);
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
        {move.volumes.join(", ")} can move to {move.target}. Tasks stop while their data are copied.
      </Notice>
      <ErrorNotice error={error} />
    </>
  );
}
