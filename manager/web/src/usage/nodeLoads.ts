import { type NodeLoad, Readings } from "@proto/readings_pb";
import { useStream } from "@/api/hooks";
import { may } from "@/api/overview";
import { connected } from "@/api/socket";

const NO_LOADS: ReadonlyMap<string, NodeLoad> = new Map();

/** Return the present loads by node id; none while they do not come. Each use opens a stream, so use it once a page. */
export function useNodeLoads(): ReadonlyMap<string, NodeLoad> {
  const method = Readings.method.watchNodeLoads;
  const request = may(method) ? {} : undefined;
  const { data, error } = useStream(method, request, NO_LOADS, (_, { loads }) => new Map(Object.entries(loads)));
  return data && !error && connected.value ? data : NO_LOADS;
}
