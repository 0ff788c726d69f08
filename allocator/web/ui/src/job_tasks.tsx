// The tasks of a job: a grid for an array, and a list with the health and rollout of services.

import type { JSX } from "preact";
import { useEffect } from "preact/hooks";
import { useAnswer } from "./answer";
import { ago, count } from "./format";
import { type Job, type JobTask, hasFailed, inputOf, nextStart, outcome, word } from "./job_api";
import { Cursor, type Params } from "./list";
import { Fault, Name, Table, Tag } from "./parts";
import { TASK_STATES, describe } from "./progress";
import { link, toTask } from "./route";

export interface Grid {
  tasks_per_cell: number;
  /** The first and last index, and how many tasks wait, run, have succeeded, have failed and were cancelled. */
  cells: [number, number, number, number, number, number, number][];
}

export interface Instance {
  task_id: string;
  service: string;
  schedule: string;
  time_zone: string;
  health: string;
  is_outdated: boolean;
  is_on_trial: boolean;
}

/** A cell shows the first of these that one of its tasks has. */
const URGENT = ["failed", "running", "waiting", "cancelled", "succeeded"] as const;

export function TaskGrid({ job, grid }: { job: Job; grid: Grid }): JSX.Element {
  const cell = ([first, last, waiting, running, succeeded, failed, cancelled]: Grid["cells"][number], at: number) => {
    const counts = { total: 0, waiting, running, succeeded, failed, cancelled };
    const label = `${first === last ? first : `${first} to ${last}`}: ${describe(counts)}`;
    const list = link(["job", String(job.number)], { from: String(at * grid.tasks_per_cell), show: failed > 0 ? "failed" : "" });
    const href = grid.tasks_per_cell > 1 ? list : toTask({ framework: job.framework_id, id: `${job.name}-${first}` });
    const state = URGENT.find((state) => counts[state] > 0);
    // biome-ignore lint/a11y/useAnchorContent: the title names it, and 1,000 hidden texts take half a second to lay out
    return <a key={first} href={href} class={`fill ${state}`} title={label} tabIndex={-1} />;
  };
  return (
    <figure>
      <p class="legend">
        {TASK_STATES.map((state) => (
          <span key={state}>
            <i class={`key fill ${state}`} />
            {state} <b>{count(job.counts?.[state] ?? 0)}</b>
          </span>
        ))}
        {grid.tasks_per_cell > 1 && <span class="time">A square is {count(grid.tasks_per_cell)} tasks, and red if any has failed.</span>}
      </p>
      <div class="grid">{grid.cells.map(cell)}</div>
    </figure>
  );
}

function Line({ job, task, instance }: { job: Job; task: JobTask; instance?: Instance }): JSX.Element {
  const [last] = task.attempts.filter((attempt) => attempt.finished_ms !== undefined).slice(-1);
  const rollout = instance?.is_outdated ? "old version" : instance?.is_on_trial ? "new version, on trial" : "";
  return (
    <tr>
      <th scope="row">
        <a href={toTask({ framework: job.framework_id, id: task.task_id })} class="row">
          <Name>{task.task_id}</Name>
        </a>
        {inputOf(job.columns, task) && (
          <div class="muted">
            <Name>{inputOf(job.columns, task)}</Name>
          </div>
        )}
      </th>
      {word(job.kind) === "compose" && (
        <td class="text">
          <Name>{instance?.service ?? ""}</Name>
        </td>
      )}
      <td class="left">
        <Tag>{word(task.state)}</Tag> {instance?.health && <Tag>{instance.health}</Tag>} <span class="muted">{rollout}</span>
      </td>
      <td class="text">
        <Name>{task.attempts.at(-1)?.hostname ?? ""}</Name>
      </td>
      <td class={last && hasFailed(last) ? "left bad" : "left"}>
        {last && outcome(last)}
        {last && <span class="muted wide"> · {ago(last.finished_ms)}</span>}
      </td>
      <td class="wide">{task.failures > 0 && count(task.failures)}</td>
      <td class="wide">{nextStart(task.next_start_ms)}</td>
    </tr>
  );
}

export function JobTasks({ job, instances, params, step }: { job: Job; instances: Instance[]; params: Params; step: number }): JSX.Element {
  const { show = "", from = "" } = params;
  const path = ["job", String(job.number)];
  const url = `/v1/jobs/${job.number}/tasks?${new URLSearchParams({ task: "", page_size: instances.length > 0 ? "100" : "20", page: from || "0", ...(show && { states: show }) })}`;
  const { data, fault, isCurrent } = useAnswer<{ tasks: JobTask[]; next_page: number }>(url, step);
  // One call looks at a part of a large array only.
  const skip = isCurrent && data?.tasks.length === 0 ? data.next_page : 0;
  useEffect(() => {
    if (skip > 0) location.replace(link(["job", String(job.number)], { show, from: String(skip) }));
  }, [job.number, show, skip]);
  const service = word(job.kind) === "compose" && { Service: "text" };
  return (
    <>
      <div class="tools">
        <nav class="tabs">
          {["", "running", "waiting", "failed"].map((state) => (
            <a key={state} href={link(path, { show: state })} aria-current={show === state ? "true" : undefined}>
              {state || "all tasks"}
            </a>
          ))}
        </nav>
        <Cursor path={path} params={params} next={data?.next_page ?? 0} />
      </div>
      {fault && <Fault>{fault}</Fault>}
      {data?.tasks.length === 0 && <p class="note">{skip > 0 ? "Searching" : "None."}</p>}
      {data && data.tasks.length > 0 && (
        <Table columns={{ Task: "left", ...service, State: "left", Node: "text", "Last result": "left", Failures: "wide", "Next start": "wide" }}>
          {data.tasks.map((task) => (
            <Line key={task.task_id} job={job} task={task} instance={instances.find((one) => one.task_id === task.task_id)} />
          ))}
        </Table>
      )}
    </>
  );
}
