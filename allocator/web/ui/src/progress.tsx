// How many of a job's tasks are in each state.

import type { JSX } from "preact";
import { count } from "./format";
import type { Counts } from "./job_api";

export const TASK_STATES = ["succeeded", "failed", "cancelled", "running", "waiting"] as const;

export const describe = (counts: Counts): string =>
  TASK_STATES.flatMap((state) => (counts[state] > 0 ? [`${count(counts[state])} ${state}`] : [])).join(", ");

export function Progress({ counts }: { counts: Counts }): JSX.Element {
  return (
    <span class="progress" role="img" aria-label={describe(counts)} title={describe(counts)}>
      {TASK_STATES.map((state) => counts[state] > 0 && <span key={state} class={`fill ${state}`} style={{ flexGrow: counts[state] }} />)}
    </span>
  );
}
