// Jobs, the newest first. The allocator filters them, and cuts them into pages.

import type { JSX } from "preact";
import { useAnswer } from "./answer";
import { ago, count } from "./format";
import { type Job, hasFailed, isFinished, nextStart, outcome, stateOf, word } from "./job_api";
import { Cursor, type Params, Search, Tabs, paramsOf } from "./list";
import { Command, Fault, Name, Table, Tag } from "./parts";
import { Progress } from "./progress";
import { link, toJob } from "./route";

const VIEW = "jobs";
const SHOWN: Record<string, [string, Params]> = {
  "": ["All", { all: "true" }],
  live: ["Live", {}],
  failing: ["Failing", { only_failing: "true" }],
  failed: ["Failed", { all: "true", states: "failed" }],
};
const KINDS = ["task", "service", "array", "cron", "gang", "compose"];

function progress(job: Job): string {
  const { total = 0, running = 0, succeeded = 0, failed = 0 } = job.counts ?? {};
  if (total <= 1) return "";
  return word(job.kind) === "array" || isFinished(job) ? `${count(succeeded + failed)} of ${count(total)}` : `${running} of ${total} run`;
}

function Line({ job, params }: { job: Job; params: Params }): JSX.Element {
  const last = job.result?.attempt ?? job.last_attempt;
  return (
    <tr>
      <th scope="row">
        <a href={toJob(job.number)} class="row">
          <span class="muted">{job.number} </span>
          <Name>{job.name}</Name>
        </a>
      </th>
      <td class="text">
        <a href={link([VIEW], { ...params, owner: job.owner, from: "" })}>
          <Name>{job.owner}</Name>
        </a>
      </td>
      <td class="text">{word(job.kind)}</td>
      <td class="left">
        <Tag>{stateOf(job)}</Tag>
      </td>
      <td class="left">
        {job.counts && job.counts.total > 1 && <Progress counts={job.counts} />} <span class="wide">{progress(job)}</span>
      </td>
      <td class={last && hasFailed(last) ? "left bad" : "left"}>
        {last && outcome(last)}
        {last && <span class="muted wide"> · {ago(last.finished_ms)}</span>}
      </td>
      <td class="wide">{nextStart(job.next_start_ms)}</td>
    </tr>
  );
}

export function JobsView({ query, step }: { query: URLSearchParams; step: number }): JSX.Element {
  const params = paramsOf(query);
  const { search = "", owner = "", kind = "", from = "" } = params;
  const asked = Object.entries({ ...SHOWN[params.show ?? ""]?.[1], search, owner, kinds: kind, page: from, page_size: "50" });
  const url = `/v1/jobs?${new URLSearchParams(asked.filter(([, value]) => value !== ""))}`;
  const { data, fault } = useAnswer<{ jobs: Job[]; next_page: number }>(url, step);
  return (
    <>
      <div class="tools">
        <Tabs view={VIEW} params={params} name="show" tabs={Object.entries(SHOWN).map(([value, [label]]) => [value, label])} />
        <select aria-label="Kind" value={kind} onChange={(event) => location.assign(link([VIEW], { ...params, kind: event.currentTarget.value, from: "" }))}>
          <option value="">All kinds</option>
          {KINDS.map((one) => (
            <option key={one}>{one}</option>
          ))}
        </select>
        <Search view={VIEW} params={params} hint="Name of a job" />
        {owner && (
          <a href={link([VIEW], { ...params, owner: "", from: "" })} title="Show the jobs of all owners">
            Owner <Name>{owner}</Name> ×
          </a>
        )}
        <Cursor path={[VIEW]} params={params} next={data?.next_page ?? 0} />
      </div>
      {fault && <Fault>{fault}</Fault>}
      {data?.jobs.length === 0 && <p class="none">{query.size > 0 ? "No job matches." : "There is no job yet."}</p>}
      {data && data.jobs.length > 0 && (
        <Table columns={{ Job: "left", Owner: "text", Kind: "text", State: "left", Progress: "left", "Last result": "left", "Next start": "wide" }}>
          {data.jobs.map((job) => (
            <Line key={job.number} job={job} params={params} />
          ))}
        </Table>
      )}
      <Command>headroom job list --all</Command>
    </>
  );
}
