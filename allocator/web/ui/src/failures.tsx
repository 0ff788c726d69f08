// The jobs that need attention, for the front page.

import type { JSX } from "preact";
import { useAnswer } from "./answer";
import { ago, count, plural } from "./format";
import { type Job, outcome } from "./job_api";
import { Name, Panel } from "./parts";
import { link, toJob } from "./route";

interface Some {
  total: number;
  /** `last_attempt` is the last one that has failed. */
  jobs: Job[];
}

function why({ counts, failures, last_attempt: last }: Job): string {
  const tasks = counts && counts.total > 1 && counts.failed > 0 && `${count(counts.failed)} of ${count(counts.total)} tasks failed`;
  const parts = [tasks, failures > 1 && plural(failures, "crash", "crashes"), last && outcome(last), ago(last?.finished_ms)];
  return parts.filter(Boolean).join(", ");
}

function Jobs({ title, some, show, tone, none }: { title: string; some?: Some; show: string; tone: string; none: string }): JSX.Element {
  if (!some?.total) return <Panel title={title} verdict={some ? none : "…"} tone="good" />;
  return (
    <Panel title={title} verdict={<a href={link(["jobs"], { show })}>{plural(some.total, "job")}.</a>} tone={tone}>
      <ul class="rows">
        {some.jobs.map((job) => (
          <li key={job.number}>
            <a href={toJob(job.number)}>
              <Name>{job.name}</Name>
            </a>
            <span class="muted where">{job.owner}</span>
            <span class="why">{why(job)}</span>
          </li>
        ))}
      </ul>
    </Panel>
  );
}

export function Failures({ step }: { step: number }): JSX.Element {
  const { data } = useAnswer<{ failing: Some; failed: Some }>("/page/failures", step);
  return (
    <>
      <Jobs title="Which jobs are failing?" some={data?.failing} show="failing" tone="bad" none="None." />
      <Jobs title="Which have failed in the last day?" some={data?.failed} show="failed" tone="warn" none="None." />
    </>
  );
}
