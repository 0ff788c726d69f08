// Nodes: what is reserved beside what is used, and which are unhealthy.

import type { JSX } from "preact";
import { count, cpus, memory } from "./format";
import { Pages, Rows, Search, Sorter, Tabs, useList, paramsOf } from "./list";
import { Amount, Command, Name } from "./parts";
import { toNode } from "./route";
import type { Metric, NodeRow } from "./types";

const VIEW = "nodes";
const PAGE_ROWS = 50;

function Amounts(props: { all: [number, number]; used: Metric; as: (value: number) => string }): JSX.Element {
  const [total, reserved] = props.all;
  return (
    <>
      <td class="wide">{props.as(total)}</td>
      <td>{props.as(reserved)}</td>
      <td class="strong">
        <Amount value={props.used} as={props.as} />
      </td>
      <td class="gauges">
        <Load total={total} reserved={reserved} used={props.used} />
      </td>
    </>
  );
}

/** Reserved and used, as parts of the node. */
function Load({ total, reserved, used }: { total: number; reserved: number; used: Metric }): JSX.Element {
  const part = (value: number) => ({ width: `${Math.min(100, (100 * value) / (total || 1))}%` });
  return (
    <span class="gauge framed" aria-hidden="true">
      <span class="asked" style={part(reserved)} />
      <span class="used" style={part(typeof used === "number" ? used : 0)} />
    </span>
  );
}

function Line({ node }: { node: NodeRow }): JSX.Element {
  return (
    <tr>
      <th scope="row">
        <a href={toNode(node.id)} class="row">
          <Name>{node.host}</Name>
        </a>
        {node.why_unwell && <span class="why bad">{node.why_unwell}</span>}
      </th>
      <Amounts all={node.cpus} used={node.used_cpus} as={cpus} />
      <Amounts all={node.memory_mib} used={node.used_memory_mib} as={memory} />
      <td class={node.lent_cpus > 0 ? "green" : ""} title={node.why_not_lending ?? ""}>
        {cpus(node.lent_cpus)}
      </td>
      <td>{count(node.tasks)}</td>
    </tr>
  );
}

export function NodesView({ query, step }: { query: URLSearchParams; step: number }): JSX.Element {
  const params = paramsOf(query);
  const answer = useList<NodeRow>("/page/nodes", params, step);
  const sorter = { view: VIEW, params, first: "name" };
  const none = params.search ? `No node here matches “${params.search}”.` : params.unwell ? "All nodes are healthy." : "There is no node yet.";
  const tabs: [string, string][] = [
    ["", "All"],
    ["true", "Unhealthy"],
  ];
  return (
    <>
      <div class="tools">
        <Tabs view={VIEW} params={params} name="unwell" tabs={tabs} />
        <Search view={VIEW} params={params} hint="Name of a node" />
        {answer.data && <Pages view={VIEW} params={params} list={answer.data} rows={PAGE_ROWS} />}
      </div>
      <Rows answer={answer} none={none}>
        {(list) => (
          <div class="scroll">
            <table class="list">
              <thead>
                <tr>
                  <Sorter {...sorter} by="name" class="text">
                    Node
                  </Sorter>
                  <th scope="col" class="wide">
                    CPUs
                  </th>
                  <Sorter {...sorter} by="cpus">
                    reserved
                  </Sorter>
                  <Sorter {...sorter} by="used_cpus">
                    <abbr title="by everything that runs there, lent work included">used</abbr>
                  </Sorter>
                  <td class="gauges" />
                  <th scope="col" class="wide">
                    Memory
                  </th>
                  <Sorter {...sorter} by="memory">
                    reserved
                  </Sorter>
                  <Sorter {...sorter} by="used_memory">
                    <abbr title="by everything that runs there, lent work included">used</abbr>
                  </Sorter>
                  <td class="gauges" />
                  <Sorter {...sorter} by="lent">
                    CPUs lent
                  </Sorter>
                  <Sorter {...sorter} by="tasks">
                    Tasks
                  </Sorter>
                </tr>
              </thead>
              <tbody>
                {list.rows.map((node) => (
                  <Line key={node.id} node={node} />
                ))}
              </tbody>
            </table>
          </div>
        )}
      </Rows>
      <Command>headroom nodes</Command>
    </>
  );
}
