//! Destroyed volumes, until their agents have deleted them.
//!
//! The order to delete a volume is lost if the link breaks. So the allocator stores it and repeats it
//! when the agent returns. Until the agent confirms, no new volume may have the same name: it would
//! show the old content, or a repeated order would delete it.

use crate::{
    amounts::ids::AgentId,
    machine::{Machine, reservations::MAX_ABANDONED},
    model::{
        effect::{AgentOrder, Effect},
        record::Record,
        reply::{Refusal, Reply},
        reservation::{Operation, Parts},
        volume::VolumeName,
    },
};
use std::collections::BTreeSet;

/// The bound on volumes that one agent has not deleted yet. No further one can be destroyed there.
pub const MAX_PENDING_REMOVALS: usize = 1_000;

fn volumes(parts: &Parts) -> impl Iterator<Item = VolumeName> {
    parts.keys().filter_map(|tag| {
        let (role, id) = (tag.role()?.to_owned(), tag.volume.as_ref()?.id.clone());
        Some(VolumeName { role, id })
    })
}

impl Machine {
    /// Checks that no operation creates a volume under a name whose old content is not deleted yet.
    pub(crate) fn check_volume_names(
        &self,
        agent: AgentId,
        operations: &[Operation],
    ) -> Result<(), Refusal> {
        let pending = self.state.removing.get(&agent);
        let mut destroyed = BTreeSet::new();
        for operation in operations {
            match operation {
                Operation::Destroy(parts) => destroyed.extend(volumes(parts)),
                Operation::Create(parts) => {
                    let is_pending = |name: &VolumeName| {
                        destroyed.contains(name) || pending.is_some_and(|all| all.contains(name))
                    };
                    if let Some(VolumeName { role, id }) = volumes(parts).find(is_pending) {
                        return Err(Refusal::Invalid(format!(
                            "agent {agent} still has to delete the destroyed volume {id} of role {role}; try again in a few seconds, or use another id"
                        )));
                    }
                }
                Operation::Reserve(_) | Operation::Unreserve(_) => {}
            }
        }
        if destroyed.is_empty() {
            return Ok(());
        }
        destroyed.extend(pending.into_iter().flatten().cloned());
        if destroyed.len() > MAX_PENDING_REMOVALS {
            let hint = "see the agent's log why it does not delete them";
            let what = "destroyed volumes that an agent has not deleted";
            return Err(Refusal::Bound { what, bound: MAX_PENDING_REMOVALS, hint });
        }
        Record::Removing(agent, destroyed).check_size()
    }

    /// Orders an agent to delete the volumes that are in `before` and not in `after`.
    pub(crate) fn remove_volumes(
        &mut self,
        agent: AgentId,
        before: &Parts,
        after: &Parts,
        effects: &mut Vec<Effect>,
    ) {
        let ends = |name: &VolumeName| after.volume(&name.role, &name.id).is_none();
        let ended: Vec<_> = volumes(before).filter(ends).collect();
        if ended.is_empty() {
            return;
        }
        let removing = self.state.removing.entry(agent).or_default();
        removing.extend(ended.iter().cloned());
        effects.push(Effect::Persist(Record::Removing(agent, removing.clone())));
        effects.extend(ended.into_iter().map(|name| order(agent, name)));
        if self.state.removing.len() > MAX_ABANDONED
            && let Some((oldest, _)) = self.state.removing.pop_first()
        {
            effects.push(Effect::Persist(Record::Removing(oldest, BTreeSet::new())));
        }
    }

    /// An agent has returned: it may have missed orders.
    pub(crate) fn repeat_removals(&self, agent: AgentId, effects: &mut Vec<Effect>) {
        let names = self.state.removing.get(&agent).into_iter().flatten().cloned();
        effects.extend(names.map(|name| order(agent, name)));
    }

    /// An agent has deleted a volume.
    pub(crate) fn volume_removed(
        &mut self,
        agent: AgentId,
        name: &VolumeName,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        if let Some(removing) = self.state.removing.get_mut(&agent)
            && removing.remove(name)
        {
            effects.push(Effect::Persist(Record::Removing(agent, removing.clone())));
            if removing.is_empty() {
                self.state.removing.remove(&agent);
            }
        }
        Ok(Reply::Done)
    }

    /// The agent never returns.
    pub(crate) fn forget_removals(&mut self, agent: AgentId, effects: &mut Vec<Effect>) {
        if self.state.removing.remove(&agent).is_some() {
            effects.push(Effect::Persist(Record::Removing(agent, BTreeSet::new())));
        }
    }
}

fn order(agent: AgentId, VolumeName { role, id }: VolumeName) -> Effect {
    Effect::Agent(agent, AgentOrder::DestroyVolume { role, volume: id })
}
