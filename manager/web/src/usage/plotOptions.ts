/** How uPlot draws a TimeChart. Its first series has the values, and its second the limit. */
import type uPlot from "uplot";

export interface Unit {
  format: (value: number) => string;
  /** The axis reaches at least this high, so that noise near zero does not look like load. */
  smallestRange: number;
  /** The distances that ticks may have; by default round decimal ones. */
  tickSteps?: number[];
}

const HEADROOM = 1.1;
const TIME_STEPS_S = [60, 120, 300, 600, 900, 1800, 3600];

/** Format a time in seconds as the time of day. */
export function timeOfDay(seconds: number, timeStyle: "short" | "medium"): string {
  return new Date(seconds * 1000).toLocaleTimeString([], { timeStyle });
}

/** Return the options for a plot that fills `frame`, in the colours of the present theme. */
export function plotOptions(frame: HTMLElement, unit: Unit, onPoint: (timeS?: number) => void): uPlot.Options {
  const style = getComputedStyle(frame);
  const colour = (name: string) => style.getPropertyValue(`--${name}`).trim();
  const axis = { stroke: colour("muted"), font: `11px ${style.fontFamily}`, ticks: { show: false } };
  return {
    width: frame.clientWidth,
    height: frame.clientHeight,
    padding: [8, 24, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false }, points: { show: false }, sync: { key: "time" } },
    scales: { y: { range: (_plot, _min, max) => [0, HEADROOM * Math.max(max ?? 0, unit.smallestRange)] } },
    axes: [
      {
        ...axis,
        size: 22,
        space: 70,
        incrs: TIME_STEPS_S,
        grid: { show: false },
        values: (_, ticks) => ticks.map((tick) => timeOfDay(tick, "short")),
      },
      {
        ...axis,
        size: 70,
        space: 32,
        incrs: unit.tickSteps,
        grid: { stroke: colour("line"), width: 1 },
        values: (_, ticks) => ticks.map((tick) => (tick ? unit.format(tick) : "0")),
      },
    ],
    series: [
      {},
      {
        stroke: colour("accent"),
        fill: `${colour("accent")}1f`,
        width: 1.5,
        points: { show: false, filter: lonePoints, fill: colour("accent") },
      },
      { stroke: colour("line-strong"), dash: [5, 4], points: { show: false } },
    ],
    hooks: { setCursor: [(plot) => onPoint(plot.data[0][plot.cursor.idx ?? -1])] },
  };
}

/** Return the indexes of the points between two gaps, which no line would show. */
function lonePoints(plot: uPlot, series: number): number[] {
  const isKnown = (index: number) => typeof plot.data[series]?.[index] === "number";
  return [...plot.data[0].keys()].filter((index) => isKnown(index) && !isKnown(index - 1) && !isKnown(index + 1));
}
