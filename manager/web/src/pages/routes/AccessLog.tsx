import { durationFromMs, timestampFromMs } from "@bufbuild/protobuf/wkt";
import { useId, useMemo, useState } from "preact/hooks";
import { queryParameter } from "@/app/router";
import type { RequestChoice } from "@/logs/LogReader";
import { LogView } from "@/logs/LogView";
import { Button, Field, Notice, TextField } from "@/ui";

const FILTERS = ["since", "until", "status", "slower"] as const;
const MAX_SLOWER_S = 10 ** 9;

/** The filters as they are typed, and as the page's address has them. Times are in the browser's zone. */
type Filters = Record<(typeof FILTERS)[number], string>;

/** The requests to a route. The nodes apply the filters. */
export function AccessLog({ route }: { route: string }) {
  const filters = Object.fromEntries(FILTERS.map((name) => [name, queryParameter(name)[0]])) as Filters;
  const key = JSON.stringify(filters);
  const requests = useMemo(() => choiceOf(JSON.parse(key)), [key]);
  const problem = problemOf(filters);
  return (
    <>
      <FilterForm key={key} applied={filters} />
      {problem ? <Notice tone="warning">{problem}</Notice> : <LogView route={route} requests={requests} />}
    </>
  );
}

function FilterForm({ applied }: { applied: Filters }) {
  const [typed, setTyped] = useState(applied);
  const bound = (name: keyof Filters) => ({
    value: typed[name],
    onChange: (value: string) => setTyped((before) => ({ ...before, [name]: value })),
  });
  function apply(event: Event): void {
    event.preventDefault();
    for (const name of FILTERS) queryParameter(name)[1](typed[name].trim());
  }
  return (
    <form class="request-filters" aria-label="Filters" onSubmit={apply}>
      <TimeField label="Since" {...bound("since")} />
      <TimeField label="Until" {...bound("until")} />
      <TextField label="Status" placeholder="5xx, 404" {...bound("status")} />
      <TextField label="Slower than (seconds)" type="number" min={0} step="any" {...bound("slower")} />
      <Button submit>Filter</Button>
    </form>
  );
}

function TimeField({ label, value, onChange }: { label: string; value: string; onChange: (value: string) => void }) {
  const id = useId();
  return (
    <Field id={id} label={label}>
      <input id={id} type="datetime-local" value={value} onInput={(event) => onChange(event.currentTarget.value)} />
    </Field>
  );
}

/** Return what keeps the filters from being sent. The manager checks the statuses. */
function problemOf({ since, until, slower }: Filters): string {
  if ([since, until].some((time) => time && Number.isNaN(Date.parse(time)))) return "Choose a valid date and time.";
  if (Date.parse(since) > Date.parse(until)) return "No request can match, because Since is later than Until.";
  const seconds = Number(slower);
  return seconds >= 0 && seconds < MAX_SLOWER_S ? "" : "Give the duration as a number of seconds, such as 0.5.";
}

function choiceOf(filters: Filters): RequestChoice | undefined {
  if (problemOf(filters)) return undefined;
  const { since, until, status, slower } = filters;
  const moment = (time: string) => (time ? timestampFromMs(Date.parse(time)) : undefined);
  const filter = {
    statuses: status.split(/[\s,]+/).filter(Boolean),
    slower: slower ? durationFromMs(Math.round(1000 * Number(slower))) : undefined,
  };
  return { period: { since: moment(since), until: moment(until) }, filter: status || slower ? filter : undefined };
}
