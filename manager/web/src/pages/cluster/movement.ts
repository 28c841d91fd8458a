/** Shows what the scheduler does: a new task grows in its place, and one that replaces another flies from its node. */
import type { TaskRow } from "@proto/overview_pb";
import type { RefObject } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { tasks } from "@/api/overview";

/** More movements than this at once tell nothing, and make the page slow. */
const MOST_MOVEMENTS = 60;
const wantsStillness = matchMedia("(prefers-reduced-motion: reduce)");

/** Animate the blocks in `map` whose tasks got their node since it was last drawn. */
export function useMovingBlocks(map: RefObject<HTMLElement | null>): void {
  const current = tasks.value;
  const drawn = useRef(current);
  const lastNodes = useRef(new Map<string, string>());
  useLayoutEffect(() => {
    const rows = [...current.values()];
    const placed = rows.filter((task) => task.nodeId && drawn.current.get(task.id)?.nodeId !== task.nodeId);
    if (map.current && placed.length <= MOST_MOVEMENTS && !wantsStillness.matches) {
      for (const task of placed) animate(map.current, task, lastNodes.current.get(task.name));
    }
    drawn.current = current;
    lastNodes.current = new Map(
      rows.map((task) => [task.name, task.nodeId || (lastNodes.current.get(task.name) ?? "")]),
    );
  }, [current, map]);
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
