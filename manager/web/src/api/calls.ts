/** Typed RPCs over the socket. */
import {
  create,
  type DescMessage,
  type DescMethod,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import { effect, untracked } from "@preact/signals";
import type { ResponseFrame } from "@proto/web_socket_pb";
import { ApiError, asApiError } from "./errors";
import { addCall, connected, sendFrame } from "./socket";

/** An RPC of a generated service, such as `Control.method.listNodes`. */
export type Method<I extends DescMessage, O extends DescMessage> = Pick<DescMethod, "name" | "parent"> & {
  input: I;
  output: O;
};

/** How many messages may be under way in each direction. */
const WINDOW = 16;
const RETRY_MS = 1000;

/**
 * One call of any kind: `send` its requests, and iterate over its answers.
 *
 * Iterating throws an ApiError when the call fails, with the code CANCELLED when `signal` aborts it. Leaving the loop
 * cancels the call. Without a connection the constructor throws: a write is never kept for later.
 */
export class Call<I extends DescMessage, O extends DescMessage> {
  private readonly id: number;
  private readonly answers: Uint8Array[] = [];
  private outcome?: ApiError | "ok";
  private credit = WINDOW;
  private sending = Promise.resolve();
  private waiters: (() => void)[] = [];

  constructor(
    private readonly method: Method<I, O>,
    private readonly signal?: AbortSignal,
  ) {
    if (!connected.peek()) throw new ApiError("UNAVAILABLE", "There is no connection to the manager.");
    this.id = addCall((frame) => this.receive(frame));
    sendFrame({ call: this.id, method: `/${method.parent.typeName}/${method.name}`, credit: WINDOW });
    signal?.addEventListener("abort", this.cancel);
    if (signal?.aborted) this.cancel();
  }

  /** Send a request after the earlier ones, as soon as the manager has room for it. */
  send(message: MessageInitShape<I>, last = false): Promise<void> {
    const request = toBinary(this.method.input, create(this.method.input, message));
    this.sending = this.sending.then(async () => {
      while (this.credit === 0 && !this.outcome) await this.changed();
      this.credit--;
      sendFrame({ call: this.id, request, last });
    });
    return this.sending;
  }

  readonly cancel = (): void => {
    this.signal?.removeEventListener("abort", this.cancel);
    sendFrame({ call: this.id, cancel: true });
    this.answers.length = 0;
    this.outcome = new ApiError("CANCELLED", "The call was cancelled.");
    this.wake();
  };

  async *[Symbol.asyncIterator](): AsyncGenerator<MessageShape<O>> {
    try {
      for (let taken = 1; ; taken++) {
        while (this.answers.length === 0 && !this.outcome) await this.changed();
        const answer = this.answers.shift();
        if (!answer) break;
        yield fromBinary(this.method.output, answer);
        if (taken % (WINDOW / 2) === 0) sendFrame({ call: this.id, credit: WINDOW / 2 });
      }
      if (this.outcome !== "ok") throw this.outcome;
    } finally {
      this.cancel();
    }
  }

  private receive({ answer, credit, status }: ResponseFrame): void {
    if (answer) this.answers.push(answer);
    this.credit += credit;
    if (status) this.outcome = status.code === "OK" ? "ok" : new ApiError(status.code, status.message, status.detail);
    this.wake();
  }

  private changed(): Promise<void> {
    return new Promise((resolve) => this.waiters.push(resolve));
  }

  private wake(): void {
    for (const resolve of this.waiters.splice(0)) resolve();
  }
}

/** Send one request, and return the stream of answers. */
export function stream<I extends DescMessage, O extends DescMessage>(
  method: Method<I, O>,
  request: MessageInitShape<I>,
  signal?: AbortSignal,
): AsyncIterable<MessageShape<O>> {
  const started = new Call(method, signal);
  void started.send(request, true);
  return started;
}

/** Send one request, and return its answer. */
export async function call<I extends DescMessage, O extends DescMessage>(
  method: Method<I, O>,
  request: MessageInitShape<I>,
  signal?: AbortSignal,
): Promise<MessageShape<O>> {
  let result: MessageShape<O> | undefined;
  for await (const answer of stream(method, request, signal)) result = answer;
  if (!result) throw new ApiError("INTERNAL", `The manager gave no answer to ${method.name}.`);
  return result;
}

/**
 * Run `read` on every connection, and again after a transient error. Return a function that stops it.
 *
 * `read` must change nothing in the cluster, because it is repeated.
 */
export function keepReading(read: (signal: AbortSignal) => Promise<void>, onError: (error: ApiError) => void) {
  async function untilDone(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      try {
        return await read(signal);
      } catch (thrown) {
        if (signal.aborted) return;
        const error = asApiError(thrown);
        onError(error);
        if (!error.isTransient) return;
      }
      await pause(RETRY_MS);
    }
  }

  return effect(() => {
    if (!connected.value) return;
    const reading = new AbortController();
    void untracked(() => untilDone(reading.signal));
    return () => reading.abort();
  });
}

/** Resolve after this time. */
export function pause(delayMs: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, delayMs));
}
