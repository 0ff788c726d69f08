// Tasks: what each uses beside what it asked for.

import type { JSX } from "preact";
import { cpus, memory, span, wait } from "./format";
import { Pages, Rows, Search, Sorter, Tabs, useList, type Params, paramsOf } from "./list";
import { Amount, Command, Gauge, Name } from "./parts";
import { toNode, toTask } from "./route";
import type { TaskRow } from "./types";

const VIEW = "tasks";
const PAGE_ROWS = 50;
const SHOWN: [string, string][] = [
  ["", "Running"],
  ["lent", "Lent"],
  ["waiting", "Waiting"],
  ["ended", "Finished"],
];
const NONE: Record<string, string> = {
  lent: "No task runs on lent resources.",
  waiting: "No task is pending.",
  ended: "No task has finished since the allocator started.",
};

function Line({ task, hasNode }: { task: TaskRow; hasNode: boolean }): JSX.Element {
  const [askedCpus, askedMemory, , askedGpus] = task.asked;
  return (
    <tr>
      <th scope="row">
        <a href={toTask(task)} class="row">
          <Name>{task.name ?? task.id}</Name>
        </a>
        {task.is_lent && <span class="tag green">lent</span>}
        {task.is_executor && <span class="tag">executor</span>}
        {task.state !== "running" && <span class={`tag ${task.state}`}>{task.state}</span>}
        {askedGpus > 0 && <span class="tag">{cpus(askedGpus)} GPU</span>}
      </th>
      <td class="text wide">
        <Name>{task.framework_name}</Name>
      </td>
      {hasNode && (
        <td class="text">
          {task.node && (
            <a href={toNode(task.node)}>
              <Name>{task.host || task.node}</Name>
            </a>
          )}
        </td>
      )}
      <td>{cpus(askedCpus)}</td>
      <td class="strong">
        <Amount value={task.used_cpus} as={cpus} />
      </td>
      <td class="gauges">
        <Gauge asked={askedCpus} used={task.used_cpus} isLent={task.is_lent} />
      </td>
      <td>{memory(askedMemory)}</td>
      <td class="strong">
        <Amount value={task.used_memory_mib} as={memory} />
      </td>
      <td class="gauges">
        <Gauge asked={askedMemory} used={task.used_memory_mib} isLent={task.is_lent} />
      </td>
      <td class="wide">
        <Amount value={task.wait_ms} as={wait} />
      </td>
      <td class="wide">{span(task.age_ms)}</td>
    </tr>
  );
}

export function TaskTable(props: { tasks: TaskRow[]; view?: string; params?: Params; hasNode?: boolean }): JSX.Element {
  const { tasks, view = VIEW, params = {}, hasNode = true } = props;
  const sorter = { view, params, first: "cpus" };
  return (
    <div class="scroll">
      <table class="list">
        <thead>
          <tr>
            <Sorter {...sorter} by="name" class="text">
              Task
            </Sorter>
            <th scope="col" class="text wide">
              Framework
            </th>
            {hasNode && (
              <th scope="col" class="text">
                Node
              </th>
            )}
            <Sorter {...sorter} by="cpus">
              CPUs requested
            </Sorter>
            <Sorter {...sorter} by="used_cpus">
              used
            </Sorter>
            <td class="gauges" />
            <Sorter {...sorter} by="memory">
              Memory requested
            </Sorter>
            <Sorter {...sorter} by="used_memory">
              used
            </Sorter>
            <td class="gauges" />
            <Sorter {...sorter} by="wait" class="wide">
              <abbr title="for a CPU, in the last step; 99 of 100 waits were shorter">Waited</abbr>
            </Sorter>
            <Sorter {...sorter} by="age" class="wide">
              For
            </Sorter>
          </tr>
        </thead>
        <tbody>
          {tasks.map((task) => (
            <Line key={`${task.framework} ${task.id}`} task={task} hasNode={hasNode} />
          ))}
        </tbody>
      </table>
    </div>
  );
}

const COMMANDS: Record<string, string> = { ended: "headroom ps --all" };

export function TasksView({ query, step }: { query: URLSearchParams; step: number }): JSX.Element {
  const params = paramsOf(query);
  const answer = useList<TaskRow>("/page/tasks", params, step);
  const none = params.search ? `No task here matches “${params.search}”.` : (NONE[params.show ?? ""] ?? "No task runs.");
  return (
    <>
      <div class="tools">
        <Tabs view={VIEW} params={params} name="show" tabs={SHOWN} />
        <Search view={VIEW} params={params} hint="Name of a task, framework or node" />
        {answer.data && <Pages view={VIEW} params={params} list={answer.data} rows={PAGE_ROWS} />}
      </div>
      <Rows answer={answer} none={none}>
        {(list) => <TaskTable tasks={list.rows} params={params} />}
      </Rows>
      <Command>{COMMANDS[params.show ?? ""] ?? "headroom ps"}</Command>
    </>
  );
}
