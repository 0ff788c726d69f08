// Metrics as people read them.

const DIGITS = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });

export const count = (value: number): string => WHOLE.format(value);

/** Three digits, but all of a large number. */
export const number = (value: number): string => (value >= 100 ? WHOLE : DIGITS).format(value);

/** Two digits of a small one. */
const rough = new Intl.NumberFormat("en", { maximumSignificantDigits: 2 });

export const cpus = (value: number): string => (value > 0 && value < 0.005 ? "<0.01" : number(Math.round(value * 100) / 100));

export function memory(mib: number): string {
  if (mib === 0) return "0";
  const units = ["KiB", "MiB", "GiB", "TiB", "PiB"];
  let value = mib * 1024;
  let unit = 0;
  while (value >= 1000 && unit < units.length - 1) {
    value /= 1024;
    unit += 1;
  }
  return `${number(value)} ${units[unit]}`;
}

export const size = (bytes: number): string => (bytes < 1000 ? `${count(bytes)} B` : memory(bytes / 2 ** 20));

export const bandwidth = (bytes: number): string => `${size(bytes)}/s`;

/** Milliseconds, as a wait of a thread. */
export const wait = (ms: number): string => (ms >= 1000 ? `${rough.format(ms / 1000)} s` : `${ms < 100 ? rough.format(ms) : WHOLE.format(ms)} ms`);

/** How long something has lasted: its two largest units. */
export function span(ms: number): string {
  const seconds = Math.floor(ms / 1000);
  const parts: [number, string][] = [
    [Math.floor(seconds / 86400), "d"],
    [Math.floor(seconds / 3600) % 24, "h"],
    [Math.floor(seconds / 60) % 60, "m"],
    [seconds % 60, "s"],
  ];
  const first = parts.findIndex(([value]) => value > 0);
  if (first < 0) return "0s";
  const shown = parts.slice(first, first + 2).filter(([value]) => value > 0);
  return shown.map(([value, unit]) => `${value}${unit}`).join(" ");
}

export const ago = (at: number | undefined): string => (at === undefined ? "" : `${span(Math.max(0, Date.now() - at))} ago`);

const MOMENT = new Intl.DateTimeFormat("en-GB", { month: "short", day: "numeric", hour: "2-digit", minute: "2-digit", second: "2-digit" });

/** In the reader's time zone. */
export const moment = (at: number): string => MOMENT.format(at);

export const plural = (value: number, one: string, many = `${one}s`): string =>
  `${count(value)} ${value === 1 ? one : many}`;

export const KINDS = {
  cpus: { label: "CPUs", format: cpus },
  memory_mib: { label: "Memory", format: memory },
  disk_mib: { label: "Disk", format: memory },
  gpus: { label: "GPUs", format: cpus },
} as const;

/** A name as a shell takes it. */
export function quoted(name: string): string {
  const plain = /^[\w@%+=:,./-]+$/.test(name) ? name : `'${name.replaceAll("'", "'\\''")}'`;
  return name.startsWith("-") ? `-- ${plain}` : plain;
}
