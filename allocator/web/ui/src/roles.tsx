// Roles and frameworks: their shares, quotas and use.

import type { JSX } from "preact";
import { count, cpus, memory, number } from "./format";
import { Pages, Rows, Search, Tabs, paramsOf, useList } from "./list";
import { Command, Name, Table, Tag } from "./parts";
import { link } from "./route";

const VIEW = "roles";
const PAGE_ROWS = 50;
const SHOWN: [string, string][] = [
  ["", "Roles"],
  ["frameworks", "Frameworks"],
  ["jobs", "With those of jobs"],
];

type Quota = { cpus?: number; memory_mib?: number; disk_mib?: number; gpus?: number };
/** CPUs and MiB of memory. */
type Pair = [number | null, number | null];

/** A role has `weight`, a framework `framework_id`. */
interface Row {
  name: string;
  dominant_share: number;
  guaranteed: Pair;
  lent: Pair;
  used: Pair;
  weight?: number;
  frameworks?: number;
  guarantee?: Quota;
  limit?: Quota;
  framework_id?: string;
  role?: string;
  connected?: boolean;
  tasks?: number;
  wanted?: number;
}

const pair = ([cores, mib]: Pair): string => (cores || mib ? `${cpus(cores ?? 0)}\u00a0CPU, ${memory(mib ?? 0).replace(" ", "\u00a0")}` : "–");

/** In a limit, 0 is an amount. */
function quota(all: Quota | undefined, isLimit: boolean): string {
  const parts: [number | undefined, (value: number) => string][] = [
    [all?.cpus, (value) => `${cpus(value)} CPU`],
    [all?.memory_mib, memory],
    [all?.disk_mib, (value) => `${memory(value)} disk`],
    [all?.gpus, (value) => `${cpus(value)} GPU`],
  ];
  return parts.flatMap(([value, as]) => (value || (isLimit && value === 0) ? [as(value)] : [])).join(", ") || "–";
}

function Line({ row }: { row: Row }): JSX.Element {
  const isRole = row.weight !== undefined;
  return (
    <tr>
      <th scope="row">
        <a href={isRole ? link([VIEW], { show: "jobs", search: row.name }) : link(["tasks"], { search: row.name })} class="row">
          <Name>{row.name}</Name>
        </a>
        {row.connected === false && <Tag>disconnected</Tag>}
      </th>
      <td class="wide">{isRole ? number(row.weight ?? 1) : <Name>{row.role ?? ""}</Name>}</td>
      <td class="wide">{isRole ? count(row.frameworks ?? 0) : count(row.tasks ?? 0)}</td>
      {isRole ? (
        <>
          <td class="wide">{quota(row.guarantee, false)}</td>
          <td class="wraps">{quota(row.limit, true)}</td>
        </>
      ) : (
        <td>{count(row.wanted ?? 0)}</td>
      )}
      <td class="strong">{(100 * row.dominant_share).toFixed(1)} %</td>
      <td class="wraps">{pair(row.guaranteed)}</td>
      <td class="wide green">{pair(row.lent)}</td>
      <td class="wraps">{pair(row.used)}</td>
    </tr>
  );
}

const USE = { Share: "", Guaranteed: "", Lent: "wide", Used: "" };
const ROLES = { Role: "left", Weight: "wide", Frameworks: "wide", "Quota guarantee": "wide", "Quota limit": "", ...USE };
const FRAMEWORKS = { Framework: "left", Role: "wide", Tasks: "wide", Pending: "", ...USE };

export function RolesView({ query, step }: { query: URLSearchParams; step: number }): JSX.Element {
  const params = paramsOf(query);
  const answer = useList<Row>("/page/roles", params, step);
  return (
    <>
      <div class="tools">
        <Tabs view={VIEW} params={params} name="show" tabs={SHOWN} />
        <Search view={VIEW} params={params} hint="Name of a role or framework" />
        {answer.data && <Pages view={VIEW} params={params} list={answer.data} rows={PAGE_ROWS} />}
      </div>
      <Rows answer={answer} none="There is none.">
        {({ rows }) => (
          <Table columns={rows[0]?.weight === undefined ? FRAMEWORKS : ROLES}>
            {rows.map((row) => (
              <Line key={row.framework_id ?? row.name} row={row} />
            ))}
          </Table>
        )}
      </Rows>
      <p class="note">The share is the largest part of any of the cluster's resources that it holds. Lent resources count towards no quota.</p>
      <Command>{params.show ? "headroom frameworks" : "headroom roles"}</Command>
    </>
  );
}
