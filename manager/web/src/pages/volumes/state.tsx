/** The recorded state of volumes and their copies, in words. */
import {
  Volume_NodeData_State as CopyState,
  VolumeMove_Phase as Phase,
  type Volume,
  type Volume_NodeData,
} from "@proto/objects_pb";
import { NodeState } from "@proto/types_pb";
import { nodes } from "@/api/overview";
import { nameOf } from "@/resources/objects";
import { NodeLink, Status, type Tone } from "@/ui";

export type State = [Tone, string];

export const MOVE_PHASES: Partial<Record<Phase, string>> = {
  [Phase.CHECKING]: "Checking both nodes",
  [Phase.STOPPING]: "Stopping its tasks",
  [Phase.COPYING]: "Copying",
};
const COPY_STATES: Record<CopyState, State> = {
  [CopyState.UNCHECKED]: ["neutral", "unchecked"],
  [CopyState.PLANNED]: ["neutral", "planned"],
  [CopyState.PRESENT]: ["ok", "present"],
  [CopyState.MISSING]: ["error", "missing"],
  [CopyState.OCCUPIED]: ["warning", "given-up copy"],
};
const WORST_FIRST: Tone[] = ["error", "warning", "ok", "neutral"];

export function isMoving({ move }: Volume): boolean {
  return move !== undefined && move.phase in MOVE_PHASES;
}

/** Return the name by which permissions know a volume. */
export function ownerName(volume: Volume): string {
  return volume.anonymous?.service ?? nameOf(volume);
}

export function nodeName(copy: Volume_NodeData): string {
  return nodes.value.get(copy.nodeId)?.name ?? (copy.nodeName || copy.nodeId);
}

export function copyState(copy: Volume_NodeData): State {
  const node = nodes.value.get(copy.nodeId);
  // A user who may not list nodes knows none.
  if (!node && nodes.value.size > 0) return ["error", "node removed"];
  return node?.state === NodeState.DOWN ? ["error", "node down"] : COPY_STATES[copy.state];
}

/** Return what is being done to a volume, else the state of its worst copy. */
export function volumeState(volume: Volume): State {
  if (volume.removal) return ["busy", "being deleted"];
  if (isMoving(volume)) return ["busy", "moving"];
  if (volume.removalError) return ["warning", "deletion failed"];
  const states = volume.data.map(copyState);
  states.sort(([left], [right]) => WORST_FIRST.indexOf(left) - WORST_FIRST.indexOf(right));
  return states[0] ?? ["neutral", "on no node"];
}

export function StateText({ state: [tone, text] }: { state: State }) {
  return <Status tone={tone}>{text}</Status>;
}

/** The node of a copy, whose record outlives it. */
export function CopyNode({ copy }: { copy: Volume_NodeData }) {
  return nodes.value.has(copy.nodeId) ? <NodeLink id={copy.nodeId} /> : <span>{nodeName(copy)}</span>;
}
