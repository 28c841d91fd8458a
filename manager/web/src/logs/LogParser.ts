import type { LogSource } from "@proto/containers_pb";
import { plainText } from "./plainText";

const HEADER_BYTES = 8;
const TIME_BYTES = 30;
const STDERR = 2;
const ENGINE = 3;
const SECOND_NS = 1_000_000_000n;
const OVERLAP_NS = SECOND_NS / 10n;
/** A longer line continues as another one. */
const MAX_LINE_LENGTH = 1 << 20;

const utf8 = new TextDecoder();
let nextKey = 0;

export interface LogLine {
  key: number;
  /** Such as "2026-12-22T18:00:00.123456789Z", by the node's clock. */
  at: string;
  /** Its place among all lines: `at`, but never before an earlier line of its log. */
  order: string;
  source: LogSource;
  isStderr: boolean;
  text: string;
}

/** The time of a stream's last frame, and the number of its frames of that very time. */
interface Position {
  at: string;
  count: number;
}

export function byOrder(a: LogLine, b: LogLine): number {
  if (a.order === b.order) return a.key - b.key;
  return a.order < b.order ? -1 : 1;
}

/** Return "web.3@n2", or "web@n2" for a global service. */
export function sourceName({ service, slot, node }: LogSource): string {
  return slot ? `${service}.${slot}@${node}` : `${service}@${node}`;
}

/**
 * Turns the chunks of one log into lines, and remembers how far it is.
 *
 * Docker can store a line of stderr before an earlier one of stdout. So the log is read again from shortly before its
 * last frame, and the frames that come a second time are counted and dropped for each stream.
 */
export class LogParser {
  /** The lines that no one has taken yet. */
  lines: LogLine[] = [];
  /** What the engine said in place of lines. */
  engineMessage = "";
  private at = "";
  private order = "";
  private positions = new Map<number, Position>();
  /** Up to where the present read repeats each stream. */
  private repeated = new Map<number, Position>();
  private isTail = false;
  /** No read begins before this: a tail may lack frames of the time at which it begins. */
  private earliestNs = 0n;
  private rest: Uint8Array = new Uint8Array();
  /** Lines that continue in a later frame, by stream. Docker may cut them within a character. */
  private unfinished = new Map<number, { text: string; decoder: TextDecoder }>();

  constructor(readonly source: LogSource) {}

  /** Prepare for another read, and return where that must begin. */
  rewind(tail?: bigint): { tail?: bigint; since?: { seconds: bigint; nanos: number } } {
    this.rest = new Uint8Array();
    if (!this.at) {
      this.isTail = tail !== undefined;
      return { tail };
    }
    this.repeated = structuredClone(this.positions);
    const overlappingNs = nanoseconds(this.at) - OVERLAP_NS;
    const sinceNs = overlappingNs > this.earliestNs ? overlappingNs : this.earliestNs;
    return { since: { seconds: sinceNs / SECOND_NS, nanos: Number(sinceNs % SECOND_NS) } };
  }

  take(frames: Uint8Array): void {
    const data = new Uint8Array(this.rest.length + frames.length);
    data.set(this.rest);
    data.set(frames, this.rest.length);
    const view = new DataView(data.buffer);
    let start = 0;
    while (start + HEADER_BYTES <= data.length) {
      const stop = start + HEADER_BYTES + view.getUint32(start + 4);
      if (stop > data.length) break;
      this.takeFrame(view.getUint8(start), data.subarray(start + HEADER_BYTES, stop));
      start = stop;
    }
    this.rest = data.slice(start);
  }

  /** Take the last lines, which may have no end. */
  finish(): void {
    for (const [stream, { text, decoder }] of this.unfinished) this.addLine(stream, text + decoder.decode());
  }

  private takeFrame(stream: number, content: Uint8Array): void {
    if (stream === ENGINE) {
      this.engineMessage = utf8.decode(content).trim();
      return;
    }
    const at = utf8.decode(content.subarray(0, TIME_BYTES));
    if (this.dropIfRepeated(stream, at)) return;
    const before = this.positions.get(stream);
    this.positions.set(stream, { at, count: before?.at === at ? before.count + 1 : 1 });
    if (this.isTail && !this.at) this.earliestNs = nanoseconds(at) + 1n;
    this.at = at;
    this.takeText(stream, content.subarray(TIME_BYTES + 1));
  }

  private dropIfRepeated(stream: number, at: string): boolean {
    const known = this.repeated.get(stream);
    if (!known) return false;
    if (at === known.at) known.count--;
    if (at > known.at || known.count === 0) this.repeated.delete(stream);
    return at <= known.at;
  }

  private takeText(stream: number, bytes: Uint8Array): void {
    const ends = bytes.at(-1) === 0x0a;
    const line = this.unfinished.get(stream) ?? { text: "", decoder: ends ? utf8 : new TextDecoder() };
    line.text += line.decoder.decode(bytes, { stream: !ends });
    if (ends || line.text.length >= MAX_LINE_LENGTH) this.addLine(stream, line.text);
    else this.unfinished.set(stream, line);
  }

  private addLine(stream: number, raw: string): void {
    this.unfinished.delete(stream);
    if (this.at > this.order) this.order = this.at;
    const { at, order, source } = this;
    const text = plainText(raw.replace(/\r?\n$/, ""));
    this.lines.push({ key: nextKey++, at, order, source, isStderr: stream === STDERR, text });
  }
}

function nanoseconds(at: string): bigint {
  const seconds = Date.parse(`${at.slice(0, 19)}Z`) / 1000;
  return BigInt(seconds || 0) * SECOND_NS + BigInt(Number(at.slice(20, 29)) || 0);
}
