// The first view: the cluster in one look.

import type { JSX } from "preact";
import { useRef } from "preact/hooks";
import { useAnswer } from "./answer";
import { Bars } from "./bars";
import { Chart, type Curve } from "./chart";
import { Failures } from "./failures";
import { cpus, memory, number, plural, wait } from "./format";
import { LendingSwitch } from "./lending_switch";
import { OwnJobs } from "./own_jobs";
import { Command, Name, Panel } from "./parts";
import { Pending } from "./queue";
import { link, toNode, toTask } from "./route";
import type { Cluster, Reader, Series } from "./types";

function Summary({ cluster }: { cluster: Cluster }): JSX.Element {
  const bar = cluster.bars.find((bar) => bar.kind === "cpus");
  if (!bar) return <h1>No node answers.</h1>;
  const { used } = bar;
  const lent = typeof bar.lent === "number" ? bar.lent : 0;
  const worth = cluster.lending.nodes ?? 0;
  const round = (value: number) => number(Math.round(value * 10) / 10);
  return (
    <h1>
      <b>{round(bar.held)}</b> of {round(bar.capacity)} CPUs are reserved
      {typeof used === "number" && (
        <>
          , <b>{round(used)}</b> are used
        </>
      )}
      .{" "}
      {lent > 0 ? (
        <>
          <b class="green">{round(lent)}</b> {lent.toFixed(1) === "1.0" ? "is" : "are"} lent, worth{" "}
          <b class="green">
            {round(worth)} {worth.toFixed(1) === "1.0" ? "machine" : "machines"}
          </b>
          .
        </>
      ) : (
        <span class="muted">Nothing is lent{cluster.lending.why_not && `: ${cluster.lending.why_not}`}.</span>
      )}
    </h1>
  );
}

/** The step of the last minute in which owners waited longest. */
function useWorst(cluster: Cluster): Cluster["owners"] {
  const minute = useRef<{ at: number; owners: Cluster["owners"] }[]>([]);
  const now = Date.now();
  const kept = minute.current.filter((sample) => sample.at > now - 60_000);
  if (kept.at(-1)?.owners !== cluster.owners) kept.push({ at: now, owners: cluster.owners });
  minute.current = kept;
  const length = ({ wait_ms: wait }: Cluster["owners"]) => (typeof wait === "number" ? wait : -1);
  return kept.map((sample) => sample.owners).reduce((worst, next) => (length(next) > length(worst) ? next : worst));
}

function Owners({ cluster }: { cluster: Cluster }): JSX.Element {
  const owners = useWorst(cluster);
  const { lending } = cluster;
  if (typeof owners.wait_ms === "string") {
    return <Panel title="Did owners wait?" verdict={`Nobody knows: ${owners.wait_ms}.`} />;
  }
  const verdict =
    owners.waited > 0
      ? `${plural(owners.waited, "owner")} of ${owners.measured} waited ${wait(owners.noticed_ms)} or longer for a CPU.`
      : wait(owners.wait_ms) === wait(0)
        ? "No. None waited for a CPU."
        : `No. None waited longer than ${wait(owners.wait_ms)} for a CPU.`;
  return (
    <Panel title="Did owners wait?" verdict={verdict} tone={owners.waited > 0 ? "warn" : "good"}>
      <ul class="rows">
        {owners.longest.map((owner) => (
          <li key={owner.agent_id + owner.framework + owner.id}>
            <a href={owner.framework === "" ? toNode(owner.agent_id) : toTask(owner)}>
              <Name>{owner.id}</Name>
            </a>
            <span class="muted where">{owner.host}</span>
            <span class="value">{wait(owner.wait_ms)}</span>
          </li>
        ))}
      </ul>
      <p class="note">
        In the last minute; 99 of 100 waits were shorter. Nodes took lent resources back{" "}
        {plural(lending.reclaims, "time")}.
      </p>
    </Panel>
  );
}

function Unhealthy({ cluster: { nodes, unwell: unhealthy } }: { cluster: Cluster }): JSX.Element {
  const isHealthy = unhealthy.nodes === 0;
  const all = nodes === 1 ? "The only node is healthy." : `All ${nodes} nodes are healthy.`;
  const verdict = isHealthy ? all : <a href={link(["nodes"], { unwell: "true" })}>{`${unhealthy.nodes} of ${plural(nodes, "node")}.`}</a>;
  return (
    <Panel title="Which nodes are unhealthy?" verdict={nodes === 0 ? "There is none yet." : verdict} tone={isHealthy ? "good" : "bad"}>
      <ul class="rows">
        {unhealthy.reasons.map((reason) => (
          <li key={reason.why} class={reason.is_minor ? "minor" : ""}>
            {reason.named.map((node) => (
              <a key={node.id} href={toNode(node.id)}>
                <Name>{node.host}</Name>
              </a>
            ))}
            {reason.nodes > reason.named.length && (
              <span class="muted">and {reason.nodes - reason.named.length} more</span>
            )}
            <span class="why">{reason.why}</span>
          </li>
        ))}
      </ul>
      {unhealthy.others > 0 && <p class="note">{plural(unhealthy.others, "node")} with other reasons.</p>}
    </Panel>
  );
}

const curves = (unit: string): Curve[] => [
  { name: `reserved_${unit}`, label: "Reserved", color: "--reserved", isArea: true },
  { name: `used_${unit}`, label: "Used in all", color: "--used" },
  { name: `lent_${unit}`, label: "Lent", color: "--lent-used" },
];
const [CPUS, MEMORY] = [curves("cpus"), curves("memory_mib")];
/** A point of the day stands for two minutes. */
const DAY_PAUSE_MS = 30_000;

function LastDay({ step }: { step: number }): JSX.Element {
  const { data } = useAnswer<Series>("/page/day", step, DAY_PAUSE_MS);
  return (
    <div class="charts two">
      {data && <Chart title="CPUs, the last 24 hours" series={data} curves={CPUS} as={cpus} />}
      {data && <Chart title="Memory" series={data} curves={MEMORY} as={memory} />}
    </div>
  );
}

function Lendable({ cluster }: { cluster: Cluster }): JSX.Element {
  const of = (kind: string) => cluster.bars.find((bar) => bar.kind === kind)?.lendable ?? 0;
  return <Panel title="What can you borrow now?" verdict={`${cpus(of("cpus"))} CPUs and ${memory(of("memory_mib"))} of memory.`} />;
}

export function ClusterView({ cluster, reader }: { cluster: Cluster; reader: Reader | null }): JSX.Element {
  // Operators look for problems first, and others for their own work.
  const borrower = reader && !reader.may_switch && reader.user;
  const problems = (
    <div class={borrower ? "panels" : "panels first"}>
      <Failures step={cluster.step} />
      <Unhealthy cluster={cluster} />
    </div>
  );
  return (
    <>
      {borrower ? (
        <div class="panels two first">
          <OwnJobs user={borrower} step={cluster.step} />
          <Lendable cluster={cluster} />
        </div>
      ) : (
        problems
      )}
      <div class="top">
        <Summary cluster={cluster} />
        <LendingSwitch cluster={cluster} reader={reader} />
      </div>
      <Bars bars={cluster.bars} nodes={cluster.nodes} strip={cluster.strip} />
      <LastDay step={cluster.step} />
      <div class="panels two">
        <Owners cluster={cluster} />
        <Pending step={cluster.step} />
      </div>
      {borrower && problems}
      <Command>headroom status</Command>
    </>
  );
}
