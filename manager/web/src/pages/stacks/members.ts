import { computed } from "@preact/signals";
import { type Judgement, type ServiceRow, Severity } from "@proto/overview_pb";
import { services } from "@/api/overview";
import { byName, counted } from "@/ui";

/** Services by the name of their stack. */
export const servicesByStack = computed(() => {
  const groups = new Map<string, ServiceRow[]>();
  for (const row of byName(services.value.values())) {
    if (!groups.has(row.stack)) groups.set(row.stack, []);
    groups.get(row.stack)?.push(row);
  }
  return groups;
});

/** Sum up the judgements of services by the gravest one. Among equals, a job comes last. */
export function worstOf(rows: ServiceRow[]): Judgement | undefined {
  const rank = (row: ServiceRow) => 2 * (row.judgement?.severity ?? 0) - Number(row.job);
  const worst = [...rows].sort((left, right) => rank(right) - rank(left))[0]?.judgement;
  const troubled = rows.filter((row) => (row.judgement?.severity ?? 0) >= Severity.WARNING);
  if (!worst || troubled.length === 0) return worst;
  return { ...worst, state: `${counted(troubled.length, "service needs", "services need")} attention` };
}

/** Return how many of the wanted tasks run, without those of jobs and those that have finished. */
export function runningOf(rows: ServiceRow[]): string {
  const sum = (count: "running" | "wanted" | "finished") =>
    rows.filter((row) => !row.job).reduce((total, row) => total + (row.progress?.[count] ?? 0n), 0n);
  return `${sum("running")}/${sum("wanted") - sum("finished")}`;
}
