// One node, with its last hour and its tasks.

import type { JSX } from "preact";
import { Action } from "./action";
import { useAnswer } from "./answer";
import { Bars } from "./bars";
import { Chart, type Curve } from "./chart";
import { cpus, memory, plural, quoted, wait } from "./format";
import { GuardPanel } from "./guard";
import { Command, Fault, Name } from "./parts";
import { Programs } from "./programs";
import { link } from "./route";
import { TaskTable } from "./tasks";
import type { List, NodeDetails, Reader, Series, TaskRow } from "./types";

const curves = (unit: string): Curve[] => [
  { name: `reserved_${unit}`, label: "Reserved", color: "--reserved", isArea: true },
  { name: `used_${unit}`, label: "Used in all", color: "--used" },
  { name: `lent_${unit}`, label: "Lent", color: "--lent-used" },
  { name: `forecast_${unit}`, label: "Forecast", color: "--text", isDashed: true },
];
const CPUS = curves("cpus");
const MEMORY = curves("memory_mib");
const WAITS: Curve[] = [{ name: "wait_ms", label: "Longest wait", color: "--warn" }];

function LastHour({ hour }: { hour: Series }): JSX.Element {
  const hasWaits = hour.curves.wait_ms?.some((value) => value !== null);
  return (
    <div class="charts">
      <Chart title="CPUs, the last hour" series={hour} curves={CPUS} as={cpus} />
      <Chart title="Memory" series={hour} curves={MEMORY} as={memory} />
      {hasWaits ? (
        <Chart title="How long owners waited for a CPU" series={hour} curves={WAITS} as={wait} />
      ) : (
        <p class="none">Waits for a CPU are not known: no service or guaranteed task was measured here.</p>
      )}
    </div>
  );
}

function Standing({ node: { row, is_active } }: { node: NodeDetails }): JSX.Element {
  const drain = {
    label: "Drain",
    question: `Drain ${row.host}?`,
    consequence: `It gets no new tasks, and its ${plural(row.tasks, "task")} will be killed with their grace period. Services and queued jobs start on other nodes.`,
  };
  const reactivate = { label: "Reactivate", question: `Reactivate ${row.host}?`, consequence: "It gets new tasks again." };
  return (
    <div class="actions">
      <Action {...(is_active ? drain : reactivate)} url={is_active ? "/page/drain" : "/page/reactivate"} body={{ id: row.id }} isDangerous={is_active} />
    </div>
  );
}

export function NodeView({ id, reader, step }: { id: string; reader: Reader | null; step: number }): JSX.Element {
  const { data, fault } = useAnswer<NodeDetails>(`/page/node?${new URLSearchParams({ id })}`, step);
  const tasks = useAnswer<List<TaskRow>>(`/page/tasks?${new URLSearchParams({ node: id, sort: "used_cpus" })}`, step);
  if (!data) return fault ? <Fault>{fault}</Fault> : <p class="none">Loading</p>;
  const { row, lacks } = data;
  const lending = row.why_not_lending ? `Lends nothing more now: ${row.why_not_lending}.` : "Lends what its owners leave idle.";
  return (
    <>
      <div class="top subject">
        <h1>
          <Name>{row.host}</Name>
        </h1>
        {reader?.may_drain && <Standing node={data} />}
      </div>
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
        <p class="none">{tasks.fault ?? (tasks.data ? "No task runs here." : "Loading")}</p>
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
