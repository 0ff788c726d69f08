// One job: its state, why it fails, its tasks or runs, and what its owner can do.

import type { JSX } from "preact";
import { Action } from "./action";
import { useAnswer } from "./answer";
import { Attempts } from "./attempts";
import { Events } from "./events";
import { ago, plural } from "./format";
import { type Attempt, type Job, type JobTask, type Statistics, hasOutput, isFinished, message, nextStart, outcome, stateOf, word } from "./job_api";
import { type Grid, type Instance, JobTasks, TaskGrid } from "./job_tasks";
import { paramsOf } from "./list";
import { Output } from "./output";
import { Command, Fault, Name, Tag } from "./parts";
import { Position } from "./queue";
import { toAttempt, toJob, toTask } from "./route";
import { AttemptTimes, JobTimes } from "./time_use";

interface Details {
  job: Job;
  task: JobTask | null;
  last_failure: Attempt | null;
  grid: Grid | null;
  statistics: Statistics | null;
  instances: Instance[];
  undone: string;
  may_change: boolean;
}

function Actions({ job }: { job: Job }): JSX.Element {
  const url = (action: string) => `/v1/jobs/${job.number}/${action}?task=`;
  const { total = 1, running = 0, failed = 0, cancelled = 0 } = job.counts ?? {};
  const [isLive, state] = [!isFinished(job), word(job.state)];
  const isPaused = state === "paused";
  const killed = running > 0 ? `${plural(running, "running task")} will be killed. ` : "";
  const again =
    word(job.kind) === "cron" && isLive && running === 0
      ? { label: "Run now", question: `Run ${job.name} now?`, consequence: "Its schedule stays as it is." }
      : { label: "Restart", question: `Restart ${job.name}?`, consequence: `${killed}${total > 1 ? "All its tasks start" : "It starts"} from the beginning.` };
  const pause = isPaused
    ? { label: "Resume", question: `Resume ${job.name}?`, consequence: "Its tasks may start again." }
    : { label: "Pause", question: `Pause ${job.name}?`, consequence: "No task of it starts until it is resumed. Running ones go on." };
  const retry = {
    label: "Retry failed",
    question: `Retry the failed tasks of ${job.name}?`,
    consequence: `${plural(failed + cancelled, "failed or cancelled task")} will start again. The others stay as they are.`,
  };
  const cancel = { label: "Cancel job", question: `Cancel ${job.name}?`, consequence: `${killed}None of its tasks starts again.` };
  if (state === "cancelling") return <div />;
  return (
    <div class="actions">
      {total > 1 && failed > 0 && <Action key="retry" {...retry} url={url("retry")} body={{ only_failed: true }} />}
      <Action key="again" {...again} url={url("retry")} />
      {isLive && (isPaused || ["cron", "array"].includes(word(job.kind))) && <Action key="pause" {...pause} url={url("pause")} body={{ paused: !isPaused }} />}
      {isLive && <Action key="cancel" {...cancel} url={url("cancel")} isDangerous />}
    </div>
  );
}

function Facts({ job, instances: [first] }: Details): JSX.Element {
  const facts = [
    `${word(job.kind).replace("compose", "Compose project").replace("cron", "scheduled job")} of ${job.owner}`,
    `number ${job.number}`,
    `submitted ${ago(job.submitted_ms)}`,
    first?.schedule && `at ${first.schedule} (${first.time_zone || "UTC"})`,
    job.failures > 0 && plural(job.failures, "failure"),
    job.next_start_ms !== undefined && `next start ${nextStart(job.next_start_ms)}`,
    job.cancelled_by && `cancelled by ${job.cancelled_by}`,
    job.result && `finished ${ago(job.finished_ms)} with exit code ${job.result.exit_code}`,
  ];
  return (
    <p class="facts">
      <Tag>{stateOf(job)}</Tag> · {facts.filter(Boolean).join(", ")}
      {job.waits_for.map(({ number, name }) => (
        <span key={number}>
          , waits for <a href={toJob(number)}>{name}</a>
        </span>
      ))}
    </p>
  );
}

function Failure({ attempt }: { attempt: Attempt }): JSX.Element {
  return (
    <section class="failure">
      <p class="verdict bad">
        <a href={toAttempt(attempt)}>
          <Name>{attempt.task_id}</Name>
        </a>{" "}
        failed {ago(attempt.finished_ms)}: {outcome(attempt)}
      </p>
      <p class="outcome muted">{message(attempt)}</p>
      {hasOutput(attempt) && <Output key={attempt.task_id} task={attempt.task_id} framework={attempt.framework_id} start={attempt.start_id} isBrief />}
    </section>
  );
}

export function JobView({ number, query, step }: { number: string; query: URLSearchParams; step: number }): JSX.Element {
  const { data, fault } = useAnswer<Details>(`/page/job?${new URLSearchParams({ number })}`, step);
  if (!data) return fault ? <Fault>{fault}</Fault> : <p class="none">Loading</p>;
  const { job, task, last_failure: failure, grid } = data;
  return (
    <>
      <div class="top subject">
        <h1>
          <Name>{job.name}</Name>
        </h1>
        {data.may_change && <Actions job={job} />}
      </div>
      {fault && <Fault>{fault}</Fault>}
      <Facts {...data} />
      {!isFinished(job) && (job.counts?.waiting ?? 0) > 0 && <Position number={number} step={step} />}
      {job.command && <code class="line">{job.command}</code>}
      {data.undone && <Fault>The last change was undone: {data.undone}</Fault>}
      {failure && (job.is_failing || word(job.state) === "failed") && <Failure attempt={failure} />}
      {grid && <TaskGrid job={job} grid={grid} />}
      {data.statistics && <JobTimes statistics={data.statistics} />}
      {task && word(job.kind) !== "compose" ? (
        <>
          <p class="note">
            <a href={toTask({ framework: job.framework_id, id: task.task_id })}>
              {word(task.state) === "waiting" ? "Why it waits" : "Its output, files and use of resources"}
            </a>
          </p>
          <AttemptTimes attempt={task.attempts.at(-1)} />
          <Attempts title={word(job.kind) === "cron" ? "Runs" : "Attempts"} attempts={task.attempts} />
        </>
      ) : (
        <JobTasks job={job} instances={data.instances} params={paramsOf(query)} step={step} />
      )}
      <h2>Events</h2>
      <Events filter={{ job_number: number, page_size: "10" }} step={step} />
      <Command>{`headroom inspect ${job.number}`}</Command>
    </>
  );
}
