/** Joins the answers of WatchUsageHistory to the points of the last hour. */
import type { UsageHistory } from "@proto/readings_pb";

/** `times` are in seconds, and null is a gap. */
export interface History {
  times: number[];
  cpus: (number | null)[];
  memoryBytes: (number | null)[];
  requestRates: (number | null)[];
  errorRates: (number | null)[];
  responseMs: (number | null)[];
  latest?: UsageHistory;
}

export const NO_HISTORY: History = {
  times: [],
  cpus: [],
  memoryBytes: [],
  requestRates: [],
  errorRates: [],
  responseMs: [],
};
const HOUR_S = 3600;

/** Return the history with the points of an answer, which replace those from its first time on. */
export function extended(before: History, latest: UsageHistory): History {
  const sinceS = Number(latest.since?.seconds);
  const stepS = Number(latest.step?.seconds);
  const { millicpus = [], memoryBytes = [], requests = [], errors = [], responseMs = [] } = latest.points ?? {};
  const kept = before.times.filter((time) => time < sinceS).length;
  const joined = <T>(earlier: T[], later: T[]) => [...earlier.slice(0, kept), ...later].slice(-HOUR_S / stepS);
  const averageMs = requests.map((count, index) => (count > 0 ? Number(responseMs[index]) / Number(count) : null));
  const times = (requests.length > 0 ? requests : millicpus).map((_, index) => sinceS + index * stepS);
  return {
    times: joined(before.times, times),
    cpus: joined(before.cpus, withGaps(millicpus, 1000)),
    memoryBytes: joined(before.memoryBytes, withGaps(memoryBytes, 1)),
    requestRates: joined(before.requestRates, withGaps(requests, stepS)),
    errorRates: joined(before.errorRates, withGaps(errors, stepS)),
    responseMs: joined(before.responseMs, averageMs),
    latest,
  };
}

function withGaps(values: bigint[], divisor: number): (number | null)[] {
  return values.map((value) => (value < 0 ? null : Number(value) / divisor));
}
