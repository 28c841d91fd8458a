/** Numbers and names as people read them. */

const BYTE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

/** Compare names so that web.2 comes before web.10. */
export const compareNames = new Intl.Collator("en", { numeric: true }).compare;

/** Return the rows in the order of their names. */
export function byName<Row extends { name: string }>(rows: Iterable<Row>): Row[] {
  return [...rows].sort((left, right) => compareNames(left.name, right.name));
}

/** Format a size: "1.5 GiB". */
export function formatBytes(bytes: number | bigint): string {
  const power = Math.min(Math.floor(Math.log2(Math.max(Number(bytes), 1)) / 10), BYTE_UNITS.length - 1);
  const amount = Number(bytes) / 1024 ** power;
  return `${Number(amount.toFixed(amount < 10 ? 1 : 0))} ${BYTE_UNITS[power]}`;
}

/** Format a duration in its largest unit: "12 s", "5 min", "3 days". */
export function formatDuration(seconds: number, round = Math.floor): string {
  if (round(seconds) < 60) return `${Math.max(round(seconds), 0)} s`;
  if (round(seconds / 60) < 60) return `${round(seconds / 60)} min`;
  if (round(seconds / 3600) < 48) return `${round(seconds / 3600)} h`;
  return `${round(seconds / 86400)} days`;
}

/** Format a count with its noun: "1 task", "1,200 tasks". */
export function counted(count: number | bigint, noun: string, plural = `${noun}s`): string {
  return `${count.toLocaleString("en")} ${Number(count) === 1 ? noun : plural}`;
}

/** Format a value of a generated enumeration: `enumName(TaskState, state)` is "running". */
export function enumName(enumeration: Record<number, string>, value: number): string {
  return (enumeration[value] ?? "unknown").toLowerCase().replaceAll("_", " ");
}
