import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { theme } from "@/app/theme";
import { Card } from "@/ui";
import "./chart.css";
import { plotOptions, timeOfDay, type Unit } from "./plotOptions";

interface TimeChartProps {
  title: string;
  /** Must be a constant. */
  unit: Unit;
  /** In seconds. */
  times: number[];
  /** One for each time; null is a gap. */
  values: (number | null)[];
  /** Drawn as a dashed line; 0 is none. */
  limit?: number;
  limitName?: string;
  /** Shown while there are no values. */
  placeholder: string;
}

/** A chart begins with its first value, but has room for at least so many. */
const FEWEST_POINTS = 30;

/** A card with one quantity over time. Its head has the latest value, or the one under the pointer. */
export function TimeChart({ title, unit, times, values, limit, limitName, placeholder }: TimeChartProps) {
  const [pointedS, setPointed] = useState<number>();
  const data = useMemo(() => plotData(times, values, limit), [times, values, limit]);
  const known = values.filter((value) => value !== null);
  const text = (value?: number | null) => (typeof value === "number" ? unit.format(value) : "no reading");
  if (known.length === 0) {
    return (
      <Card title={title}>
        <div class="chart-placeholder muted">{placeholder}</div>
      </Card>
    );
  }
  const average = text(known.reduce((sum, value) => sum + value) / known.length);
  const peak = text(Math.max(...known));
  const head = (
    <>
      {pointedS && <small>{timeOfDay(pointedS, "medium")}</small>}
      <b>{text(values.at(pointedS ? times.indexOf(pointedS) : -1))}</b>
    </>
  );
  const label = `${title} over time: latest ${text(values.at(-1))}, average ${average}, peak ${peak}`;
  return (
    <Card title={title} actions={head}>
      <Plot label={label} unit={unit} data={data} onPoint={setPointed} />
      <small class="chart-legend">
        <span>Average {average}</span>
        <span>Peak {peak}</span>
        {Boolean(limit) && <span class="chart-limit">{`${limitName} ${text(limit)}`}</span>}
      </small>
    </Card>
  );
}

function plotData(times: number[], values: (number | null)[], limit?: number): uPlot.AlignedData {
  const firstKnown = values.findIndex((value) => value !== null);
  const count = Math.max(values.length - firstKnown, FEWEST_POINTS);
  const shownTimes = times.slice(-count);
  return [shownTimes, values.slice(-count), shownTimes.map(() => limit || null)];
}

interface PlotProps {
  label: string;
  unit: Unit;
  data: uPlot.AlignedData;
  onPoint: (timeS?: number) => void;
}

function Plot({ label, unit, data, onPoint }: PlotProps) {
  const element = useRef<HTMLDivElement>(null);
  const [plot, setPlot] = useState<uPlot>();
  useEffect(() => {
    const frame = element.current;
    if (!frame) return;
    const made = new uPlot(plotOptions(frame, unit, onPoint), [[], [], []], frame);
    const resizing = new ResizeObserver(() => made.setSize({ width: frame.clientWidth, height: frame.clientHeight }));
    resizing.observe(frame);
    setPlot(made);
    return () => {
      resizing.disconnect();
      made.destroy();
    };
  }, [unit, onPoint, theme.value]);
  useEffect(() => plot?.setData(data), [plot, data]);
  return <div ref={element} class="chart" role="img" aria-label={label} />;
}
