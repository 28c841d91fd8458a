import { create } from "@bufbuild/protobuf";
import type { Task } from "@proto/objects_pb";
import { type Judgement, JudgementSchema, Severity } from "@proto/overview_pb";
import { TaskState } from "@proto/types_pb";
import { nodes, tasks } from "@/api/overview";
import { enumName } from "@/ui";

export function serviceName(task: Task): string {
  return task.serviceAnnotations?.name ?? "";
}

/** Return the task's slot, or the id of its node if its service is global. */
export function slotOf(task: Task): string {
  return String(task.slot || task.nodeId);
}

/** Return the name that all tasks of a slot share: "shop_web.3". */
export function taskName(task: Task): string {
  return `${serviceName(task)}.${task.slot || nodes.value.get(task.nodeId)?.name || task.nodeId}`;
}

export function stateOf(task: Task): TaskState {
  return task.status?.state ?? TaskState.NEW;
}

/** Return the manager's judgement. A past task has none, so its last status stands in. */
export function judgementOf(task: Task): Judgement {
  const state = stateOf(task);
  const hasFailed = state === TaskState.FAILED || state === TaskState.REJECTED;
  const isLost = state <= TaskState.RUNNING && task.desiredState >= TaskState.SHUTDOWN;
  const past = {
    severity: hasFailed ? Severity.ERROR : Severity.NONE,
    state: isLost ? "given up" : enumName(TaskState, state),
    reason: task.status?.err,
  };
  return tasks.value.get(task.id)?.judgement ?? create(JudgementSchema, past);
}

/** Return the exit code of a container that has ended. */
export function exitCodeOf(task: Task): number | undefined {
  const { containerId, exitCode } = task.status?.container ?? {};
  // A container that was lost with its node has no code, which reads as 0.
  return containerId && (exitCode || stateOf(task) === TaskState.COMPLETE) ? exitCode : undefined;
}

/** Whether its container runs. One that has yet to pass its health check does, too. */
export function hasProcesses(task: Task): boolean {
  return (
    stateOf(task) === TaskState.RUNNING ||
    (stateOf(task) === TaskState.STARTING && Boolean(task.status?.container?.containerId))
  );
}
