// One task: what it uses of what it asked for, why it waits, who ran instead, and its output.

import type { JSX } from "preact";
import { useAnswer } from "./answer";
import { cpus, memory, quoted, span, wait } from "./format";
import { IoPanel } from "./io";
import { Output } from "./output";
import { Amount, Command, Fault, Gauge, Name } from "./parts";
import { toNode, toTask } from "./route";
import type { Metric, TaskDetails, TaskRow } from "./types";

function Use(props: { label: string; asked: number; used: Metric; forecast: Metric; as: (value: number) => string; isLent: boolean }): JSX.Element {
  return (
    <tr>
      <th scope="row">{props.label}</th>
      <td>{props.as(props.asked)}</td>
      <td class="strong">
        <Amount value={props.used} as={props.as} />
      </td>
      <td>
        <Amount value={props.forecast} as={props.as} />
      </td>
      <td class="picture">
        <Gauge asked={props.asked} used={props.used} isLent={props.isLent} />
      </td>
    </tr>
  );
}

function Uses({ task }: { task: TaskRow }): JSX.Element {
  const [askedCpus, askedMemory] = task.asked;
  return (
    <table class="uses">
      <thead>
        <tr>
          <td />
          <th scope="col">Asked</th>
          <th scope="col">Used</th>
          <th scope="col">Forecast</th>
          <td />
        </tr>
      </thead>
      <tbody>
        <Use label="CPUs" asked={askedCpus} used={task.used_cpus} forecast={task.forecast_cpus} as={cpus} isLent={task.is_lent} />
        <Use
          label="Memory"
          asked={askedMemory}
          used={task.used_memory_mib}
          forecast={task.forecast_memory_mib}
          as={memory}
          isLent={task.is_lent}
        />
      </tbody>
    </table>
  );
}

function Facts({ task }: { task: TaskRow }): JSX.Element {
  return (
    <p class="facts">
      <span class={`tag ${task.state}`}>{task.state}</span>
      {task.is_lent && <span class="tag green">lent</span>} for {span(task.age_ms)}
      {task.node && (
        <>
          {" "}
          on{" "}
          <a href={toNode(task.node)}>
            <Name>{task.host || task.node}</Name>
          </a>
        </>
      )}
      , of <Name>{task.framework_name}</Name> in role <Name>{task.role}</Name>
    </p>
  );
}

function Why({ why }: { why: NonNullable<TaskDetails["why"]> }): JSX.Element {
  return (
    <section class="panel">
      <h2>Why it waits</h2>
      <p class="verdict warn">{why.summary}</p>
      <ul class="rows">
        {why.nodes.map(([host, reason]) => (
          <li key={host + reason}>
            <Name>{host}</Name>
            <span class="why">{reason}</span>
          </li>
        ))}
      </ul>
      {why.hints.map((hint) => (
        <p class="note" key={hint}>
          {hint}
        </p>
      ))}
    </section>
  );
}

const waited = (ms: number): string => (ms < 0.05 ? "No." : `For up to ${wait(ms)}.`);

function Waits({ task, beside }: { task: TaskRow; beside: TaskRow[] }): JSX.Element {
  const lines = beside.map((lent) => (
    <li key={lent.framework + lent.id}>
      <a href={toTask(lent)}>
        <Name>{lent.name ?? lent.id}</Name>
      </a>
      <span class="value">
        <Amount value={lent.used_cpus} as={(used) => `${cpus(used)} CPU`} />
      </span>
    </li>
  ));
  return (
    <section class="panel">
      <h2>Did it wait for a CPU?</h2>
      <p class="verdict">{typeof task.wait_ms === "string" ? `Nobody knows: ${task.wait_ms}.` : waited(task.wait_ms)}</p>
      <p class="note">99th percentile of its waits in the last step.</p>
      {typeof task.throttled_ms === "number" && task.throttled_ms > 0 && (
        <p class="note">Its own limit stopped it for {wait(task.throttled_ms)} in the last step.</p>
      )}
      {!task.is_lent && (
        <>
          <h3>Who runs on what owners leave idle there</h3>
          {beside.length > 0 ? <ul class="rows">{lines}</ul> : <p class="note">Nobody.</p>}
        </>
      )}
    </section>
  );
}

function Outcome({ outcome }: { outcome: NonNullable<TaskDetails["outcome"]> }): JSX.Element {
  const { exit_code: code, signal, message, reason } = outcome;
  const how = signal ? `killed by signal ${signal}` : code === null ? reason : `exit code ${code}`;
  return (
    <p class="outcome">
      {how}
      {message && `: ${message}`}
    </p>
  );
}

export function TaskView({ framework, id, step }: { framework: string; id: string; step: number }): JSX.Element {
  const { data, fault } = useAnswer<TaskDetails>(`/page/task?${new URLSearchParams({ id, framework })}`, step);
  if (!data) return fault ? <Fault>{fault}</Fault> : <p class="none">Loading</p>;
  const { row, why, outcome, beside } = data;
  const hasStarted = row.state !== "waiting";
  return (
    <>
      <h1 class="subject">
        <Name>{row.name ?? row.id}</Name>
      </h1>
      {fault && <Fault>{fault}</Fault>}
      <Facts task={row} />
      {outcome && <Outcome outcome={outcome} />}
      <div class="panels two">
        <section class="panel">
          <h2>{hasStarted ? "What it uses" : "What it asks for"}</h2>
          <Uses task={row} />
        </section>
        {why ? <Why why={why} /> : hasStarted && !outcome && <Waits task={row} beside={beside} />}
        {hasStarted && !outcome && <IoPanel io={data.io} />}
      </div>
      {hasStarted && <Output framework={framework} id={id} />}
      <Command>{hasStarted ? `headroom logs --follow ${quoted(id)}` : `headroom why ${quoted(id)}`}</Command>
    </>
  );
}
