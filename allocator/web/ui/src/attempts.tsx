// The latest attempts of a task, the newest first.

import type { JSX } from "preact";
import { memory, moment, span } from "./format";
import { type Attempt, hasFailed, outcome } from "./job_api";
import { Name, Table } from "./parts";
import { toAttempt, toNode } from "./route";

function Line({ attempt, isShown }: { attempt: Attempt; isShown: boolean }): JSX.Element {
  const { started_ms: started, finished_ms: finished, cpu_seconds: cpu, peak_memory_mib: peak } = attempt;
  return (
    <tr aria-current={isShown ? "true" : undefined}>
      <th scope="row">
        <a href={toAttempt(attempt)} class="row">
          {moment(started ?? finished ?? Date.now())}
        </a>
      </th>
      <td class={hasFailed(attempt) ? "left bad" : "left"} title={attempt.message}>
        {outcome(attempt)}
      </td>
      <td class="text">
        <a href={toNode(attempt.agent_id)}>
          <Name>{attempt.hostname}</Name>
        </a>
      </td>
      <td>{started !== undefined && span(Math.max(0, (finished ?? Date.now()) - started))}</td>
      <td class="wide">{cpu !== undefined && `${cpu.toFixed(1)} s`}</td>
      <td class="wide">{peak !== undefined && memory(peak)}</td>
    </tr>
  );
}

export function Attempts({ title, attempts, shown }: { title: string; attempts: Attempt[]; shown?: string }): JSX.Element | null {
  if (attempts.length === 0) return null;
  return (
    <>
      <h2>{title}</h2>
      <Table columns={{ Started: "left", Result: "left", Node: "text", Duration: "", "CPU time": "wide", "Peak memory": "wide" }}>
        {[...attempts].reverse().map((attempt) => (
          <Line key={attempt.start_id + attempt.finished_ms} attempt={attempt} isShown={attempts.length > 1 && attempt.start_id === shown} />
        ))}
      </Table>
    </>
  );
}
