// Curves of the last hour.

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import type { Hour } from "./types";

export interface Curve {
  name: string;
  label: string;
  /** A variable of the style sheet. */
  color: string;
  isArea?: boolean;
  isDashed?: boolean;
}

const HEIGHT = 140;
const YOUNG_S = 600;
/** Memory has round numbers of GiB on its axis, and few MiB below. */
const BINARY = Array.from({ length: 32 }, (_, power) => 2 ** power);
const clock = (at: number): string => new Date(at * 1000).toTimeString().slice(0, 5);

function data(hour: Hour, curves: Curve[]): uPlot.AlignedData {
  const all = curves.map((curve) => hour.curves[curve.name] ?? []);
  const count = all[0]?.length ?? 0;
  const times = Array.from({ length: count }, (_, at) => (hour.until_ms - (count - 1 - at) * hour.point_ms) / 1000);
  // The first point of a young node stands for its time, too, and has to be seen.
  const [only] = count === 1 ? times : [];
  if (only !== undefined) {
    return [[only - hour.point_ms / 1000, only], ...all.map((values) => [values[0], values[0]])] as uPlot.AlignedData;
  }
  return [times, ...all] as uPlot.AlignedData;
}

/** A young node has no hour yet. */
function span(plot: uPlot): [number, number] {
  const times = plot.data[0];
  const last = times[times.length - 1] ?? 0;
  return [Math.min(times[0] ?? last, last - YOUNG_S), last];
}

function options(width: number, curves: Curve[], as: (value: number) => string, point: (at: number | null) => void): uPlot.Options {
  const styles = getComputedStyle(document.documentElement);
  const color = (name: string) => styles.getPropertyValue(name).trim();
  const axis = {
    stroke: color("--muted"),
    font: "11px system-ui, sans-serif",
    grid: { stroke: color("--line"), width: 1 },
    ticks: { show: false },
  };
  const isMemory = curves.some((curve) => curve.name.endsWith("mib"));
  return {
    width,
    height: HEIGHT,
    padding: [6, 6, 0, 0],
    legend: { show: false },
    cursor: { points: { show: false }, drag: { x: false, y: false }, y: false },
    hooks: { setCursor: [(plot) => point(plot.cursor.idx ?? null)] },
    scales: {
      x: { range: span },
      y: { range: (_, __, max) => [0, Math.max(max, 0.001) * 1.05] },
    },
    axes: [
      { ...axis, size: 24, values: (_, splits) => splits.map(clock) },
      { ...axis, size: 56, values: (_, splits) => splits.map(as), ...(isMemory && { incrs: BINARY }) },
    ],
    series: [
      {},
      ...curves.map((curve) => ({
        stroke: color(curve.color),
        fill: curve.isArea ? color(curve.color) : undefined,
        width: curve.isArea ? 0 : 1.5,
        dash: curve.isDashed ? [4, 3] : undefined,
        points: { show: false },
      })),
    ],
  };
}

/** The names of the curves, with the values below the pointer, or else the newest. */
function Legend({ hour, curves, as, at }: { hour: Hour; curves: Curve[]; as: (value: number) => string; at: number | null }): JSX.Element {
  const value = (curve: Curve): string => {
    const values = hour.curves[curve.name] ?? [];
    const found = values[Math.min(at ?? values.length, values.length - 1)];
    return typeof found === "number" ? as(found) : "–";
  };
  const [times] = data(hour, curves);
  const time = at === null ? undefined : times[at];
  return (
    <p class="legend">
      {curves.map((curve) => (
        <span key={curve.name}>
          <i class={curve.isDashed ? "key dashed" : "key"} style={{ background: `var(${curve.color})` }} />
          {curve.label} <b>{value(curve)}</b>
        </span>
      ))}
      {time !== undefined && <span class="time">{clock(time)}</span>}
    </p>
  );
}

export function Chart({ hour, curves, as }: { hour: Hour; curves: Curve[]; as: (value: number) => string }): JSX.Element {
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  const [at, setAt] = useState<number | null>(null);
  const shown = useRef(hour);
  shown.current = hour;
  useEffect(() => {
    const element = box.current;
    if (!element) return;
    const dark = matchMedia("(prefers-color-scheme: dark)");
    const draw = () => {
      plot.current?.destroy();
      plot.current = new uPlot(options(element.clientWidth, curves, as, setAt), data(shown.current, curves), element);
    };
    const watch = new ResizeObserver(() => plot.current?.setSize({ width: element.clientWidth, height: HEIGHT }));
    draw();
    watch.observe(element);
    dark.addEventListener("change", draw);
    return () => {
      watch.disconnect();
      dark.removeEventListener("change", draw);
      plot.current?.destroy();
    };
  }, [curves, as]);
  useEffect(() => plot.current?.setData(data(hour, curves)), [hour, curves]);
  return (
    <>
      <Legend hour={hour} curves={curves} as={as} at={at} />
      <div class="chart" ref={box} />
    </>
  );
}
