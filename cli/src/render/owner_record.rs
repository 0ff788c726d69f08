//! Programs that others started, as `--json` prints them.

use headroom_proto::v1::{AgentState, Owner};
use serde::Serialize;

use crate::render::io_record::IoRecord;

/// A program, or several small ones. Null: not measured.
#[derive(Debug, Serialize)]
pub(crate) struct OwnerRecord {
    pub(crate) name: String,
    /// `service`, `login`, `container`, `pod`, `machine`, `other` or `several`.
    pub(crate) kind: &'static str,
    pub(crate) used_cpus: Option<f64>,
    pub(crate) used_memory_mib: Option<f64>,
    /// For each second, summed over its threads.
    pub(crate) wait_ms: Option<f64>,
    pub(crate) wait_p99_ms: Option<f64>,
    /// For each second.
    pub(crate) displaced_by_lent: Option<f64>,
    pub(crate) io: IoRecord,
}

impl From<&Owner> for OwnerRecord {
    fn from(owner: &Owner) -> Self {
        let usage = owner.usage.unwrap_or_default();
        OwnerRecord {
            name: owner.name.clone(),
            kind: owner.kind().word(),
            used_cpus: usage.cpus,
            used_memory_mib: usage.memory_mib,
            wait_ms: owner.wait_ms,
            wait_p99_ms: owner.wait_p99_ms,
            displaced_by_lent: owner.displaced_by_lent,
            io: IoRecord::of(owner.io.as_ref()),
        }
    }
}

/// The owners of a node.
pub(crate) fn records(agent: &AgentState) -> Vec<OwnerRecord> {
    agent.owners.iter().flat_map(|owners| &owners.owners).map(OwnerRecord::from).collect()
}
