import { Readings } from "@proto/readings_pb";
import { useStream } from "@/api/hooks";
import { ErrorNotice } from "@/ui";
import { extended, NO_HISTORY } from "./history";
import type { Unit } from "./plotOptions";
import { TimeChart } from "./TimeChart";
import { MissingNodes } from "./UsageCharts";

const RATE: Unit = { format: (rate) => `${Number(rate.toPrecision(3))}/s`, smallestRange: 1 };
const MILLISECONDS: Unit = { format: (time) => `${Number(time.toPrecision(3))} ms`, smallestRange: 10 };

/** Requests, errors and response times of the last hour, for the route with this id. */
export function RequestCharts({ route }: { route: string }) {
  const request = { subject: { case: "route" as const, value: route } };
  const { data = NO_HISTORY, error } = useStream(Readings.method.watchUsageHistory, request, NO_HISTORY, extended);
  const { times, requestRates, errorRates, responseMs, latest } = data;
  const shared = { times, placeholder: latest || error ? "No requests counted" : "Loading…" };
  return (
    <div class="column">
      <ErrorNotice error={error} />
      <TimeChart title="Requests" unit={RATE} values={requestRates} {...shared} />
      <div class="columns">
        <TimeChart title="Server errors" unit={RATE} values={errorRates} {...shared} />
        <TimeChart title="Response time" unit={MILLISECONDS} values={responseMs} {...shared} />
      </div>
      {latest && <MissingNodes missing={latest.missing} />}
    </div>
  );
}
