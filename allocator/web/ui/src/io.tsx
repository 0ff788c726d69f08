// Disk, page cache and network of a task or an owner.

import type { JSX } from "preact";
import { bandwidth, number, wait } from "./format";
import { Amount, Name } from "./parts";
import type { Metric, Io } from "./types";

const NONE = "none, or not measured";

export const perSecond = (value: number): string => `${number(value)}/s`;

/** The mean latency on its slowest disk. */
export const diskLatency = (io: Io): Metric => io.disks[0]?.latency_ms ?? NONE;

/** Bytes received and sent. */
export function traffic(io: Io): Metric {
  const known = [io.received_bytes_per_s, io.sent_bytes_per_s].filter((rate) => typeof rate === "number");
  return known.length > 0 ? known.reduce((sum, rate) => sum + rate) : NONE;
}

export function IoPanel({ io }: { io: Io }): JSX.Element {
  const lines: [string, Metric, (value: number) => string][] = [
    ["Mean time of an fsync", io.fsync_ms, wait],
    ["Page cache refaults", io.refaults_per_s, perSecond],
    ["Received", io.received_bytes_per_s, bandwidth],
    ["Sent", io.sent_bytes_per_s, bandwidth],
  ];
  return (
    <section class="panel">
      <h2>Disk, page cache and network</h2>
      <ul class="rows">
        {io.disks.map((disk) => (
          <li key={disk.device}>
            <Name>{disk.device}</Name>
            <span class="value">
              {bandwidth(disk.bytes_per_s)} in {number(disk.requests_per_s)} requests/s; latency <Amount value={disk.latency_ms} as={wait} />, p99{" "}
              <Amount value={disk.latency_p99_ms} as={wait} />
            </span>
          </li>
        ))}
        {lines.map(([label, value, as]) => (
          <li key={label}>
            {label}
            <span class="value">
              <Amount value={value} as={as} />
            </span>
          </li>
        ))}
      </ul>
      <p class="note">Averages over five steps.</p>
    </section>
  );
}
