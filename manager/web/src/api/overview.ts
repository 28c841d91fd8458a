/** The live picture of the cluster. A component that reads one of these signals is drawn again when it changes. */
import { batch, computed, effect, type Signal, signal } from "@preact/signals";
import type { ObjectKind } from "@proto/objects_pb";
import {
  type Abilities,
  type ClusterRow,
  type NodeRow,
  Overview,
  type OverviewChange,
  type Problems,
  type ServiceRow,
  type TaskRow,
} from "@proto/overview_pb";
import { keepReading, stream } from "./calls";
import type { ApiError } from "./errors";
import { session } from "./session";
import { connected, lastHeard } from "./socket";

/** Rows by id. */
export const nodes = signal<ReadonlyMap<string, NodeRow>>(new Map());
export const services = signal<ReadonlyMap<string, ServiceRow>>(new Map());
export const tasks = signal<ReadonlyMap<string, TaskRow>>(new Map());
/** Undefined until the first rows have come. */
export const cluster = signal<ClusterRow>();
export const problems = signal<Problems>();
export const abilities = signal<Abilities>();
/** Since when no changes have come, in milliseconds; undefined while the rows are live. */
export const interruptedAt = signal<number>();
/** Why the manager sends no rows. */
export const overviewError = signal<ApiError>();

/** Tasks by the id of their node; those that wait for one are under "". A list that has not changed stays the same. */
export const tasksByNode = groupTasks((task) => task.nodeId);
/** Tasks by the id of their service. */
export const tasksByService = groupTasks((task) => task.serviceId);

const listeners = new Set<(change: OverviewChange) => void>();

/** Call `listener` whenever objects of these kinds may have changed. Return a function that stops it. */
export function onChange(kinds: readonly ObjectKind[], listener: () => void): () => void {
  const filtered = (change: OverviewChange) => {
    if (kinds.some((kind) => change.reset || change.changedKinds.includes(kind))) listener();
  };
  listeners.add(filtered);
  return () => listeners.delete(filtered);
}

/** Whether the user may call this RPC for the object of this name; without a name, for any object. */
export function may(method: { name: string }, objectName?: string): boolean {
  const where = abilities.value?.rpcs[method.name];
  if (!where || objectName === undefined) return Boolean(where);
  const isIn = (namespace: string) => namespace === "" || `${objectName}_`.startsWith(`${namespace}_`);
  return where.names.some(isIn) || where.patterns.some((pattern) => globExpression(pattern).test(objectName));
}

function globExpression(pattern: string): RegExp {
  return new RegExp(`^${pattern.replace(/[^\w*]/g, "\\$&").replace(/\*+/g, ".*")}$`);
}

/** Keep the signals up to date for as long as the page is open. */
export function followOverview(): void {
  keepReading(readOverview, (error) => {
    overviewError.value = error;
    if (error.isTransient) noteInterruption();
    else cluster.value = undefined;
  });
  effect(() => {
    if (!connected.value) noteInterruption();
  });
  effect(() => {
    // The next user must not see the rows of this one.
    if (!session.value?.user) cluster.value = overviewError.value = undefined;
  });
}

function noteInterruption(): void {
  interruptedAt.value = interruptedAt.peek() ?? lastHeard();
}

async function readOverview(signal: AbortSignal): Promise<void> {
  const parts: OverviewChange[] = [];
  for await (const change of stream(Overview.method.watchOverview, {}, signal)) {
    parts.push(change);
    if (!change.more) batch(() => parts.splice(0).forEach(apply));
  }
}

function apply(change: OverviewChange): void {
  updateRows(nodes, change.nodes, change);
  updateRows(services, change.services, change);
  updateRows(tasks, change.tasks, change);
  if (change.cluster) cluster.value = change.cluster;
  if (change.problems) problems.value = change.problems;
  if (change.abilities) abilities.value = change.abilities;
  interruptedAt.value = overviewError.value = undefined;
  for (const listener of listeners) listener(change);
}

function updateRows<Row extends { id: string }>(
  rows: Signal<ReadonlyMap<string, Row>>,
  changed: Row[],
  { reset, removed }: OverviewChange,
): void {
  if (!reset && changed.length === 0 && !removed.some((id) => rows.value.has(id))) return;
  const updated = new Map(reset ? [] : rows.value);
  for (const id of removed) updated.delete(id);
  for (const row of changed) updated.set(row.id, row);
  rows.value = updated;
}

function groupTasks(keyOf: (task: TaskRow) => string) {
  let previous = new Map<string, TaskRow[]>();
  return computed<ReadonlyMap<string, readonly TaskRow[]>>(() => {
    const groups = new Map<string, TaskRow[]>();
    for (const task of tasks.value.values()) {
      const group = groups.get(keyOf(task));
      if (group) group.push(task);
      else groups.set(keyOf(task), [task]);
    }
    for (const [key, group] of groups) {
      const before = previous.get(key);
      if (before?.length === group.length && before.every((task, index) => task === group[index])) {
        groups.set(key, before);
      }
    }
    previous = groups;
    return groups;
  });
}
