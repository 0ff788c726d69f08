// The reader's latest jobs, for the front page.

import type { JSX } from "preact";
import { useAnswer } from "./answer";
import { ago } from "./format";
import { type Job, stateOf } from "./job_api";
import { Name, Panel } from "./parts";
import { link, toJob } from "./route";

const MAX_JOBS = 5;

export function OwnJobs({ user, step }: { user: string; step: number }): JSX.Element {
  const query = new URLSearchParams({ owner: user, all: "true", page_size: String(MAX_JOBS) });
  const { data, fault } = useAnswer<{ jobs: Job[] }>(`/v1/jobs?${query}`, step);
  const none = fault ?? (data ? "None yet." : "…");
  return (
    <Panel title="Your latest jobs" verdict={data?.jobs.length ? <a href={link(["jobs"])}>All jobs</a> : none}>
      <ul class="rows">
        {data?.jobs.map((job) => (
          <li key={job.number}>
            <a href={toJob(job.number)}>
              <Name>{job.name}</Name>
            </a>
            <span class="muted where">{ago(job.submitted_ms)}</span>
            <span class="value">{stateOf(job)}</span>
          </li>
        ))}
      </ul>
    </Panel>
  );
}
