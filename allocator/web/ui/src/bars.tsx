// One bar for each resource. Pale is promised, solid is used; blue belongs to owners, green is lent.

import type { JSX } from "preact";
import { KINDS, cpus, memory, plural } from "./format";
import { Amount, Name } from "./parts";
import { toNode } from "./route";
import type { Bar, Column, Metric, Strip } from "./types";

const known = (metric: Metric): number => (typeof metric === "number" ? metric : 0);

/** What owners and the system use. */
const usedByOwners = (bar: Bar): Metric =>
  typeof bar.used === "number" ? Math.max(0, bar.used - known(bar.used_by_lent)) : bar.used;

function Picture({ bar }: { bar: Bar }): JSX.Element {
  const part = (value: number) => `${Math.min(100, Math.max(0, (100 * value) / bar.capacity))}%`;
  const lent = known(bar.lent);
  // Lent work stands behind what owners are expected to need.
  const begin = Math.min(known(bar.forecast), Math.max(0, bar.capacity - lent));
  return (
    <span class="bar" aria-hidden="true">
      <span class="lane">
        <span class="reserved" style={{ width: part(bar.reserved) }} />
        <span class="used" style={{ width: part(known(usedByOwners(bar))) }} />
      </span>
      {typeof bar.lent === "number" && (
        <span class="lane">
          <span class="lent" style={{ left: part(begin), width: part(lent) }} />
          <span class="lent-used" style={{ left: part(begin), width: part(Math.min(lent, known(bar.used_by_lent))) }} />
        </span>
      )}
      {typeof bar.forecast === "number" && <span class="forecast" style={{ left: part(bar.forecast) }} />}
    </span>
  );
}

function Row({ bar, nodes }: { bar: Bar; nodes: number }): JSX.Element {
  const { label, format } = KINDS[bar.kind];
  const isPartly = typeof bar.used === "number" && bar.kind !== "gpus" && bar.measured_nodes < nodes;
  return (
    <tr>
      <th scope="row">{label}</th>
      <td class="picture">
        <Picture bar={bar} />
      </td>
      <td data-label="Capacity">{format(bar.capacity)}</td>
      <td data-label="Reserved">{format(bar.reserved)}</td>
      <td data-label="Used" class="strong">
        <Amount value={usedByOwners(bar)} as={format} />
        {isPartly && <small title={`${bar.measured_nodes} of ${nodes} nodes measure it`}> *</small>}
      </td>
      <td data-label="Forecast">
        <Amount value={bar.forecast} as={format} />
      </td>
      <td data-label="Lent">
        <Amount value={bar.lent} as={format} />
      </td>
      <td data-label="Lent, used" class="strong">
        {typeof bar.lent === "number" && <Amount value={bar.used_by_lent} as={format} />}
      </td>
    </tr>
  );
}

/** One column a node, in the colours of the bars. */
function Node({ column: [id, host, reserved, used, lent] }: { column: Column }): JSX.Element {
  const percent = (value: number) => `${Math.min(100, value * 100).toFixed(1)}%`;
  const [owners, all] = [percent(used ?? 0), percent((used ?? 0) + lent)];
  const top = percent(Math.max(reserved, (used ?? 0) + lent));
  const parts = [
    `var(--used) ${owners}`,
    `var(--lent-used) ${owners} ${all}`,
    `var(--reserved) ${all} ${top}`,
    `var(--capacity) ${top}`,
  ];
  const title = `${host}: ${percent(reserved)} reserved, ${used === null ? "use not measured" : `${all} used`}`;
  return (
    <a href={toNode(id)} tabIndex={-1} title={title} style={{ background: `linear-gradient(to top, ${parts.join(", ")})` }}>
      <span class="unseen">{title}</span>
    </a>
  );
}

function Nodes({ strip, count }: { strip: Strip; count: number }): JSX.Element {
  const { columns, roomiest } = strip;
  return (
    <tr class="nodes">
      <th scope="row">Nodes</th>
      <td class="picture">
        <span class="strip">
          {columns.map((column) => (
            <Node key={column[0]} column={column} />
          ))}
        </span>
      </td>
      <td colSpan={6} class="note">
        {columns.length < count ? `${columns.length} of ${plural(count, "node")}` : plural(count, "node")} by reserved CPUs.
        {roomiest && roomiest.cpus > 0 && (
          <>
            {" "}
            The largest free place has <b>{cpus(roomiest.cpus)} CPUs</b> and {memory(roomiest.memory_mib)}, on{" "}
            <a href={toNode(roomiest.id)}>
              <Name>{roomiest.host}</Name>
            </a>
            .
          </>
        )}
      </td>
    </tr>
  );
}

export function Bars({ bars, nodes, strip }: { bars: Bar[]; nodes: number; strip?: Strip }): JSX.Element {
  return (
    <table class="bars">
      <thead>
        <tr class="groups">
          <td />
          <td />
          <td />
          <th scope="colgroup" colSpan={3}>
            Owners and system
          </th>
          <th scope="colgroup" colSpan={2}>
            Lent work
          </th>
        </tr>
        <tr>
          <td />
          <td />
          <th scope="col" title="What all nodes that answer have">
            <i class="key capacity" />
            Capacity
          </th>
          <th scope="col" title="Reserved by owners">
            <i class="key reserved" />
            Reserved
          </th>
          <th scope="col" title="By owners and by other processes of the nodes">
            <i class="key used" />
            Used
          </th>
          <th scope="col" title="The peak that owners and other processes are expected to reach">
            <i class="key forecast" />
            Forecast
          </th>
          <th scope="col" title="Idle resources that other work has until owners need them">
            <i class="key lent" />
            Lent
          </th>
          <th scope="col" title="By lent work">
            <i class="key lent-used" />
            Used
          </th>
        </tr>
      </thead>
      <tbody>
        {bars.map((bar) => (
          <Row key={bar.kind} bar={bar} nodes={nodes} />
        ))}
        {strip && nodes > 1 && <Nodes strip={strip} count={nodes} />}
      </tbody>
    </table>
  );
}
