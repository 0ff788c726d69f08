// What has happened, the newest first.

import type { JSX } from "preact";
import { useAnswer } from "./answer";
import { moment } from "./format";
import { Tabs, paramsOf } from "./list";
import { Command, Fault } from "./parts";
import { toJob } from "./route";

interface ClusterEvent {
  id: number;
  time_ms: number;
  kind: string;
  text: string;
  detail: string;
  job: number;
}

const BAD = ["job.failed", "job.failing", "node.disconnected"];
const KINDS: [string, string][] = [
  ["", "All"],
  [BAD.join(), "Failures"],
  ["job", "Jobs"],
  ["task", "Preemptions"],
  ["node", "Nodes"],
  ["guard", "Limits"],
];

export function Events({ filter, step }: { filter: Record<string, string>; step: number }): JSX.Element {
  const { data, fault } = useAnswer<{ events: ClusterEvent[] }>(`/v1/events?${new URLSearchParams(filter)}`, step);
  if (fault) return <Fault>{fault}</Fault>;
  if (data?.events.length === 0) return <p class="note">None.</p>;
  return (
    <ul class="events">
      {[...(data?.events ?? [])].reverse().map(({ id, time_ms, kind, text, detail, job }) => (
        <li key={id} class={BAD.includes(kind) ? "bad" : ""}>
          <time>{moment(time_ms)}</time>
          <span>
            {job > 0 && !filter.job_number ? <a href={toJob(job)}>{text}</a> : text}
            {detail && <span class="muted">: {detail}</span>}
          </span>
        </li>
      ))}
    </ul>
  );
}

export function EventsView({ query, step }: { query: URLSearchParams; step: number }): JSX.Element {
  const params = paramsOf(query);
  return (
    <>
      <div class="tools">
        <Tabs view="events" params={params} name="kinds" tabs={KINDS} />
      </div>
      <Events filter={params.kinds ? { kinds: params.kinds } : {}} step={step} />
      <Command>headroom events --follow</Command>
    </>
  );
}
