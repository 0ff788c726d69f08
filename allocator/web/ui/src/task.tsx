// One task: its attempts, what it uses of what it requested, why it waits, who ran instead, its output and files.

import type { JSX } from "preact";
import { useMemo } from "preact/hooks";
import { useAnswer } from "./answer";
import { Attempts } from "./attempts";
import { Chart, type Curve } from "./chart";
import { Files } from "./files";
import { bandwidth, cpus, memory, moment, quoted, span, wait } from "./format";
import { IoPanel } from "./io";
import { type Job, type JobTask, hasOutput, inputOf, message, outcome, word } from "./job_api";
import { Output } from "./output";
import { Amount, Command, Fault, Gauge, Name, Tag } from "./parts";
import { toJob, toNode, toTask } from "./route";
import { AttemptTimes } from "./time_use";
import type { Metric, Series, TaskDetails, TaskRow } from "./types";

/** Without `row`, only its job knows it. */
type Answer = (TaskDetails | { row?: undefined }) & { job: Job | null; record: JobTask | null; usage: Series | null };

const against = (unit: string): Curve[] => [
  { name: `requested_${unit}`, label: "Requested", color: "--reserved", isArea: true },
  { name: `used_${unit}`, label: "Used", color: "--used" },
];
const [CPUS, MEMORY] = [against("cpus"), against("memory_mib")];
const DISK: Curve[] = [
  { name: "read_bytes_per_s", label: "Read", color: "--used" },
  { name: "write_bytes_per_s", label: "Written", color: "--warn" },
];

function Usage({ usage, asked }: { usage: Series; asked?: TaskRow["asked"] }): JSX.Element {
  const [askedCpus = null, askedMemory = null] = asked ?? [];
  const series = useMemo(() => {
    const flat = (value: number | null) => (usage.curves.used_cpus ?? []).map(() => value);
    return { ...usage, curves: { ...usage.curves, requested_cpus: flat(askedCpus), requested_memory_mib: flat(askedMemory) } };
  }, [usage, askedCpus, askedMemory]);
  return (
    <div class="charts">
      <Chart title="CPUs" series={series} curves={CPUS} as={cpus} />
      <Chart title="Memory" series={series} curves={MEMORY} as={memory} />
      <Chart title="Disk I/O" series={series} curves={DISK} as={bandwidth} />
    </div>
  );
}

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
          <th scope="col">Requested</th>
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

function Facts({ data }: { data: Answer }): JSX.Element {
  const { row, job, record } = data;
  const user = (row && data.user) || job?.user;
  const role = row?.role ?? job?.role ?? "*";
  const ports = row ? data.ports.map(([first, last]) => (first === last ? first : `${first}–${last}`)) : [];
  return (
    <p class="facts">
      <Tag>{record ? word(record.state) : (row?.state ?? "")}</Tag>
      {job?.cancelled_by && record && word(record.state) === "cancelled" && ` by ${job.cancelled_by}`}
      {row?.state === "running" && ` for ${span(row.age_ms)}`}
      {row?.node && (
        <>
          {" on "}
          <a href={toNode(row.node)}>
            <Name>{row.host || row.node}</Name>
          </a>
        </>
      )}
      {row?.is_lent && ", with lent resources"}
      {". It belongs to "}
      {job ? (
        <a href={toJob(job.number)}>
          job {job.number} (<Name>{job.name}</Name>)
        </a>
      ) : (
        <Name>{row?.framework_name ?? ""}</Name>
      )}
      {user && ` of ${user}`}
      {role !== "*" && `, in the role ${role}`}
      {ports.length > 0 && `, and has the ${ports.length > 1 ? "ports" : "port"} ${ports.join(", ")}`}.
    </p>
  );
}

function Updates({ updates }: { updates: TaskDetails["updates"] }): JSX.Element {
  return (
    <section class="panel">
      <h2>Events of its latest attempt</h2>
      <ul class="events">
        {[...updates].reverse().map(({ state, reason, message: text, timestamp_ms }) => (
          <li key={state + timestamp_ms}>
            <time>{timestamp_ms > 0 && moment(timestamp_ms)}</time>
            <span>
              {word(state)} <span class="muted">{text || word(reason).replace("unspecified", "")}</span>
            </span>
          </li>
        ))}
      </ul>
    </section>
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

const waited = (ms: number): string => (ms < 0.05 ? "No." : `For up to ${wait(ms)} at a time.`);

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
          <h3>Lent tasks on this node</h3>
          {beside.length > 0 ? <ul class="rows">{lines}</ul> : <p class="note">Nobody.</p>}
        </>
      )}
    </section>
  );
}

function Outcome({ outcome }: { outcome: NonNullable<TaskDetails["outcome"]> }): JSX.Element {
  const { exit_code: code, signal, message: text, reason } = outcome;
  const how = signal ? `killed by signal ${signal}` : code === null ? word(reason) : `exit code ${code}`;
  return (
    <p class="outcome">
      {how}
      {text && `: ${text}`}
    </p>
  );
}

function Now({ details: { row, why, beside, io } }: { details: TaskDetails }): JSX.Element {
  return (
    <div class={why ? "panels two" : "panels"}>
      <section class="panel">
        <h2>{why ? "What it requests" : "What it uses"}</h2>
        <Uses task={row} />
      </section>
      {why ? <Why why={why} /> : <Waits task={row} beside={beside} />}
      {!why && <IoPanel io={io} />}
    </div>
  );
}

export function TaskView({ framework, id, start, step }: { framework: string; id: string; start: string; step: number }): JSX.Element {
  const { data, fault } = useAnswer<Answer>(`/page/task?${new URLSearchParams({ id, framework, start })}`, step);
  if (!data) return fault ? <Fault>{fault}</Fault> : <p class="none">Loading</p>;
  const { row, record, usage } = data;
  const attempts = record?.attempts ?? [];
  const attempt = attempts.find((one) => start && one.start_id === start) ?? attempts.filter(hasOutput).at(-1) ?? attempts.at(-1);
  const hasStarted = attempt ? hasOutput(attempt) : row !== undefined && !["waiting", "staging"].includes(row.state);
  const source = { task: id, framework: attempt?.framework_id ?? framework, start: attempt?.start_id ?? "" };
  const command = (row && data.command) || data.job?.command;
  const input = record && inputOf(data.job?.columns ?? [], record);
  const isRunning = row?.state === "running" && (!start || attempt === attempts.at(-1));
  return (
    <>
      <div class="top subject">
        <h1>
          <Name>{row?.name ?? id}</Name>
        </h1>
      </div>
      {fault && <Fault>{fault}</Fault>}
      <Facts data={data} />
      {command && <code class="line">{command}</code>}
      {input && <code class="line">{input}</code>}
      {attempt?.finished_ms !== undefined && (
        <p class="outcome">
          The attempt of {moment(attempt.started_ms ?? attempt.finished_ms)}: <b>{outcome(attempt)}</b> <span class="muted">{message(attempt)}</span>
        </p>
      )}
      {!record && row && data.outcome && <Outcome outcome={data.outcome} />}
      {row && data.why && <Now details={data} />}
      <AttemptTimes attempt={attempt} />
      {usage && <Usage usage={usage} asked={row?.asked} />}
      {hasStarted && <Output {...source} />}
      {row && isRunning && <Now details={data} />}
      <div class="panels two">
        {hasStarted && <Files key={source.start} {...source} step={step} />}
        {row && data.updates.length > 0 && <Updates updates={data.updates} />}
      </div>
      <Attempts title="Attempts" attempts={attempts} shown={attempt?.start_id} />
      <Command>{hasStarted ? `headroom logs --follow ${quoted(id)}` : `headroom why ${quoted(id)}`}</Command>
    </>
  );
}
