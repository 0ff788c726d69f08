//! No resource is held twice. A dying task holds what it has until it is dead.

use super::{Absences, Check, Verdict, expect};
use crate::cluster::journal::{Entry, Holding, Subject};
use headroom_types::kind::{KINDS, ResourceKind};
use std::{collections::BTreeMap, sync::Arc};

#[derive(Debug, Default)]
pub(super) struct Holdings {
    nodes: BTreeMap<usize, [u64; KINDS]>,
    held: BTreeMap<usize, BTreeMap<Arc<str>, Holding>>,
}

impl Check for Holdings {
    fn judge(&mut self, _: u64, entry: &Entry, _: &Absences) -> Verdict {
        match entry {
            Entry::NodeIs { node, amounts } => _ = self.nodes.insert(*node, *amounts),
            Entry::Ends { node, task, .. } => {
                _ = self.held.entry(*node).or_default().remove(task);
            }
            Entry::Starts { node, task, holds, .. } => {
                let others = self.held.entry(*node).or_default();
                let total = self.nodes.get(node).copied().unwrap_or_default();
                fits(*node, total, others, task, holds)?;
                others.insert(Arc::clone(task), holds.clone());
            }
            _ => {}
        }
        Ok(())
    }
}

fn fits(
    node: usize,
    total: [u64; KINDS],
    others: &BTreeMap<Arc<str>, Holding>,
    task: &Arc<str>,
    holds: &Holding,
) -> Verdict {
    let about = |other: Option<&Arc<str>>| {
        let tasks = other.into_iter().chain([task]).cloned().map(Subject::Task);
        tasks.chain([Subject::Node(node)]).collect()
    };
    for (kind, name) in ResourceKind::NAMES.into_iter().enumerate() {
        let held: u64 = others.values().map(|other| other.amounts[kind]).sum();
        let sum = held + holds.amounts[kind];
        expect(sum <= total[kind], about(others.keys().next_back()), || {
            format!(
                "{name} of node {node} is held twice: with {task} its tasks hold {sum} of {} thousandths",
                total[kind]
            )
        })?;
    }
    for (other, held) in others {
        let port = holds.ports.iter().find(|port| held.ports.contains(port));
        expect(port.is_none(), about(Some(other)), || {
            format!("port {port:?} of node {node} is held twice, by {other} and {task}")
        })?;
        let volume = holds.volumes.iter().find(|volume| held.volumes.contains(volume));
        expect(volume.is_none(), about(Some(other)), || {
            format!("volume {volume:?} of node {node} is held twice, by {other} and {task}")
        })?;
    }
    Ok(())
}
