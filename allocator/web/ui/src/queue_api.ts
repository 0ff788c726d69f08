// The queue as the API has it (proto/headroom/v1/queue.proto), and its words.

import { type Answer, useAnswer } from "./answer";
import { cpus, memory, plural } from "./format";
import { link, toJob } from "./route";

export interface Resources {
  cpus: number;
  memory_mib: number;
  gpus: number;
}

export interface UserLoad {
  user: string;
  share: number;
  fair_share: number;
  running_tasks: number;
  held?: Resources;
  used?: { cpus?: number; memory_mib?: number };
  waiting_tasks: number;
  waiting?: Resources;
}

export interface Blocker {
  /** Empty: users that the reader may not see. */
  user: string;
  tasks: number;
}

export interface QueuedJob {
  position?: number;
  number?: number;
  name: string;
  framework_id: string;
  user: string;
  task_resources?: Resources;
  waiting_tasks: number;
  is_gang: boolean;
  priority: number;
  waited_ms: number;
  state: string;
  reason: string;
  estimated_start_ms?: number;
  nodes: string[];
  in_the_way: Blocker[];
}

export interface Queue {
  users: UserLoad[];
  jobs: QueuedJob[];
  total_users: number;
  total_jobs: number;
  total_waiting_tasks: number;
  length: number;
  is_restricted: boolean;
}

/** The allocator goes through all jobs for an answer. */
const PAUSE_MS = 3_000;

export const useQueue = (request: Record<string, string>, step: number): Answer<Queue> =>
  useAnswer<Queue>(`/v1/queue?${new URLSearchParams(request)}`, step, PAUSE_MS);

export const stateOf = (job: QueuedJob): string => job.state.replace("QUEUE_STATE_", "").toLowerCase();

export const linkOf = (job: QueuedJob): string =>
  job.number === undefined ? link(["tasks"], { show: "waiting", search: job.name }) : toJob(job.number);

export function sizeOf(size: Resources | undefined): string {
  if (!size || size.cpus + size.memory_mib + size.gpus === 0) return "–";
  const parts = [`${cpus(size.cpus)} CPU`, memory(size.memory_mib), ...(size.gpus > 0 ? [`${cpus(size.gpus)} GPU`] : [])];
  return parts.map((part) => part.replace(" ", "\u00a0")).join(", ");
}

/** Why it has not started, as far as its state does not say so. */
export function detailsOf(job: QueuedJob): string {
  const nodes = job.nodes.join(", ");
  const plans: Record<string, string> = {
    reserved: `Capacity is reserved for it on ${nodes}.`,
    preempting: `Tasks are being preempted for it on ${nodes}.`,
  };
  const blockers = job.in_the_way.map(({ user, tasks }) => `${plural(tasks, "task")} of ${user || "other users"}`);
  const sentences = [job.reason, plans[stateOf(job)], blockers.length > 0 && `In the way: ${blockers.join(", ")}.`];
  return sentences.filter(Boolean).join(" ");
}
