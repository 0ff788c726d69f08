// Services, containers and logins that others started: what lent work must not disturb.

import type { JSX } from "preact";
import { bandwidth, cpus, memory, wait } from "./format";
import { diskLatency, perSecond, traffic } from "./io";
import { Amount, Name } from "./parts";
import type { Metric, Io, Program } from "./types";

const percent = (part: number): string => `${(100 * part).toFixed(1)} %`;
const often = (count: number): string => `${count.toFixed(1)}/s`;

const IO_COLUMNS: [string, string, (io: Io) => Metric, (value: number) => string][] = [
  ["Disk latency", "mean of reads and synchronous writes, on its slowest disk", diskLatency, wait],
  ["fsync", "mean time of a call", (io) => io.fsync_ms, wait],
  ["Refaults", "pages read again after their eviction from the page cache", (io) => io.refaults_per_s, perSecond],
  ["Network", "received and sent", traffic, bandwidth],
];

export function Programs({ programs }: { programs: Program[] }): JSX.Element {
  return (
    <div class="scroll">
      <table class="list">
        <thead>
          <tr>
            <th scope="col" class="text">
              Program
            </th>
            <th scope="col" class="text wide">
              Kind
            </th>
            <th scope="col">CPUs used</th>
            <th scope="col">Memory used</th>
            <th scope="col">
              <abbr title="of the time in which it wanted a CPU">Waited</abbr>
            </th>
            <th scope="col" class="wide">
              <abbr title="how often lent work ran although the service was runnable">Lent first</abbr>
            </th>
            {IO_COLUMNS.map(([label, title]) => (
              <th scope="col" class="wide" key={label}>
                <abbr title={title}>{label}</abbr>
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {programs.map((program) => (
            <tr key={program.kind + program.name}>
              <th scope="row">
                <Name>{program.name}</Name>
              </th>
              <td class="text wide">{program.kind}</td>
              <td>
                <Amount value={program.used_cpus} as={cpus} />
              </td>
              <td>
                <Amount value={program.used_memory_mib} as={memory} />
              </td>
              <td>
                <Amount value={program.waited} as={percent} />
              </td>
              <td class="wide">
                <Amount value={program.lent_first} as={often} />
              </td>
              {IO_COLUMNS.map(([label, , read, as]) => (
                <td class="wide" key={label}>
                  <Amount value={read(program.io)} as={as} />
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
