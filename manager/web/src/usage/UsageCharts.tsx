import { type MissingNode, Readings } from "@proto/readings_pb";
import { useStream } from "@/api/hooks";
import { may } from "@/api/overview";
import { counted, ErrorNotice, formatBytes } from "@/ui";
import { extended, NO_HISTORY } from "./history";
import type { Unit } from "./plotOptions";
import { TimeChart } from "./TimeChart";

const SUBJECTS = ["stack", "service", "task", "node"] as const;
const NAMED_NODES = 3;
const CORES: Unit = { format: (cores) => counted(Number(cores.toPrecision(3)), "core"), smallestRange: 0.1 };
const BYTES: Unit = {
  format: formatBytes,
  smallestRange: 1024 ** 2,
  tickSteps: Array.from({ length: 52 }, (_, power) => 2 ** power),
};

/** CPU and memory of the last hour, as two cards. Give the name of a stack, service or node, or the id of a task. */
export function UsageCharts(props: { stack?: string; service?: string; task?: string; node?: string }) {
  const method = Readings.method.watchUsageHistory;
  const kind = SUBJECTS.find((subject) => props[subject]);
  const request = kind && may(method) ? { subject: { case: kind, value: props[kind] ?? "" } } : undefined;
  const { data = NO_HISTORY, error } = useStream(method, request, NO_HISTORY, extended);
  if (!request) return null;
  const { times, cpus, memoryBytes, latest } = data;
  const shared = {
    times,
    limitName: kind === "node" ? "Capacity" : "Limit",
    placeholder: latest || error ? "No readings" : "Loading…",
  };
  return (
    <div class="column">
      <ErrorNotice error={error} />
      <div class="columns">
        <TimeChart title="CPU" unit={CORES} values={cpus} limit={latest?.cpuLimit} {...shared} />
        <TimeChart
          title="Memory"
          unit={BYTES}
          values={memoryBytes}
          limit={Number(latest?.memoryLimitBytes ?? 0)}
          {...shared}
        />
      </div>
      {latest && <MissingNodes missing={latest.missing} />}
    </div>
  );
}

/** Names the nodes whose share the charts lack. */
export function MissingNodes({ missing }: { missing: MissingNode[] }) {
  if (missing.length === 0) return null;
  const others = missing.length - NAMED_NODES;
  return (
    <p class="muted" role="status">
      {missing.slice(0, NAMED_NODES).map((node) => `Readings of ${node.name} are missing. ${node.reason} `)}
      {others > 0 && `Those of ${counted(others, "other node")} are missing too.`}
    </p>
  );
}
