import "./logs.css";
import type { LogSource } from "@proto/containers_pb";
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import type { ApiError } from "@/api/errors";
import { connected } from "@/api/socket";
import { queryParameter } from "@/app/router";
import { Checkbox, counted, Empty, ErrorNotice, FilterField, Notice, Spinner, Status } from "@/ui";
import { DownloadButton } from "./DownloadButton";
import { LogLines } from "./LogLines";
import { sourceName } from "./LogParser";
import type { LogChoice, RequestChoice } from "./LogReader";
import { type LogState, matching, useLog } from "./useLog";

const PROBLEMS_SHOWN = 3;
const TYPING_MS = 400;

/** Whose log is shown: a name or an id of one of these. */
interface Subject {
  stack?: string;
  service?: string;
  /** With `service`, only the tasks of this slot; of a global service, those on the node with this id. */
  slot?: string;
  task?: string;
  node?: string;
  route?: string;
  /** With `route`, only these requests. */
  requests?: RequestChoice;
}

/** Logs merged by time and followed. `fallback` is shown if there are no lines, and `ifUnknown` if there is no such log. */
export function LogView({
  stack,
  service,
  slot,
  task,
  node,
  route,
  requests,
  fallback,
  ifUnknown,
}: Subject & { fallback?: ComponentChildren; ifUnknown?: (error: ApiError) => JSX.Element }) {
  const choice = useMemo(
    () => choiceOf({ stack, service, slot, task, node, route, requests }),
    [stack, service, slot, task, node, route, requests],
  );
  const [search, setSearch] = queryParameter("search");
  // While someone types, only the lines at hand are searched.
  const [wholeSearch, setWholeSearch] = useState(search);
  useEffect(() => {
    const timer = setTimeout(() => setWholeSearch(search), TYPING_MS);
    return () => clearTimeout(timer);
  }, [search]);
  const [showsTimes, setShowsTimes] = useState(true);
  const [wraps, setWraps] = useState(true);
  const found = useLog(choice, wholeSearch);
  const log = search === wholeSearch ? found : { ...found, isLoading: true };
  const lines = matching(log.lines, search);
  const fileName = [stack, service, slot, task, node, route, "log"].filter(Boolean).join(".");
  if (ifUnknown && log.error?.code === "NOT_FOUND") return ifUnknown(log.error);
  // A refused filter reads no log, so there is nothing to call empty or interrupted.
  if (requests && log.error?.code === "INVALID_ARGUMENT") return <ErrorNotice error={log.error} />;
  return (
    <div class="logs column">
      {connected.value && <ErrorNotice error={log.error} />}
      <Missing problems={log.problems} />
      <div class="log-view">
        <div class="toolbar">
          <FilterField label="Search the log" value={search} onChange={setSearch} />
          <span class="log-state muted">
            <Progress log={log} /> ·{" "}
            {search ? counted(lines.length, "match", "matches") : `last ${counted(lines.length, "line")}`}
          </span>
          <Checkbox label="Timestamps" value={showsTimes} onChange={setShowsTimes} />
          <Checkbox label="Wrap" value={wraps} onChange={setWraps} />
          <DownloadButton choice={choice} search={search} fileName={fileName} />
        </div>
        {lines.length > 0 ? (
          <LogLines
            key={search}
            lines={lines}
            search={search}
            showsTimes={showsTimes}
            wraps={wraps}
            nameOf={ifUnknown ? sourceName : namer({ slot, task })}
          />
        ) : (
          <NoLines log={log} search={search} fallback={fallback} />
        )}
      </div>
    </div>
  );
}

function choiceOf({ stack, service, slot, task, node, route, requests }: Subject): LogChoice {
  const listed = (name?: string) => (name ? [name] : []);
  return {
    selection: {
      stack,
      services: listed(service),
      tasks: listed(task),
      nodes: listed(node),
      routes: route ? { names: [route], requests: requests?.filter } : undefined,
    },
    period: requests?.period,
    place: slot ? placeOf(slot) : undefined,
    includes: (source) => !slot || slot === String(source.slot || source.nodeId),
  };
}

function placeOf(slot: string): LogChoice["place"] {
  return /^\d{1,19}$/.test(slot) ? { slots: [BigInt(slot)] } : { nodes: [slot] };
}

function namer({ slot, task }: Subject) {
  if (task) return undefined;
  return slot ? attemptName : sourceName;
}

function attemptName({ id, node }: LogSource): string {
  return `${id.slice(0, 6)}@${node}`;
}

function Missing({ problems }: { problems: string[] }) {
  if (problems.length === 0) return null;
  const more = problems.length - PROBLEMS_SHOWN;
  return (
    <Notice tone="warning" title="Some lines are missing">
      {problems.slice(0, PROBLEMS_SHOWN).join("\n")}
      {more > 0 && `\nAnd ${counted(more, "more reason")}.`}
    </Notice>
  );
}

function Progress({ log }: { log: LogState }) {
  if (log.isOver) return <Status tone="neutral">Ended</Status>;
  if (log.error || !connected.value) return <Status tone="warning">Interrupted</Status>;
  return log.isLoading ? <Status tone="busy">Reading</Status> : <Status tone="ok">Live</Status>;
}

function NoLines({ log, search, fallback }: { log: LogState; search: string; fallback: ComponentChildren }) {
  if (log.isLoading && !log.error) return <Spinner />;
  if (search) return <Empty title="No line matches the search" />;
  if (fallback) return <div class="log-fallback">{fallback}</div>;
  return (
    <Empty title="No log lines">{!log.isOver && !log.error && "New lines appear here as they are printed."}</Empty>
  );
}
