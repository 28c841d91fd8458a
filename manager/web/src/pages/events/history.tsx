/** What the lists of events and of audit records share: both show the latest entries, live or up to a chosen time. */
import { type Timestamp, timestampFromMs } from "@bufbuild/protobuf/wkt";
import { Pause, Play } from "lucide-preact";
import { queryParameter } from "@/app/router";
import { Button } from "@/ui";

/** How many entries a list holds. */
export const TAIL = 500;

const TIME_FORMAT = new Intl.DateTimeFormat("en", {
  month: "short",
  day: "numeric",
  hour: "2-digit",
  minute: "2-digit",
  second: "2-digit",
  hourCycle: "h23",
});

/** Add entries that arrive oldest first to a list that has the newest first. */
export function withNewer<Entry>(shown: Entry[], newer: Entry[]): Entry[] {
  return [...newer].reverse().concat(shown).slice(0, TAIL);
}

/** Return the time at which the list ends, which is kept in the address; undefined while it is live. */
export function shownUntil(): Timestamp | undefined {
  const untilMs = Date.parse(queryParameter("until")[0]);
  return Number.isNaN(untilMs) ? undefined : timestampFromMs(untilMs);
}

function showUntil(timeMs?: number): void {
  queryParameter("until")[1](timeMs === undefined ? "" : new Date(timeMs).toISOString());
}

export function ExactTime({ at }: { at: Date }) {
  return (
    <time class="muted" dateTime={at.toISOString()} title={at.toString()}>
      {TIME_FORMAT.format(at)}
    </time>
  );
}

/** Pauses a list whose entries have these times, moves it to earlier ones, and makes it live again. */
export function HistoryControls({ times }: { times: Date[] }) {
  const [newest, oldest] = [times[0]?.getTime(), times[TAIL - 1]?.getTime()];
  const isPaused = shownUntil() !== undefined;
  // The manager's times are finer than milliseconds, so one more keeps the entry itself in the list.
  return (
    <>
      <span class="grow" />
      {oldest && (
        <Button onClick={() => showUntil(oldest === newest ? oldest - 1 : oldest + 1)}>Previous {TAIL}</Button>
      )}
      {isPaused && (
        <Button icon={Play} kind="primary" onClick={() => showUntil()}>
          Follow live
        </Button>
      )}
      {!isPaused && newest && (
        <Button icon={Pause} onClick={() => showUntil(newest + 1)}>
          Pause
        </Button>
      )}
    </>
  );
}
