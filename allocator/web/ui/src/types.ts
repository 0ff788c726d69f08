// What the allocator answers (allocator/web/src).

/** A number, or the reason why there is none. */
export type Metric = number | string;

export interface Bar {
  kind: "cpus" | "memory_mib" | "disk_mib" | "gpus";
  capacity: number;
  reserved: number;
  held: number;
  used: Metric;
  used_by_lent: Metric;
  forecast: Metric;
  lent: Metric;
  lendable: number;
  measured_nodes: number;
}

export interface Reader {
  build: string;
  who: string;
  /** Whose jobs are the reader's own. Empty: nobody's. */
  user: string;
  may_switch: boolean;
  may_drain: boolean;
  may_sign_out: boolean;
  warning: string | null;
}

export interface Wait {
  id: string;
  /** Empty for a service of the node. */
  framework: string;
  agent_id: string;
  host: string;
  wait_ms: number;
}

export interface Reason {
  why: string;
  is_minor: boolean;
  nodes: number;
  named: { id: string; host: string }[];
}

/** A node: its id and name, and parts of its CPUs: reserved, used by owners and system, used by lent work. */
export type Column = [string, string, number, number | null, number];

export interface Strip {
  columns: Column[];
  roomiest: { id: string; host: string; cpus: number; memory_mib: number } | null;
}

export interface Cluster {
  build: string;
  step: number;
  pace_ms: number;
  nodes: number;
  bars: Bar[];
  strip: Strip;
  lending: {
    mode: "on" | "shadow" | "off";
    nodes: number | null;
    tasks: number;
    reclaims: number;
    why_not: string | null;
  };
  owners: { wait_ms: Metric; waited: number; noticed_ms: number; measured: number; longest: Wait[] };
  unwell: { nodes: number; reasons: Reason[]; others: number };
  running: number;
  troubles: string[];
}

export interface TaskRow {
  id: string;
  name: string | null;
  framework: string;
  framework_name: string;
  role: string;
  node: string | null;
  host: string;
  state: string;
  is_lent: boolean;
  is_executor: boolean;
  age_ms: number;
  asked: [number, number, number, number];
  used_cpus: Metric;
  used_memory_mib: Metric;
  forecast_cpus: Metric;
  forecast_memory_mib: Metric;
  wait_ms: Metric;
  throttled_ms: Metric;
}

export interface TaskDetails {
  row: TaskRow;
  command: string;
  user: string;
  ports: [number, number][];
  updates: { state: string; reason: string; message: string; timestamp_ms: number }[];
  why: { summary: string; nodes: [string, string][]; hints: string[] } | null;
  outcome: { reason: string; message: string; exit_code: number | null; signal: number | null } | null;
  beside: TaskRow[];
  io: Io;
}

export interface Io {
  /** The slowest first. */
  disks: { device: string; latency_ms: Metric; latency_p99_ms: Metric; requests_per_s: number; bytes_per_s: number }[];
  fsync_ms: Metric;
  refaults_per_s: Metric;
  received_bytes_per_s: Metric;
  sent_bytes_per_s: Metric;
}

export interface GuardLimit {
  resource: string;
  device: string;
  /** Empty: it is a precaution. */
  owner: string;
  age_ms: number;
  bytes_per_s: number | null;
  iops: number | null;
  cpus: number | null;
  memory_mib: number | null;
  frozen_share: number | null;
}

export interface Guard {
  protection: string;
  limits: GuardLimit[];
  /** The resource, the owner, and how often a limit began. */
  counts: [string, string, number][];
}

export interface NodeRow {
  id: string;
  host: string;
  why_unwell: string | null;
  cpus: [number, number];
  used_cpus: Metric;
  memory_mib: [number, number];
  used_memory_mib: Metric;
  lent_cpus: number;
  why_not_lending: string | null;
  tasks: number;
}

export interface Series {
  until_ms: number;
  point_ms: number;
  curves: Record<string, (number | null)[]>;
}

export interface NodeDetails {
  row: NodeRow;
  bars: Bar[];
  lacks: string | null;
  version: string;
  reclaims: number;
  lending: "on" | "shadow" | "off";
  lends_only: boolean;
  owners: Program[] | null;
  guard: Guard | null;
  hour: Series;
  is_active: boolean;
}

/** A program that others started. */
export interface Program {
  name: string;
  kind: string;
  used_cpus: Metric;
  used_memory_mib: Metric;
  waited: Metric;
  lent_first: Metric;
  io: Io;
}

export interface List<Row> {
  total: number;
  from: number;
  rows: Row[];
}
