// One node, with its last hour and its tasks.

import type { JSX } from "preact";
import { useAnswer } from "./answer";
import { Bars } from "./bars";
import { Chart, type Curve } from "./chart";
import { cpus, memory, plural, quoted, wait } from "./format";
import { GuardPanel } from "./guard";
import { Command, Fault, Name } from "./parts";
import { Programs } from "./programs";
import { link } from "./route";
import { TaskTable } from "./tasks";
import type { Hour, List, NodeDetails, TaskRow } from "./types";

const curves = (unit: string): Curve[] => [
  { name: `reserved_${unit}`, label: "Reserved", color: "--reserved", isArea: true },
  { name: `used_${unit}`, label: "Used in all", color: "--used" },
  { name: `lent_${unit}`, label: "Lent", color: "--lent-used" },
  { name: `forecast_${unit}`, label: "Forecast", color: "--text", isDashed: true },
];
const CPUS = curves("cpus");
const MEMORY = curves("memory_mib");
const WAITS: Curve[] = [{ name: "wait_ms", label: "Longest wait", color: "--warn" }];

function LastHour({ hour }: { hour: Hour }): JSX.Element {
  const hasWaits = hour.curves.wait_ms?.some((value) => value !== null);
  return (
    <div class="hour">
      <figure>
        <figcaption>CPUs, the last hour</figcaption>
        <Chart hour={hour} curves={CPUS} as={cpus} />
      </figure>
      <figure>
        <figcaption>Memory</figcaption>
        <Chart hour={hour} curves={MEMORY} as={memory} />
      </figure>
      <figure>
        <figcaption>How long owners waited for a CPU</figcaption>
        {hasWaits ? (
          <Chart hour={hour} curves={WAITS} as={wait} />
        ) : (
          <p class="none">Not known: no guaranteed task was measured here, or the cluster has more than 5,000 tasks.</p>
        )}
      </figure>
    </div>
  );
}

export function NodeView({ id, step }: { id: string; step: number }): JSX.Element {
  const { data, fault } = useAnswer<NodeDetails>(`/page/node?${new URLSearchParams({ id })}`, step);
  const tasks = useAnswer<List<TaskRow>>(`/page/tasks?${new URLSearchParams({ node: id, sort: "used_cpus" })}`, step);
  if (!data) return fault ? <Fault>{fault}</Fault> : <p class="none">Loading</p>;
  const { row, lacks } = data;
  const lending = row.why_not_lending ? `Lends nothing more now: ${row.why_not_lending}.` : "Lends what its owners leave idle.";
  return (
    <>
      <h1 class="subject">
        <Name>{row.host}</Name>
      </h1>
      {fault && <Fault>{fault}</Fault>}
      {row.why_unwell && <p class="verdict bad">{row.why_unwell}</p>}
      <p class="facts">
        {lending} {data.lends_only && "It offers no guaranteed resources. "}It took lent resources back {plural(data.reclaims, "time")}.{lacks && ` It ${lacks}.`}
      </p>
      <Bars bars={data.bars} nodes={1} />
      <LastHour hour={data.hour} />
      {data.guard && (
        <div class="panels two">
          <GuardPanel guard={data.guard} />
        </div>
      )}
      <h2>Tasks</h2>
      {tasks.data && tasks.data.total > 0 ? (
        <TaskTable tasks={tasks.data.rows} params={{ node: id, sort: "used_cpus" }} hasNode={false} />
      ) : (
        <p class="none">{tasks.fault ?? "No task runs here."}</p>
      )}
      {tasks.data && tasks.data.total > tasks.data.rows.length && (
        <p>
          <a href={link(["tasks"], { node: id })}>All {tasks.data.total}</a>
        </p>
      )}
      {data.owners && data.owners.length > 0 && (
        <>
          <h2>Other services</h2>
          <Programs programs={data.owners} />
        </>
      )}
      <Command>{row.why_unwell ? `headroom why ${quoted(row.host)}` : "headroom top"}</Command>
    </>
  );
}
