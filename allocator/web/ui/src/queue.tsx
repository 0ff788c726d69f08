// The queue: what each user holds, uses and waits for, and the waiting jobs in their order.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { count, cpus, memory, plural, quoted, span } from "./format";
import { nextStart } from "./job_api";
import { Pages, paramsOf } from "./list";
import { Command, Fault, Name, Panel, Table, Tag } from "./parts";
import { type QueuedJob, type UserLoad, detailsOf, linkOf, sizeOf, stateOf, useQueue } from "./queue_api";
import { link } from "./route";

const VIEW = "queue";
const PAGE_ROWS = 50;
const ESTIMATES = 20;
const PANEL_ROWS = 6;

const percent = (share: number): string => `${(100 * share).toFixed(0)}\u00a0%`;

function User({ load }: { load: UserLoad }): JSX.Element {
  const { cpus: usedCpus, memory_mib: usedMib } = load.used ?? {};
  return (
    <tr>
      <th scope="row">
        <a href={link([VIEW], { user: load.user })} class="row">
          <Name>{load.user}</Name>
        </a>
      </th>
      <td class="strong">{percent(load.share)}</td>
      <td>{percent(load.fair_share)}</td>
      <td class="wide">{count(load.running_tasks)}</td>
      <td class="wraps">{sizeOf(load.held)}</td>
      <td class="wide">{usedCpus === undefined ? "–" : `${cpus(usedCpus)} CPU, ${usedMib === undefined ? "–" : memory(usedMib)}`}</td>
      <td>{count(load.waiting_tasks)}</td>
      <td class="wide">{sizeOf(load.waiting)}</td>
    </tr>
  );
}

function Job({ job }: { job: QueuedJob }): JSX.Element {
  return (
    <tr>
      <td class="left">{job.position ?? "–"}</td>
      <th scope="row">
        <a href={linkOf(job)} class="row">
          <Name>{job.name}</Name>
        </a>
      </th>
      <td class="left">
        <Name>{job.user}</Name>
      </td>
      <td class="wraps">{job.is_gang ? `gang of ${count(job.waiting_tasks)}` : count(job.waiting_tasks)}</td>
      <td class="wide">{sizeOf(job.task_resources)}</td>
      <td class="wide">{job.priority}</td>
      <td class="wide">{span(job.waited_ms)}</td>
      <td class="wraps">{nextStart(job.estimated_start_ms) || "–"}</td>
      <td class="left wide">
        <Tag>{stateOf(job)}</Tag>
        <span class="why muted">{detailsOf(job)}</span>
      </td>
    </tr>
  );
}

const USERS = { User: "left", Share: "", "Fair share": "", "Running tasks": "wide", Holds: "", Uses: "wide", Waiting: "", "Waits for": "wide" };
const JOBS = { "#": "left", Job: "left", User: "left", Tasks: "", Each: "wide", Priority: "wide", Waited: "wide", Start: "", State: "left wide" };

export function QueueView({ query, step }: { query: URLSearchParams; step: number }): JSX.Element {
  const params = paramsOf(query);
  const user = params.user ?? "";
  const from = Math.max(0, Math.trunc(Number(params.from)) || 0);
  const request = { user, offset: String(from), page_size: String(PAGE_ROWS), with_users: "true", estimates: String(ESTIMATES) };
  const { data, fault } = useQueue(request, step);
  if (!data) return fault ? <Fault>{fault}</Fault> : <p class="none">Loading</p>;
  return (
    <>
      {fault && <Fault>{fault}</Fault>}
      <div class="tools">
        <h2>Users</h2>
        {user && <a href={link([VIEW])}>Show all users</a>}
      </div>
      {data.users.length === 0 ? (
        <p class="none">Nothing is held or requested.</p>
      ) : (
        <Table columns={USERS}>
          {data.users.map((load) => (
            <User key={load.user} load={load} />
          ))}
        </Table>
      )}
      <p class="note">
        A share is the largest part of any resource that the user holds.
        {data.users.length < data.total_users && ` These are ${data.users.length} of ${plural(data.total_users, "user")}.`}
        {data.is_restricted && " Users that you may not see are left out, but positions count their jobs."}
      </p>
      <div class="tools">
        <h2>Waiting jobs</h2>
        <Pages view={VIEW} params={params} list={{ total: data.total_jobs, from, rows: data.jobs }} rows={PAGE_ROWS} />
      </div>
      {data.total_jobs === 0 ? (
        <p class="none">No job is waiting.</p>
      ) : (
        <Table columns={JOBS}>
          {data.jobs.map((job) => (
            <Job key={job.framework_id} job={job} />
          ))}
        </Table>
      )}
      <Command>{user ? `headroom queue --user ${quoted(user)}` : "headroom queue"}</Command>
    </>
  );
}

/** The first jobs, for the front page. */
export function Pending({ step }: { step: number }): JSX.Element {
  const title = "What is pending?";
  const { data, fault } = useQueue({ page_size: String(PANEL_ROWS), estimates: String(PANEL_ROWS) }, step);
  if (!data) return <Panel title={title} verdict={fault ?? "…"} />;
  if (data.total_jobs === 0) return <Panel title={title} verdict={data.is_restricted ? "Nothing that you may see." : "Nothing."} tone="good" />;
  const verdict = <a href={link([VIEW])}>{`${plural(data.total_waiting_tasks, "task")} of ${plural(data.total_jobs, "job")}.`}</a>;
  return (
    <Panel title={title} verdict={verdict} tone="warn">
      <ul class="rows">
        {data.jobs.map((job) => (
          <li key={job.framework_id}>
            <a href={linkOf(job)}>
              <Name>{job.name}</Name>
            </a>
            <span class="muted where">
              <Name>{job.user}</Name>: {count(job.waiting_tasks)} × {sizeOf(job.task_resources)}
            </span>
            <span class="value">{span(job.waited_ms)}</span>
            <span class="why">{detailsOf(job)}</span>
          </li>
        ))}
      </ul>
    </Panel>
  );
}

/** Where one job stands, for its page. It asks after the rest of the page, whose answers would wait for this slow one. */
export function Position(props: { number: string; step: number }): JSX.Element | null {
  const [isDue, setDue] = useState(false);
  useEffect(() => setDue(true), []);
  return isDue ? <PositionInQueue {...props} /> : null;
}

function PositionInQueue({ number, step }: { number: string; step: number }): JSX.Element | null {
  const { data } = useQueue({ numbers: number, estimates: "1" }, step);
  const job = data?.jobs[0];
  if (!data || !job) return null;
  const start = job.estimated_start_ms === undefined ? "no estimate of its start" : `estimated start ${nextStart(job.estimated_start_ms)}`;
  return (
    <p class="facts">
      {job.position !== undefined && (
        <>
          <a href={link([VIEW])}>{`Position ${count(job.position)} of ${count(data.length)} in the queue`}</a>, {start}.{" "}
        </>
      )}
      {detailsOf(job)}
    </p>
  );
}
