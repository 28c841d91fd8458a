import type { DescMessage, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { type Method, stream } from "@/api/calls";
import { type Reading, useReading } from "@/api/hooks";

const BATCH_WINDOW_MS = 100;

/** Collect the answers of a stream that asks the nodes once, and show them as they come. A new `round` asks again. */
export function useAnswers<I extends DescMessage, O extends DescMessage>(
  method: Method<I, O>,
  request: MessageInitShape<I> | undefined,
  round: string | number = 0,
): Reading<MessageShape<O>[]> {
  return useReading(request && JSON.stringify([method.name, request, round]), async (signal, show) => {
    if (!request) return;
    const answers: MessageShape<O>[] = [];
    let timer: number | undefined;
    try {
      for await (const answer of stream(method, request, signal)) {
        answers.push(answer);
        timer ??= setTimeout(() => {
          timer = undefined;
          show({ data: [...answers] });
        }, BATCH_WINDOW_MS);
      }
    } finally {
      clearTimeout(timer);
    }
    show({ data: answers, done: true });
  });
}
