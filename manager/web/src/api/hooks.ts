/** Reading from the manager in a component. */
import { create, type DescMessage, type MessageInitShape, type MessageShape, toJsonString } from "@bufbuild/protobuf";
import type { ObjectKind } from "@proto/objects_pb";
import { useEffect, useRef, useState } from "preact/hooks";
import { call, keepReading, type Method, pause, stream } from "./calls";
import { type ApiError, asApiError } from "./errors";
import { onChange } from "./overview";

/** What was read so far. After a transient error the earlier data stay. */
export interface Reading<T> {
  data?: T;
  error?: ApiError;
  /** Whether a stream has come to its end. */
  done?: boolean;
}

/** The shortest time between two reads of one query, however fast the cluster changes. */
const REREAD_MS = 400;
/** The time until an answer is read again that may change without any object. */
const UNSETTLED_MS = 2000;

/**
 * Run `read` while the component is shown, as `keepReading` does, and return what it last passed to `show`.
 *
 * It starts over, without data, when `key` changes. With an undefined key nothing is read.
 */
export function useReading<T>(
  key: string | undefined,
  read: (signal: AbortSignal, show: (reading: Reading<T>) => void) => Promise<void>,
): Reading<T> {
  const [shown, setShown] = useState<Reading<T> & { key?: string }>({});
  const latestRead = useRef(read);
  latestRead.current = read;
  useEffect(() => {
    if (key === undefined) return;
    let data: T | undefined;
    const show = (reading: Reading<T>) => {
      data = reading.data;
      setShown({ ...reading, key });
    };
    return keepReading(
      (signal) => latestRead.current(signal, show),
      (error) => show({ error, data: error.isTransient ? data : undefined }),
    );
  }, [key]);
  return shown.key === key ? shown : {};
}

/**
 * Call an RPC, and again whenever objects of these kinds change, or while its answer `isUnsettled`.
 *
 * With an undefined request nothing is read.
 */
export function useQuery<I extends DescMessage, O extends DescMessage>(
  method: Method<I, O>,
  request: MessageInitShape<I> | undefined,
  kinds: readonly ObjectKind[] = [],
  isUnsettled?: (answer: MessageShape<O>) => boolean,
): Reading<MessageShape<O>> {
  return useReading(keyOf(method, request), async (signal, show) => {
    let markChanged = () => {};
    const stopListening = onChange(kinds, () => markChanged());
    signal.onabort = () => markChanged();
    try {
      while (request && !signal.aborted) {
        const changed = new Promise<void>((resolve) => {
          markChanged = resolve;
        });
        const reading: Reading<MessageShape<O>> = await call(method, request, signal).then(
          (data) => ({ data }),
          refusal,
        );
        show(reading);
        const isDueSoon = reading.data && isUnsettled?.(reading.data);
        await Promise.all([isDueSoon ? Promise.race([changed, pause(UNSETTLED_MS)]) : changed, pause(REREAD_MS)]);
      }
    } finally {
      stopListening();
    }
  });
}

/** Fold the answers of a stream into one value. After an interruption the stream starts over from `initial`. */
export function useStream<I extends DescMessage, O extends DescMessage, T>(
  method: Method<I, O>,
  request: MessageInitShape<I> | undefined,
  initial: T,
  fold: (before: T, answer: MessageShape<O>) => T,
): Reading<T> {
  return useReading(keyOf(method, request), async (signal, show) => {
    if (!request) return;
    let data = initial;
    for await (const answer of stream(method, request, signal)) {
      data = fold(data, answer);
      show({ data });
    }
    show({ data, done: true });
  });
}

/** Treat a refusal as an answer: an object that is missing now may exist after the next change. */
function refusal(thrown: unknown): Reading<never> {
  const error = asApiError(thrown);
  if (error.isTransient || error.code === "CANCELLED") throw error;
  return { error };
}

function keyOf<I extends DescMessage>(method: Method<I, DescMessage>, request: MessageInitShape<I> | undefined) {
  return request && method.name + toJsonString(method.input, create(method.input, request));
}
