import { computed } from "@preact/signals";
import type { Judgement, ServiceRow } from "@proto/overview_pb";
import { services } from "@/api/overview";
import { byName } from "@/ui";

/** Services by the name of their stack. */
export const servicesByStack = computed(() => {
  const groups = new Map<string, ServiceRow[]>();
  for (const row of byName(services.value.values())) {
    if (!groups.has(row.stack)) groups.set(row.stack, []);
    groups.get(row.stack)?.push(row);
  }
  return groups;
});

/** Return the judgement of the service that needs the most attention. Among equals, a job comes last. */
export function worstOf(rows: ServiceRow[]): Judgement | undefined {
  const rank = (row: ServiceRow) => 2 * (row.judgement?.severity ?? 0) - Number(row.job);
  return [...rows].sort((left, right) => rank(right) - rank(left))[0]?.judgement;
}

/** Return how many of the wanted tasks run, without those of jobs. */
export function runningOf(rows: ServiceRow[]): string {
  const sum = (count: "running" | "wanted") =>
    rows.filter((row) => !row.job).reduce((total, row) => total + (row.progress?.[count] ?? 0n), 0n);
  return `${sum("running")}/${sum("wanted")}`;
}
