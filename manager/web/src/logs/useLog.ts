import { useEffect, useState } from "preact/hooks";
import { keepReading } from "@/api/calls";
import type { ApiError } from "@/api/errors";
import { byOrder, type LogLine } from "./LogParser";
import { type LogChoice, LogReader } from "./LogReader";
import { readableEvent } from "./readableEvent";

const MAX_LINES = 5000;
const MAX_CHARACTERS = 8_000_000;
/** Lines are taken and drawn at this pace, which also holds back a flood. */
const BATCH_MS = 80;
const LONGEST_GREP = 200;

export interface LogState {
  lines: LogLine[];
  problems: string[];
  isLoading: boolean;
  isOver: boolean;
  error?: ApiError;
}

const LOADING: LogState = { lines: [], problems: [], isLoading: true, isOver: false };

/** Follow logs, and keep their latest lines. With `search`, keep the latest that match, from the logs' beginning. */
export function useLog(choice: LogChoice, search: string): LogState {
  const [state, setState] = useState(LOADING);
  const grep = grepOf(choice, search);
  useEffect(() => {
    const follow = !choice.period?.until;
    const reader = new LogReader(choice, { follow, grep, pastLines: search && !grep ? undefined : MAX_LINES });
    let lines: LogLine[] = [];
    let error: ApiError | undefined;
    let timer: number | undefined;
    function show(): void {
      timer = undefined;
      const taken = reader.takeAll();
      const shown = choice.selection.nodes?.length ? taken.map(readableEvent) : taken;
      lines = latest(lines.concat(matching(shown, search)).sort(byOrder));
      setState({ lines, error, problems: reader.problems(), isLoading: reader.isLoading, isOver: reader.isOver });
    }
    function showSoon(failure?: ApiError): void {
      error = failure;
      timer ??= setTimeout(show, BATCH_MS);
    }
    setState(LOADING);
    const stop = keepReading((signal) => reader.read(signal, showSoon), showSoon);
    return () => {
      stop();
      clearTimeout(timer);
    };
  }, [choice, search, grep]);
  return state;
}

/** Return the expression by which nodes find this text, or none if they cannot search these logs for it. */
function grepOf({ selection }: LogChoice, search: string): string {
  if (!search || search.length > LONGEST_GREP || selection.nodes?.length || selection.routes) return "";
  return `(?i)${escaped(search)}`;
}

function escaped(text: string): string {
  return text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
}

/** Return a pattern that finds and captures this very text, in upper or lower case. */
export function patternOf(search: string): RegExp {
  return new RegExp(`(${escaped(search)})`, "i");
}

/** Return the lines that have this text. */
export function matching(lines: LogLine[], search: string): LogLine[] {
  const pattern = patternOf(search);
  return search ? lines.filter((line) => pattern.test(line.text)) : lines;
}

function latest(lines: LogLine[]): LogLine[] {
  let characters = 0;
  const fits = (line: LogLine) => {
    characters += line.text.length;
    return characters <= MAX_CHARACTERS;
  };
  return lines.slice(-MAX_LINES).reverse().filter(fits).reverse();
}
