/**
 * The caller's side of ReadLogs, as `swarm_api/client/log_merge.py` is for Python.
 *
 * Each log is read to its end, then followed, and when its container has ended it is read once more, because Docker's
 * follower can miss the last lines. The manager sends a chunk only when an earlier one was taken, so nothing piles up.
 * There may be thousands of kept logs, of tasks that are gone, so these are opened a few at a time.
 */
import type { MessageInitShape } from "@bufbuild/protobuf";
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import {
  Containers,
  type LogEnd,
  type LogSelectionSchema,
  type LogSource,
  type LogSources,
  type ReadLogsRequestSchema,
  type ReadLogsResponse,
  type RequestFilterSchema,
} from "@proto/containers_pb";
import { Call } from "@/api/calls";
import { ApiError } from "@/api/errors";
import { byOrder, type LogLine, LogParser, sourceName } from "./LogParser";

const RETRY_MS = 2000;
const SHORTEST_TAIL = 20;
const KEPT_AT_ONCE = 16;
/** Of a crash loop's logs, the latest lines need no more. A search or a download reads all. */
const KEPT_FOR_LATEST = 100;

export interface LogChoice {
  selection: Pick<MessageInitShape<typeof LogSelectionSchema>, "stack" | "services" | "tasks" | "nodes" | "routes">;
  /** Narrows the kept logs as `includes` does. */
  place?: { slots?: bigint[]; nodes?: string[] };
  /** Narrows the selection. */
  includes: (source: LogSource) => boolean;
  period?: { since?: Timestamp; until?: Timestamp };
}

/** Narrows an access log. */
export interface RequestChoice extends Pick<LogChoice, "period"> {
  filter?: MessageInitShape<typeof RequestFilterSchema>;
}

interface ReadOptions {
  follow?: boolean;
  /** How many past lines to read, shared among the logs; by default all. */
  pastLines?: number;
  /** Only lines that match this expression in RE2's syntax. The nodes search, and `pastLines` counts matches. */
  grep?: string;
}

interface Log {
  parser: LogParser;
  phase: "past" | "following" | "rest" | "waiting" | "over";
  tail?: bigint;
  /** The chunks of which the manager has yet to hear that they were taken. */
  owed: number;
  problem: string;
}

/** Return the place before which no further line of this log can come. */
function reached({ parser }: Log): string {
  return parser.lines.at(-1)?.order ?? parser.source.begins;
}

export class LogReader {
  private readonly logs = new Map<string, Log>();
  /** Kept logs that wait for their turn: a follower wants the latest first, a download the earliest. */
  private unopened: Log[] = [];
  private gap = "";
  private hasSources = false;
  /** Whether no other logs will be named. */
  private isComplete = false;
  private send: (request: MessageInitShape<typeof ReadLogsRequestSchema>) => void = () => {};

  constructor(
    private readonly choice: LogChoice,
    private readonly options: ReadOptions = {},
  ) {}

  get isOver(): boolean {
    return this.isComplete && this.unopened.length === 0 && this.all().every((log) => log.phase === "over");
  }

  get isLoading(): boolean {
    if (!this.hasSources || this.unopened.length > 0) return true;
    return this.all().some((log) => log.phase === "past" && !log.problem);
  }

  /** Return a sentence for each reason why logs cannot be read. */
  problems(): string[] {
    const names = new Map<string, Set<string>>();
    for (const { problem, parser } of this.logs.values()) {
      if (problem) names.set(problem, (names.get(problem) ?? new Set()).add(sourceName(parser.source)));
    }
    const ofLogs = [...names].map(
      ([problem, [first, ...others]]) => `${first}${others.length ? ` and ${others.length} more` : ""}: ${problem}`,
    );
    return this.gap ? [...ofLogs, this.gap] : ofLogs;
  }

  /** Read until all logs are over. After an error, another call continues where this one stopped. */
  async read(signal: AbortSignal, onNews: () => void): Promise<void> {
    if (this.isOver) return;
    const { selection } = this.choice;
    const { readLogs, readNodeLogs, readRouteLogs } = Containers.method;
    const ofPrograms = selection.nodes?.length ? readNodeLogs : readLogs;
    const call = new Call(selection.routes ? readRouteLogs : ofPrograms, signal);
    for (const log of this.logs.values()) log.owed = 0;
    this.send = (request) => void call.send(request);
    const history = { ...this.choice.place, tail: this.latestLines ? BigInt(this.latestLines) : undefined };
    this.send({ selection: { ...selection, history, follow: this.options.follow } });
    let isFirst = true;
    for await (const { item } of call) {
      if (isFirst && item.case === "sources") this.resume(item.value);
      isFirst = false;
      this.receive(item);
      this.openKept();
      onNews();
      if (this.isOver) return;
    }
    throw new ApiError("UNAVAILABLE", "The manager ended the call.");
  }

  /** Take all lines that have come, so that a silent node delays no other. */
  takeAll(): LogLine[] {
    return this.all().flatMap((log) => this.takeFrom(log, log.parser.lines.length));
  }

  /** Take the lines before which no other can come. */
  takeInOrder(): LogLine[] {
    const open = this.all().filter((log) => log.phase !== "over");
    const [bound] = [...open, ...this.unopened.slice(0, 1)].map(reached).sort();
    const isDue = (line: LogLine) => bound === undefined || line.order <= bound;
    return this.all()
      .flatMap((log) => this.takeFrom(log, log.parser.lines.filter(isDue).length))
      .sort(byOrder);
  }

  /** How many lines are wanted, if they are simply the latest. */
  private get latestLines(): number | undefined {
    return this.options.grep ? undefined : this.options.pastLines;
  }

  private openKept(): void {
    const open = this.all().filter((log) => log.parser.source.begins && log.phase !== "over");
    for (let next = this.unopened[0]; next; next = this.unopened[0]) {
      const { id, begins } = next.parser.source;
      const holdsBackAll =
        !this.options.follow && open.every((log) => log.parser.lines.length > 0 && reached(log) > begins);
      if (open.length >= KEPT_AT_ONCE && !holdsBackAll) return;
      this.unopened.shift();
      this.logs.set(id, next);
      open.push(next);
      this.begin(next, "past");
    }
  }

  private all(): Log[] {
    return [...this.logs.values()];
  }

  private takeFrom(log: Log, count: number): LogLine[] {
    const { lines, source } = log.parser;
    const taken = lines.splice(0, count);
    for (; lines.length === 0 && log.owed > 0; log.owed--) this.send({ taken: source.id });
    return taken;
  }

  private receive(item: ReadLogsResponse["item"]): void {
    if (item.case === "sources") this.add(item.value);
    else if (item.case) {
      const log = this.logs.get(item.value.log);
      if (!log) return;
      if (item.case === "end") this.continueAfter(log, item.value);
      else {
        log.parser.take(item.value.frames);
        log.owed++;
      }
    }
  }

  private resume({ sources }: LogSources): void {
    this.unopened = [];
    const left = new Set(sources.map((source) => source.id));
    for (const [id, log] of this.logs) {
      if (!left.has(id)) this.finish(log, "");
      else if (log.phase !== "over") this.begin(log, "past");
    }
  }

  private add({ sources, complete, gap }: LogSources): void {
    const wanted = sources.filter(this.choice.includes);
    const present = wanted.filter((source) => !source.begins);
    // A task that starts later is read from its first line.
    for (const log of this.newLogs(present, this.hasSources ? undefined : this.options.pastLines)) {
      this.logs.set(log.parser.source.id, log);
      this.begin(log, "past");
    }
    const kept = wanted.filter((source) => source.begins).sort((a, b) => (a.begins < b.begins ? -1 : 1));
    if (this.options.follow) kept.reverse();
    if (this.latestLines) kept.splice(KEPT_FOR_LATEST);
    this.unopened = this.unopened.concat(this.newLogs(kept, this.options.pastLines));
    this.hasSources = true;
    this.isComplete = complete;
    this.gap = gap;
  }

  private newLogs(sources: LogSource[], pastLines?: number): Log[] {
    // All matches may be in one log.
    const sharers = this.options.grep ? 1 : Math.max(sources.length, 1);
    const tail = pastLines ? BigInt(Math.max(Math.floor(pastLines / sharers), SHORTEST_TAIL)) : undefined;
    return sources
      .filter((source) => !this.logs.has(source.id))
      .map((source) => ({ parser: new LogParser(source), phase: "past", tail, owed: 0, problem: "" }));
  }

  private begin(log: Log, phase: Log["phase"]): void {
    log.phase = phase;
    const read = { log: log.parser.source.id, follow: phase === "following", grep: this.options.grep };
    this.send({ read: { ...read, ...this.choice.period, ...log.parser.rewind(log.tail) } });
  }

  private continueAfter(log: Log, { problem, again }: LogEnd): void {
    const continues = again && this.options.follow && !log.parser.source.begins;
    log.owed = 0;
    log.problem = problem;
    if (!problem) log.tail = undefined;
    if (problem && continues) this.retryLater(log);
    else if (log.phase === "rest") this.finish(log, "");
    else if (problem) this.finish(log, problem);
    else if (log.phase === "following") this.begin(log, "rest");
    else if (continues) this.begin(log, "following");
    else this.finish(log, log.parser.engineMessage);
  }

  private retryLater(log: Log): void {
    const sendOfThisCall = this.send;
    log.phase = "waiting";
    setTimeout(() => this.send === sendOfThisCall && this.begin(log, "past"), RETRY_MS);
  }

  private finish(log: Log, problem: string): void {
    log.parser.finish();
    log.phase = "over";
    log.problem = problem;
  }
}
