/** Shows what the scheduler does: a new task grows in its place, and one that replaces another flies from its node. */
import type { TaskRow } from "@proto/overview_pb";
import type { RefObject } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { tasksByNode } from "@/api/overview";

/** More movements than this at once tell nothing, and make the page slow. */
const MOST_MOVEMENTS = 60;
const wantsStillness = matchMedia("(prefers-reduced-motion: reduce)");

/** Animate the blocks in `map` whose tasks got their node since it was last drawn. */
export function useMovingBlocks(map: RefObject<HTMLElement | null>): void {
  const current = tasksByNode.value;
  const drawn = useRef<typeof current>(new Map());
  const lastNodes = useRef(new Map<string, string>());
  useLayoutEffect(() => {
    const placed = [...current].flatMap(([nodeId, rows]) => (nodeId ? added(drawn.current.get(nodeId), rows) : []));
    const isWatchable = drawn.current.size > 0 && placed.length <= MOST_MOVEMENTS && !wantsStillness.matches;
    for (const task of placed) {
      if (map.current && isWatchable) animate(map.current, task, lastNodes.current.get(task.name));
      lastNodes.current.set(task.name, task.nodeId);
    }
    drawn.current = current;
  }, [current, map]);
}

function added(before: readonly TaskRow[] | undefined, after: readonly TaskRow[]): TaskRow[] {
  if (before === after) return [];
  const known = new Set(before?.map((task) => task.id));
  return after.filter((task) => !known.has(task.id));
}

function animate(map: HTMLElement, task: TaskRow, lastNodeId = ""): void {
  const block = map.querySelector(`[data-task-id="${CSS.escape(task.id)}"]`);
  const origin = map.querySelector(`[data-node-id="${CSS.escape(lastNodeId)}"] .blocks`);
  if (!block) return;
  if (!origin || lastNodeId === task.nodeId) {
    block.animate({ scale: [0.4, 1] }, { duration: 250, easing: "ease-out" });
    return;
  }
  const from = origin.getBoundingClientRect();
  const to = block.getBoundingClientRect();
  block.animate(
    { translate: [`${from.x - to.x}px ${from.y - to.y}px`, "0 0"] },
    { duration: 700, easing: "ease-in-out" },
  );
}
