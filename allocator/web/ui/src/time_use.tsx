// Where the time of an attempt, or of all tasks of a job, went.

import type { JSX } from "preact";
import { memory, plural, size, span, wait } from "./format";
import type { Attempt, Statistics, TimeUse } from "./job_api";
import { Name } from "./parts";
import { toAttempt } from "./route";

const PARTS = [
  ["queued_ms", "in the queue"],
  ["fetching_ms", "fetching"],
  ["computing_ms", "computing"],
  ["cpu_wait_ms", "waiting for a CPU"],
  ["disk_wait_ms", "waiting for the disk"],
  ["throttled_ms", "throttled"],
  ["frozen_ms", "frozen"],
  ["asleep_ms", "asleep"],
] as const;

const duration = (ms: number): string => (ms < 10_000 ? wait(ms) : span(ms));

function Times({ times, subject }: { times: TimeUse; subject: string }): JSX.Element {
  const parts = PARTS.map(([name, label]) => ({ name, label, ms: times[name] ?? 0 })).filter(({ ms }) => ms > 0);
  const total = parts.reduce((sum, { ms }) => sum + ms, 0);
  const { diagnosis, read_bytes: read, write_bytes: written } = times;
  return (
    <figure class="times">
      {diagnosis && (
        <>
          <p class="verdict warn">
            {subject} {diagnosis.summary}.
          </p>
          <p class="note">Hint: {diagnosis.advice}.</p>
        </>
      )}
      <div class="shares" aria-hidden="true">
        {parts.map(({ name, label, ms }) => (
          <span key={name} class={name} title={label} style={{ flexGrow: ms / total }} />
        ))}
      </div>
      <p class="legend">
        {parts.map(({ name, label, ms }) => (
          <span key={name}>
            <i class={`key ${name}`} />
            {label} <b>{duration(ms)}</b> ({Math.round((100 * ms) / total)} %)
          </span>
        ))}
      </p>
      {read !== undefined && written !== undefined && (
        <p class="note">
          Read {size(read)} and wrote {size(written)}.
        </p>
      )}
      {times.absence && <p class="note">Some parts are missing, because {times.absence}.</p>}
    </figure>
  );
}

export function AttemptTimes({ attempt }: { attempt?: Attempt }): JSX.Element | null {
  if (!attempt?.time_use) return null;
  return (
    <>
      <h2>Where its time went</h2>
      <Times times={attempt.time_use} subject="It" />
    </>
  );
}

export function JobTimes({ statistics }: { statistics: Statistics }): JSX.Element {
  const { median_peak_memory_mib: median, max_peak_memory_mib: max } = statistics;
  return (
    <>
      <h2>Where the time of {plural(statistics.count, "task")} went</h2>
      <Times times={statistics.time_use} subject="The job" />
      <p class="note">
        The median run time is {duration(statistics.median_run_ms)}, and the longest {duration(statistics.max_run_ms)}.
        {median !== undefined && max !== undefined && ` The median peak memory is ${memory(median)}, and the largest ${memory(max)}.`} The slowest
        tasks are{" "}
        {statistics.slowest.map((attempt, at) => (
          <span key={attempt.task_id}>
            {at > 0 && ", "}
            <a href={toAttempt(attempt)}>
              <Name>{attempt.task_id}</Name>
            </a>
          </span>
        ))}
        .
      </p>
    </>
  );
}
