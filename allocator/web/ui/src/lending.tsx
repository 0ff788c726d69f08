// What lending has won and cost, what owners feel of it, and what protects them.

import type { JSX } from "preact";
import { useAnswer } from "./answer";
import { Chart, type Curve } from "./chart";
import { ago, bandwidth, count, number, plural, span } from "./format";
import { LimitRow, cause, resourceName } from "./guard";
import { word } from "./job_api";
import { LendingSwitch } from "./lending_switch";
import { Tabs, paramsOf } from "./list";
import { Command, Fault, Name, Panel, Table, Tag } from "./parts";
import { toNode } from "./route";
import type { Cluster, GuardLimit, Reader, Series } from "./types";

interface Totals {
  cpu_seconds: number;
  preempted_tasks: number;
  lost_cpu_seconds: number;
  guard_actions: number;
}

interface Report {
  total: Totals;
  nodes: { name: string; totals: Totals }[];
  users: { name: string; totals: Totals }[];
  guard: { hostname: string; resource: string; owner: string; count: number }[];
  buckets: { start_ms: number; totals: Totals }[];
  bucket_ms: number;
}

interface Harm {
  resource: string;
  device: string;
  owner: string;
  metric: string;
  value: number;
  baseline: number;
  budget: number;
}

type OnNodes<Row> = { total: number; rows: (Row & { node: string; host: string })[] };

interface Protection {
  harms: OnNodes<Harm>;
  limits: OnNodes<GuardLimit>;
  trial: {
    hostname: string;
    finished_ms: number;
    summary: string;
    rows: { metric: string; name: string; beside_lent: string; alone: string; verdict: string }[];
  } | null;
}

const PERIODS: [string, string][] = [
  ["", "Last day"],
  ["7", "Week"],
  ["30", "Month"],
  ["90", "90 days"],
];
/** The report reads a file, and changes slowly. */
const REPORT_PAUSE_MS = 15_000;
const bars = (name: keyof Totals, label: string, color: string): Curve => ({ name, label, color, isBars: true });
const cpuTime = (seconds: number): string => (seconds < 3_600 ? span(seconds * 1000) : `${number(seconds / 3_600)} h`);
const CHARTS: [string, Curve[], (value: number) => string][] = [
  ["CPU time", [bars("cpu_seconds", "Used by lent tasks", "--lent-used"), bars("lost_cpu_seconds", "Lost by preemptions", "--bad")], cpuTime],
  ["Preemptions", [bars("preempted_tasks", "Tasks", "--warn")], count],
  ["Limits of the guard", [bars("guard_actions", "Begun", "--used")], count],
];

function Top({ title, rows }: { title: string; rows: [string, string][] }): JSX.Element {
  return (
    <section class="panel">
      <h2>{title}</h2>
      <ul class="rows">
        {rows.map(([name, value]) => (
          <li key={name}>
            <span class="where">
              <Name>{name}</Name>
            </span>
            <span class="value">{value}</span>
          </li>
        ))}
      </ul>
      {rows.length === 0 && <p class="note">None.</p>}
    </section>
  );
}

function Charts({ report }: { report: Report }): JSX.Element {
  const { buckets, bucket_ms } = report;
  const curves = CHARTS.flatMap(([, all]) => all).map(({ name }) => [name, buckets.map((bucket) => bucket.totals[name as keyof Totals])]);
  const series: Series = { until_ms: buckets.at(-1)?.start_ms ?? Date.now(), point_ms: bucket_ms, curves: Object.fromEntries(curves) };
  const times = (rows: Report["nodes"]) => rows.map(({ name, totals }): [string, string] => [name, cpuTime(totals.cpu_seconds)]);
  const limited = report.guard.map((row): [string, string] => [`${row.hostname}: ${word(row.resource)} ${cause(row.owner)}`, plural(row.count, "time")]);
  return (
    <>
      <div class="charts">
        {CHARTS.map(([title, all, as]) => (
          <Chart key={title} title={`${title}, by ${bucket_ms > 3_600_000 ? "day" : "hour"}`} series={series} curves={all} as={as} />
        ))}
      </div>
      <div class="panels">
        <Top title="Nodes that lent most" rows={times(report.nodes)} />
        <Top title="Users who borrowed most" rows={times(report.users)} />
        <Top title="Most frequent limits" rows={limited} />
      </div>
    </>
  );
}

function HarmLine({ harm }: { harm: Protection["harms"]["rows"][number] }): JSX.Element {
  const { metric, value, budget } = harm;
  const as = metric.endsWith("_ms") ? (ms: number) => `${number(ms)} ms` : metric === "slowdown" ? (times: number) => `${times.toFixed(2)} ×` : bandwidth;
  const what = metric.replace(/_(ms|bytes_per_s)$/, "").replaceAll("_", " ").replace("refault", "refaults");
  return (
    <tr>
      <th scope="row">
        <Name>{harm.owner || "all owners"}</Name>
      </th>
      <td class="text">
        <a href={toNode(harm.node)}>
          <Name>{harm.host}</Name>
        </a>
      </td>
      <td class="left wraps">{`${resourceName(word(harm.resource).replace(" ", "_"))} ${harm.device} ${what}`}</td>
      <td class="wide">{as(harm.baseline)}</td>
      <td class={value > budget ? "strong bad" : "strong"}>{as(value)}</td>
      <td>{as(budget)}</td>
      <td class="gauges">
        <span class="gauge framed" aria-hidden="true">
          <span class={value > budget ? "fill failed" : "used"} style={{ width: `${Math.min(100, (100 * value) / budget)}%` }} />
        </span>
      </td>
    </tr>
  );
}

function Guards({ harms, limits, trial }: Protection): JSX.Element {
  const more = ({ total, rows }: OnNodes<object>) => total > rows.length && <p class="note">And {count(total - rows.length)} more.</p>;
  return (
    <>
      <h2>What owners feel now</h2>
      {harms.total === 0 ? (
        <p class="note">No busy owner runs beside lent work, or protection is cpu-only.</p>
      ) : (
        <Table columns={{ Owner: "left", Node: "text", Metric: "left", Alone: "wide", "Beside lent work": "", Budget: "", "": "gauges" }}>
          {harms.rows.map((harm) => (
            <HarmLine key={[harm.node, harm.owner, harm.device, harm.metric].join()} harm={harm} />
          ))}
        </Table>
      )}
      {more(harms)}
      <div class="panels two">
        <Panel title="Which limits hold now?" verdict={limits.total === 0 ? "None." : `${plural(limits.total, "limit")}.`} tone="good">
          <ul class="rows">
            {limits.rows.map((limit) => (
              <LimitRow key={limit.node + limit.resource + limit.device} limit={limit}>
                <a href={toNode(limit.node)}>
                  <Name>{limit.host}</Name>
                </a>
              </LimitRow>
            ))}
          </ul>
          {more(limits)}
        </Panel>
        <Panel title={trial ? `The last trial, on ${trial.hostname} ${ago(trial.finished_ms)}` : "The last trial"} verdict={trial?.summary ?? "There is none."} tone="good">
          <ul class="rows">
            {trial?.rows.map((row) => (
              <li key={row.metric + row.name}>
                <span class="where">
                  <Name>{row.name}</Name>
                </span>
                <Tag>{row.verdict}</Tag>
                <span class="why">{`${row.metric.toLowerCase().replace("cpu", "CPU")}: ${row.beside_lent} beside lent work, ${row.alone} alone`}</span>
              </li>
            ))}
          </ul>
          {!trial && <Command>headroom lending trial</Command>}
        </Panel>
      </div>
    </>
  );
}

export function LendingView({ cluster, reader, query }: { cluster: Cluster; reader: Reader | null; query: URLSearchParams }): JSX.Element {
  const params = paramsOf(query);
  const report = useAnswer<Report>(`/page/report?${new URLSearchParams({ days: params.days || "1" })}`, cluster.step, REPORT_PAUSE_MS);
  const protection = useAnswer<Protection>("/page/protection", cluster.step);
  const { cpu_seconds: used = 0, lost_cpu_seconds: lost = 0, preempted_tasks: preempted = 0 } = report.data?.total ?? {};
  const fault = report.fault ?? protection.fault;
  return (
    <>
      <div class="top">
        <h1>
          Lent tasks used <b class="green">{cpuTime(used)}</b> of CPU time.{" "}
          {preempted > 0 ? `${plural(preempted, "preemption")} cost ${cpuTime(lost)} of it.` : "None was preempted."}
        </h1>
        <LendingSwitch cluster={cluster} reader={reader} />
      </div>
      <Tabs view="lending" params={params} name="days" tabs={PERIODS} />
      {fault && <Fault>{fault}</Fault>}
      {report.data && <Charts report={report.data} />}
      {protection.data && <Guards {...protection.data} />}
      <Command>headroom lending report</Command>
    </>
  );
}
