//! The rows of `top` and their order.

use std::cmp::Ordering;

use headroom_proto::v1::{AgentState, Cluster, TaskInstance};
use serde::Serialize;

use crate::amount::{cpus, measured, memory, millis};
use crate::render::json::{AgentRecord, TaskRecord};
use crate::{render::state, waiting};

/// The headings are short, so that those up to THR fit on 80 characters. `?` and `--help` explain them.
pub(crate) const NODE_HEADINGS: [&str; 12] =
    ["NODE", "CPU", "REQ", "LENT", "USED", "FCST", "MEMORY", "REQ", "USED", "WAIT", "P99", "THR"];
pub(crate) const TASK_HEADINGS: [&str; 16] = [
    "TASK", "NODE", "CPU", "USED", "FCST", "MEMORY", "USED", "FCST", "WAIT", "P99", "THR", "LAT",
    "SYNC", "DISK", "RFLT", "NET",
];

/// A node with the total waiting time of its tasks.
#[derive(Debug, Serialize)]
pub(crate) struct NodeRow {
    #[serde(flatten)]
    pub(crate) node: AgentRecord,
    pub(crate) wait_ms: Option<f64>,
    pub(crate) wait_p99_ms: Option<f64>,
    pub(crate) throttled_ms: Option<f64>,
}

/// The data of one request to the allocator.
#[derive(Debug, Serialize)]
pub(crate) struct Snapshot {
    pub(crate) step: u64,
    pub(crate) nodes: Vec<NodeRow>,
    pub(crate) tasks: Vec<TaskRecord>,
}

/// The sort order of the lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sort {
    Name,
    Cpu,
    Memory,
    Wait,
    Throttled,
}

impl Snapshot {
    pub(crate) fn of(cluster: &Cluster) -> Self {
        let live = || cluster.tasks.iter().filter(|task| !state::is_terminal(task.state));
        let tasks = waiting::with_waiting(cluster);
        let listed = tasks.filter(|task| !state::is_terminal(task.state));
        Snapshot {
            step: cluster.step,
            nodes: cluster.agents.iter().map(|agent| node_row(agent, live())).collect(),
            tasks: listed.map(|task| TaskRecord::from(&task)).collect(),
        }
    }

    /// Rows without a measurement come last in both directions.
    pub(crate) fn sort(&mut self, by: Sort, reverse: bool) {
        self.nodes.sort_by(|a, b| {
            let number = |row: &NodeRow| match by {
                Sort::Name => None,
                Sort::Cpu => row.node.used.cpus,
                Sort::Memory => row.node.used.memory_mib,
                Sort::Wait => row.wait_ms,
                Sort::Throttled => row.throttled_ms,
            };
            order((&a.node.hostname, number(a)), (&b.node.hostname, number(b)), reverse)
        });
        self.tasks.sort_by(|a, b| {
            let number = |row: &TaskRecord| match by {
                Sort::Name => None,
                Sort::Cpu => row.used.cpus,
                Sort::Memory => row.used.memory_mib,
                Sort::Wait => row.wait_ms,
                Sort::Throttled => row.throttled_ms,
            };
            order((&a.task_id, number(a)), (&b.task_id, number(b)), reverse)
        });
    }
}

/// Numbers are sorted from the largest, names alphabetically.
fn order(a: (&str, Option<f64>), b: (&str, Option<f64>), reverse: bool) -> Ordering {
    let turn = |ordering: Ordering| if reverse { ordering.reverse() } else { ordering };
    match (a.1, b.1) {
        (Some(x), Some(y)) => turn(y.total_cmp(&x)).then_with(|| a.0.cmp(b.0)),
        (Some(_), None) => Ordering::Less,
        (None, Some(_)) => Ordering::Greater,
        (None, None) => turn(a.0.cmp(b.0)),
    }
}

fn node_row<'a>(agent: &AgentState, tasks: impl Iterator<Item = &'a TaskInstance>) -> NodeRow {
    let mut row = NodeRow {
        // Unacknowledged ended tasks are left out.
        node: AgentRecord { tasks: 0, ..AgentRecord::from(agent) },
        wait_ms: None,
        wait_p99_ms: None,
        throttled_ms: None,
    };
    for task in tasks.filter(|task| task.agent_id == agent.agent_id) {
        row.node.tasks += u32::from(!task.is_executor);
        row.wait_ms = join(row.wait_ms, task.wait_ms, |a, b| a + b);
        row.wait_p99_ms = join(row.wait_p99_ms, task.wait_p99_ms, f64::max);
        row.throttled_ms = join(row.throttled_ms, task.throttled_ms, |a, b| a + b);
    }
    row
}

fn join(a: Option<f64>, b: Option<f64>, with: fn(f64, f64) -> f64) -> Option<f64> {
    match (a, b) {
        (Some(a), Some(b)) => Some(with(a, b)),
        (a, b) => a.or(b),
    }
}

/// The cells of a node for the columns [`NODE_HEADINGS`].
pub(crate) fn node_cells(row: &NodeRow) -> [String; 12] {
    let node = &row.node;
    [
        node.hostname.clone(),
        cpus(node.total.cpus),
        cpus(node.requested.cpus),
        cpus(node.lent.cpus),
        measured(node.used.cpus, cpus),
        measured(node.forecast.cpus, cpus),
        memory(node.total.memory_mib),
        memory(node.requested.memory_mib + node.lent.memory_mib),
        measured(node.used.memory_mib, memory),
        measured(row.wait_ms, millis),
        measured(row.wait_p99_ms, millis),
        measured(row.throttled_ms, millis),
    ]
}

/// The cells of a task for the columns [`TASK_HEADINGS`]. `~` marks tasks on lent resources.
pub(crate) fn task_cells(task: &TaskRecord) -> [String; 16] {
    let [latency, fsync, disk, refaults, network] =
        task.io.cells().map(|cell| cell.unwrap_or_else(|| "-".to_owned()));
    let lent = if task.revocable { "~" } else { "" };
    [
        format!("{lent}{}", task.task_id),
        if task.hostname.is_empty() { "(waiting)".into() } else { task.hostname.clone() },
        cpus(task.requested.cpus),
        measured(task.used.cpus, cpus),
        measured(task.forecast.cpus, cpus),
        memory(task.requested.memory_mib),
        measured(task.used.memory_mib, memory),
        measured(task.forecast.memory_mib, memory),
        measured(task.wait_ms, millis),
        measured(task.wait_p99_ms, millis),
        measured(task.throttled_ms, millis),
        latency,
        fsync,
        disk,
        refaults,
        network,
    ]
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use headroom_proto::v1::{Resources, TaskState, Usage};

    /// Two nodes with a measured task, a lent one without measurements, and an ended one.
    pub(crate) fn cluster() -> Cluster {
        let agent = |id: &str, used: Option<f64>| AgentState {
            agent_id: id.into(),
            hostname: format!("node-{id}"),
            connected: true,
            total: Some(Resources { cpus: 4.0, memory_mib: 8192.0, ..Default::default() }),
            guaranteed: Some(Resources { cpus: 3.0, memory_mib: 1024.0, ..Default::default() }),
            usage: used.map(|cpus| Usage { cpus: Some(cpus), memory_mib: Some(512.0) }),
            ..Default::default()
        };
        let task = |id: &str, state: TaskState, wait_ms: Option<f64>| TaskInstance {
            task_id: id.into(),
            agent_id: "a".into(),
            hostname: "node-a".into(),
            state: state as i32,
            revocable: wait_ms.is_none(),
            wait_ms,
            ..Default::default()
        };
        Cluster {
            step: 7,
            agents: vec![agent("a", Some(1.5)), agent("b", None)],
            tasks: vec![
                task("lent", TaskState::Running, None),
                task("busy", TaskState::Running, Some(12.0)),
                task("gone", TaskState::Finished, Some(99.0)),
            ],
            ..Default::default()
        }
    }

    #[test]
    fn a_node_waits_as_long_as_its_live_tasks() {
        let snapshot = Snapshot::of(&cluster());
        assert_eq!(snapshot.tasks.len(), 2);
        assert_eq!((snapshot.nodes[0].node.tasks, snapshot.nodes[0].wait_ms), (2, Some(12.0)));
        assert_eq!((snapshot.nodes[1].node.tasks, snapshot.nodes[1].wait_ms), (0, None));
    }

    #[test]
    fn the_unmeasured_come_last_both_ways() {
        let mut snapshot = Snapshot::of(&cluster());
        for reverse in [false, true] {
            snapshot.sort(Sort::Wait, reverse);
            let names: Vec<_> = snapshot.tasks.iter().map(|task| task.task_id.as_str()).collect();
            assert_eq!(names, ["busy", "lent"]);
        }
        snapshot.sort(Sort::Name, true);
        assert_eq!(snapshot.nodes[0].node.hostname, "node-b");
    }

    #[test]
    fn json_has_null_for_the_unmeasured() {
        let json = serde_json::to_value(Snapshot::of(&cluster())).expect("json");
        assert_eq!(json["nodes"][0]["hostname"], "node-a");
        assert!(json["nodes"][1]["used"]["cpus"].is_null());
        assert!(json["nodes"][1]["wait_ms"].is_null());
        let node = serde_json::to_string(&Snapshot::of(&cluster()).nodes[0]).expect("json");
        assert_eq!(node.matches("\"tasks\":").count(), 1, "{node}");
    }
}
