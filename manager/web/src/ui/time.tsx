import { type Timestamp, timestampDate } from "@bufbuild/protobuf/wkt";
import { signal } from "@preact/signals";
import { formatDuration } from "./format";

/** The time in milliseconds, updated every second. */
export const now = signal(Date.now());
setInterval(() => {
  now.value = Date.now();
}, 1000);

/** A time that is ahead by less than this has just passed: the clocks of browser and manager differ. */
const CLOCK_SKEW_S = 5;

/** A time as "5 min ago" or "in 2 h", with the exact one as its tooltip. */
export function Ago({ at }: { at?: Timestamp }) {
  if (!at) return <span class="muted">–</span>;
  const date = timestampDate(at);
  const ageS = (now.value - date.getTime()) / 1000;
  return (
    <time dateTime={date.toISOString()} title={date.toLocaleString()}>
      {ageS > -CLOCK_SKEW_S ? `${formatDuration(ageS)} ago` : `in ${formatDuration(-ageS, Math.round)}`}
    </time>
  );
}
