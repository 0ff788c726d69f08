// The limits that a node's guard has put on lent work.

import type { ComponentChildren, JSX } from "preact";
import { bandwidth, count, cpus, memory, plural, span } from "./format";
import type { Guard, GuardLimit } from "./types";

const RESOURCES: Record<string, string> = { cpu: "CPU", disk: "Disk", page_cache: "Page cache", network: "Network" };
export const resourceName = (resource: string): string => RESOURCES[resource] ?? "Other";

function amounts(limit: GuardLimit): string {
  const parts: [number | null, (value: number) => string][] = [
    [limit.bytes_per_s, bandwidth],
    [limit.iops, (iops) => `${count(iops)} IOPS`],
    [limit.cpus, (value) => `${cpus(value)} CPU`],
    [limit.memory_mib, memory],
    [limit.frozen_share, (share) => `frozen ${count(100 * share)} % of the time`],
  ];
  return parts.flatMap(([value, as]) => (value === null ? [] : [as(value)])).join(", ");
}

export const cause = (owner: string): string => (owner ? `to protect ${owner}` : "as a precaution");

/** Its children come before the resource. */
export function LimitRow({ limit, children }: { limit: GuardLimit; children?: ComponentChildren }): JSX.Element {
  return (
    <li>
      {children}
      {resourceName(limit.resource)} {limit.device}
      <span class="value">{amounts(limit)}</span>
      <span class="why">
        For {span(limit.age_ms)}, {cause(limit.owner)}
      </span>
    </li>
  );
}

export function GuardPanel({ guard }: { guard: Guard }): JSX.Element {
  const history = guard.counts.map(([resource, owner, times]) => `${resourceName(resource)} ${plural(times, "time")} ${cause(owner)}`);
  return (
    <section class="panel">
      <h2>Limits on lent work</h2>
      <ul class="rows">
        {guard.limits.map((limit) => (
          <LimitRow key={limit.resource + limit.device} limit={limit} />
        ))}
      </ul>
      <p class="note">
        {guard.limits.length === 0 && "None now. "}Protection is {guard.protection}.{history.length > 0 && ` Limited so far: ${history.join("; ")}.`}
      </p>
    </section>
  );
}
