import { timestampMs } from "@bufbuild/protobuf/wkt";
import { Control } from "@proto/control_pb";
import { ObjectKind, type Task } from "@proto/objects_pb";
import { useRef } from "preact/hooks";
import { useQuery } from "@/api/hooks";
import { serviceName, slotOf } from "./taskFacts";

/**
 * Read the task with this id or name, and all attempts of its slot, the latest first.
 *
 * In a crash loop the cluster forgets a task within seconds, so the last reading is kept.
 */
export function useTask(idOrName: string) {
  const { data, error } = useQuery(Control.method.getTask, { id: idOrName, stale: true }, [ObjectKind.TASK]);
  const isMissing = error?.code === "NOT_FOUND";
  const remembered = useRef<Task | undefined>(undefined);
  if (!isMissing) remembered.current = data?.task;
  const task = remembered.current;
  const ofSlot = task && {
    serviceIds: [task.serviceId],
    filter: { names: [`${serviceName(task)}.${slotOf(task)}`] },
    exactDesiredStates: true,
    stale: true,
  };
  const listed = useQuery(Control.method.listTasks, ofSlot, [ObjectKind.TASK]);
  const attempts = [...(listed.data?.tasks ?? [])].sort((left, right) => createdMs(right) - createdMs(left));
  return { task, attempts, isMissing, error };
}

function createdMs({ meta }: Task): number {
  return meta?.createdAt ? timestampMs(meta.createdAt) : 0;
}
