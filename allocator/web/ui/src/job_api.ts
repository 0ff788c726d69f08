// Jobs as the job API has them (proto/headroom/v1/jobs.proto), and their words.

import { span } from "./format";

export interface Attempt {
  task_id: string;
  framework_id: string;
  start_id: string;
  agent_id: string;
  hostname: string;
  container_id: string;
  started_ms?: number;
  finished_ms?: number;
  state: string;
  reason: string;
  message: string;
  exit_code?: number;
  signal?: number;
  cpu_seconds?: number;
  peak_memory_mib?: number;
  time_use?: TimeUse;
}

/** A part that is absent was not measured. */
export interface TimeUse {
  queued_ms?: number;
  fetching_ms?: number;
  computing_ms: number;
  cpu_wait_ms?: number;
  disk_wait_ms?: number;
  throttled_ms?: number;
  frozen_ms?: number;
  asleep_ms?: number;
  read_bytes?: number;
  write_bytes?: number;
  absence: string;
  diagnosis?: { summary: string; advice: string };
}

export interface Statistics {
  count: number;
  median_run_ms: number;
  max_run_ms: number;
  median_peak_memory_mib?: number;
  max_peak_memory_mib?: number;
  time_use: TimeUse;
  slowest: Attempt[];
}

export interface Counts {
  total: number;
  waiting: number;
  running: number;
  succeeded: number;
  failed: number;
  cancelled: number;
}

export interface Job {
  columns: string[];
  number: number;
  name: string;
  owner: string;
  kind: string;
  state: string;
  counts?: Counts;
  result?: { exit_code: number; attempt?: Attempt };
  framework_id: string;
  role: string;
  user: string;
  command: string;
  submitted_ms: number;
  finished_ms?: number;
  next_start_ms?: number;
  waits_for: { number: number; name: string }[];
  last_attempt?: Attempt;
  cancelled_by: string;
  failures: number;
  is_failing: boolean;
}

export interface JobTask {
  task_id: string;
  state: string;
  attempts: Attempt[];
  next_start_ms?: number;
  failures: number;
  line?: string;
  cells?: string[];
}

/** The line or row that a task of a sweep was made from. */
export const inputOf = (columns: string[], task: JobTask): string =>
  task.line ?? (task.cells ?? []).map((cell, at) => `${columns[at] ?? ""}=${cell}`).join(" ");

/** `JOB_STATE_RUNNING` is "running". */
export const word = (value: string): string =>
  value
    .replace(/^(JOB_STATE|JOB_KIND|TASK_STATE|GUARD_RESOURCE|REASON)_/, "")
    .replaceAll("_", " ")
    .toLowerCase()
    // The API has this reason whoever has asked for the kill.
    .replace("killed by operator", "cancelled");

export const isFinished = (job: Job): boolean => job.finished_ms !== undefined;

/** A service that runs between two crashes is not just running. */
export const stateOf = (job: Job): string =>
  job.is_failing && !["array", "cron"].includes(word(job.kind)) && word(job.state) !== "paused" ? "failing" : word(job.state);

export function outcome(attempt: Attempt): string {
  const reason = word(attempt.reason);
  if (attempt.finished_ms === undefined) return word(attempt.state);
  if (!["unspecified", "command failed"].includes(reason)) return reason;
  if (attempt.signal) return `signal ${attempt.signal}`;
  return attempt.exit_code === undefined ? word(attempt.state) : `exit code ${attempt.exit_code}`;
}

/** The agent's message, unless it only repeats the exit code. */
export const message = (attempt: Attempt): string => (/^Command exited with status \d+$/.test(attempt.message) ? "" : attempt.message);

export const hasFailed = (attempt: Attempt): boolean => ["failed", "error", "lost"].includes(word(attempt.state));

export const hasOutput = (attempt: Attempt): boolean => attempt.container_id !== "" || word(attempt.state) === "running";

export const nextStart = (at?: number): string => (at === undefined ? "" : at > Date.now() ? `in ${span(at - Date.now() + 999)}` : "now");
