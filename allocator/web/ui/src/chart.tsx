// Curves of the last series.

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import type { Series } from "./types";

export interface Curve {
  name: string;
  label: string;
  /** A variable of the style sheet. */
  color: string;
  isArea?: boolean;
  isDashed?: boolean;
  /** Each point is a sum, for the time that begins there. */
  isBars?: boolean;
}

const HEIGHT = 140;
/** A young series is drawn in the room of this many points. */
const LEAST_POINTS = 20;
/** Memory has round numbers of GiB on its axis, and few MiB below. */
const BINARY = Array.from({ length: 32 }, (_, power) => 2 ** power);
const WHOLE = Array.from({ length: 12 }, (_, power) => [1, 2, 5].map((digit) => digit * 10 ** power)).flat();
const SECONDS = [1, 2, 5, 10, 30, 60, 120, 300, 600, 1_800, ...WHOLE.map((hours) => hours * 3_600)];
const DAY = new Intl.DateTimeFormat("en-GB", { month: "short", day: "numeric" });

/** As exact as an interval of this many seconds needs it. */
const clock = (at: number, seconds: number): string =>
  seconds >= 86_400 ? DAY.format(at * 1000) : new Date(at * 1000).toTimeString().slice(0, seconds < 60 ? 8 : 5);

function data(series: Series, curves: Curve[]): uPlot.AlignedData {
  const all = curves.map((curve) => series.curves[curve.name] ?? []);
  const count = all[0]?.length ?? 0;
  const times = Array.from({ length: count }, (_, at) => (series.until_ms - (count - 1 - at) * series.point_ms) / 1000);
  // The first point of a young series stands for its time, too, and has to be seen.
  const [only] = count === 1 && !curves[0]?.isBars ? times : [];
  if (only !== undefined) {
    return [[only - series.point_ms / 1000, only], ...all.map((values) => [values[0], values[0]])] as uPlot.AlignedData;
  }
  return [times, ...all] as uPlot.AlignedData;
}

function span({ until_ms, point_ms, curves }: Series, hasBars: boolean): [number, number] {
  const points = Math.max(LEAST_POINTS, (Object.values(curves)[0]?.length ?? 0) - 1);
  const margin = hasBars ? point_ms / 2 : 0;
  return [(until_ms - points * point_ms - margin) / 1000, (until_ms + margin) / 1000];
}

function options(width: number, curves: Curve[], as: (value: number) => string, shown: () => Series, point: (at: number | null) => void): uPlot.Options {
  const hasBars = curves.some((curve) => curve.isBars);
  const styles = getComputedStyle(document.documentElement);
  const color = (name: string) => styles.getPropertyValue(name).trim();
  const axis = {
    stroke: color("--muted"),
    font: "11px system-ui, sans-serif",
    grid: { stroke: color("--line"), width: 1 },
    ticks: { show: false },
  };
  const isBytes = curves.some((curve) => curve.name.includes("bytes"));
  const isMemory = isBytes || curves.some((curve) => curve.name.endsWith("mib"));
  return {
    width,
    height: HEIGHT,
    padding: [6, 16, 0, 0],
    legend: { show: false },
    cursor: { points: { show: false }, drag: { x: false, y: false }, y: false },
    hooks: { setCursor: [(plot) => point(plot.cursor.idx ?? null)] },
    scales: {
      x: { range: () => span(shown(), hasBars) },
      y: { range: (_, __, max) => [0, Math.max(max ?? 0, hasBars ? 4 : isBytes ? 4096 : 0.04) * 1.05] },
    },
    axes: [
      { ...axis, size: 24, space: 70, values: (_, splits, __, ___, seconds) => splits.map((at) => clock(at, seconds)) },
      { ...axis, size: 64, values: (_, splits) => splits.map(as), ...(isMemory && { incrs: BINARY }), ...(hasBars && { incrs: curves[0]?.name.endsWith("seconds") ? SECONDS : WHOLE }) },
    ],
    series: [
      {},
      ...curves.map((curve) => ({
        stroke: color(curve.color),
        fill: curve.isArea || curve.isBars ? color(curve.color) : undefined,
        width: curve.isArea || curve.isBars ? 0 : 1.5,
        ...(curve.isBars && { paths: uPlot.paths.bars?.({ size: [0.8, 14] }) }),
        dash: curve.isDashed ? [4, 3] : undefined,
        points: { show: false },
      })),
    ],
  };
}

/** The names of the curves, with the values below the pointer, or else the newest. */
function Legend({ series, curves, as, at }: { series: Series; curves: Curve[]; as: (value: number) => string; at: number | null }): JSX.Element {
  const value = (curve: Curve): string => {
    const values = series.curves[curve.name] ?? [];
    const found = values[Math.min(at ?? values.length, values.length - 1)];
    return typeof found === "number" ? as(found) : "–";
  };
  const [times] = data(series, curves);
  const time = at === null ? undefined : times[at];
  return (
    <p class="legend">
      {curves.map((curve) => (
        <span key={curve.name}>
          <i class={curve.isDashed ? "key dashed" : "key"} style={{ background: `var(${curve.color})` }} />
          {curve.label} <b>{value(curve)}</b>
        </span>
      ))}
      {time !== undefined && <span class="time">{clock(time, series.point_ms / 1000)}</span>}
    </p>
  );
}

export function Chart({ title, series, curves, as }: { title: string; series: Series; curves: Curve[]; as: (value: number) => string }): JSX.Element {
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  const [at, setAt] = useState<number | null>(null);
  const shown = useRef(series);
  shown.current = series;
  useEffect(() => {
    const element = box.current;
    if (!element) return;
    const dark = matchMedia("(prefers-color-scheme: dark)");
    const draw = () => {
      plot.current?.destroy();
      plot.current = new uPlot(options(element.clientWidth, curves, as, () => shown.current, setAt), data(shown.current, curves), element);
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
  useEffect(() => plot.current?.setData(data(series, curves)), [series, curves]);
  return (
    <figure>
      <figcaption>{title}</figcaption>
      <Legend series={series} curves={curves} as={as} at={at} />
      <div class="chart" ref={box} />
    </figure>
  );
}
