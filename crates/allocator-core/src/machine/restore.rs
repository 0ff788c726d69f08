//! A term begins: the state is built from the durable records.

use crate::{
    machine::{Machine, deadline::Deadline},
    model::{
        command::{AgentHello, FrameworkInfo, HeldTask},
        effect::Effect,
        epoch::Epoch,
        record::{NotRestored, Record},
        reply::Refusal,
    },
};
use headroom_types::{
    ids::{self, AgentId, FrameworkId},
    time::Time,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Time that a framework without a record has to come back for its running tasks.
pub const RECOVERED_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);

/// The most removed agents and frameworks of a lost registry that the machine remembers. After more removals, those
/// with the oldest ids may come back.
const MAX_REMOVED: usize = 1_000;

impl Machine {
    /// Tells it the date at [`Time::ZERO`], in milliseconds since 1970, before [`Machine::restore`].
    #[must_use]
    pub const fn started_at(mut self, unix_ms: u64) -> Self {
        self.state.start_unix_ms = unix_ms;
        self
    }

    /// Takes in the durable records, before the first command. Frameworks and agents count as
    /// disconnected since `now`, which restarts their timeouts.
    ///
    /// # Errors
    /// A record contradicts the bounds or rules of this allocator. None is dropped silently.
    pub fn restore(
        &mut self,
        now: Time,
        records: impl IntoIterator<Item = Record>,
    ) -> Result<(), NotRestored> {
        self.state.now = now;
        let mut records: Vec<_> = records.into_iter().collect();
        records.sort_by_key(Record::order);
        for record in records {
            let key = record.key();
            self.restore_one(now, record)
                .map_err(|refusal| NotRestored { key, problem: refusal.to_string() })?;
        }
        self.settle_nodes();
        self.pending_reconciliation.awaits_unknown_agents = true;
        self.deadlines.add(now + self.state.settings.agent_timeout, Deadline::UnknownAgents);
        Ok(())
    }

    fn restore_one(&mut self, now: Time, record: Record) -> Result<(), Refusal> {
        match record {
            Record::Role { name, weight_milli, opportunistic, gpu_shares } => {
                self.restore_role(&name, weight_milli, opportunistic, gpu_shares)
            }
            Record::Quota(name, quota) => self.restore_quota(&name, quota),
            Record::Limit { scope, limit, time_set_unix_ms } => {
                self.restore_limit(now, &scope, limit, time_set_unix_ms)
            }
            Record::Framework(id, info) => self.restore_framework(now, id, *info),
            Record::Agent(id, known) => self.restore_agent(now, id, known),
            Record::Reservations(id, parts) => self.restore_reservations(id, parts),
            Record::Removing(id, volumes) => {
                self.state.removing.insert(id, volumes);
                Ok(())
            }
            Record::LostAgent(id, known) => {
                self.state.lost.extend(known.map(|known| (id, known)));
                Ok(())
            }
            Record::Standing(id, standing) => self.restore_standing(id, standing),
            Record::Lending(scope, mode) => {
                self.state.lending.set(scope, mode);
                Ok(())
            }
            Record::Maintenance(_, part) => {
                self.state.maintenance.append(part);
                Ok(())
            }
            Record::Removed(ids) => {
                self.removed = ids;
                Ok(())
            }
            Record::Closing(..)
            | Record::Credential(..)
            | Record::Grant(..)
            | Record::PersonUid(..)
            | Record::Revocation(..)
            | Record::Secret(..) => {
                self.restore_access(record);
                Ok(())
            }
            Record::FrameworkRemoved(_)
            | Record::AgentRemoved(_)
            | Record::QuotaRemoved(_)
            | Record::RoleReset(_)
            | Record::Job(..) => Ok(()),
        }
    }

    /// The machine of the term that follows this one in the same process. In the same epoch ids go
    /// on counting, so that none is given twice.
    ///
    /// # Errors
    /// As [`Machine::restore`].
    pub fn next_term(
        &self,
        now: Time,
        epoch: Epoch,
        records: impl IntoIterator<Item = Record>,
    ) -> Result<Self, NotRestored> {
        let mut next =
            Self::new(self.state.settings.clone(), epoch).started_at(self.state.start_unix_ms);
        if epoch.number == self.ids.epoch() {
            next.ids = self.ids.clone();
        }
        next.restore(now, records)?;
        Ok(next)
    }

    /// Whether this registry assigned an id. Others are of a registry that was lost.
    pub(crate) fn was_assigned(&self, id: u64) -> bool {
        let epoch = ids::epoch(id);
        (self.epoch.complete_since..self.epoch.number).contains(&epoch) || self.ids.have_given(id)
    }

    /// Whether who has this id, and is not here, was removed. Others outlived a registry that was
    /// lost.
    pub(crate) fn was_removed(&self, id: u64) -> bool {
        self.was_assigned(id) || self.removed.contains(&id)
    }

    /// Whoever has this id is being removed, and stays so.
    pub(crate) fn note_removal(&mut self, id: u64, effects: &mut Vec<Effect>) {
        if self.was_removed(id) {
            return;
        }
        self.removed.insert(id);
        if self.removed.len() > MAX_REMOVED {
            self.removed.pop_first();
        }
        effects.push(Effect::Persist(Record::Removed(self.removed.clone())));
    }

    /// The newest foreign epoch that an agent knows. It belongs to a lost registry, and may have
    /// the same number as this term; ids of both would collide.
    pub(crate) fn foreign_epoch(&self, hello: &AgentHello) -> Option<u32> {
        let tasks = hello.tasks.iter().map(|held| held.handle.number());
        let ids = hello.agent.map(AgentId::number).into_iter().chain(tasks);
        let foreign = ids.filter(|id| !self.ids.have_given(*id)).map(ids::epoch);
        let newest = foreign.filter(|epoch| *epoch >= self.epoch.number).max();
        newest.max(Some(hello.epoch).filter(|epoch| *epoch > self.epoch.number))
    }

    /// Whether the task's framework is not here because a registry was lost. It must also hear of ended
    /// tasks, or it would run their work again.
    pub(crate) fn has_lost_framework(&self, held: &HeldTask) -> bool {
        !self.state.frameworks.contains_key(&held.framework)
            && !self.was_removed(held.framework.number())
    }

    /// Whether a lost registry may have known a framework, so that it has tasks on agents that are not
    /// known here. One that chose its id may have another one of ours by now.
    pub(crate) fn may_be_older(&self, framework: FrameworkId) -> bool {
        let known = self.state.frameworks.get(&framework);
        known.is_some_and(|known| !known.info.given_id.is_empty())
            || !self.was_assigned(framework.number())
    }

    /// An agent names frameworks by the ids that a lost registry gave them. Those that chose their own
    /// ids may have subscribed since, and have new ones here.
    pub(crate) fn with_known_frameworks(&self, mut hello: AgentHello) -> AgentHello {
        let lost = hello.tasks.iter().filter(|held| self.has_lost_framework(held));
        let lost: BTreeSet<_> = lost.map(|held| held.framework).collect();
        let found = lost.into_iter().filter_map(|id| {
            let given = hello.given_ids.get(&id)?;
            Some((id, self.state.frameworks.find(given)?))
        });
        let found: BTreeMap<_, _> = found.collect();
        for held in &mut hello.tasks {
            held.framework = found.get(&held.framework).copied().unwrap_or(held.framework);
        }
        hello
    }

    /// Agents still have tasks of frameworks that a lost registry knew. These are entered again, so
    /// that the tasks run on until their frameworks subscribe.
    pub(crate) fn recover_frameworks(
        &mut self,
        now: Time,
        hello: &AgentHello,
        effects: &mut Vec<Effect>,
    ) {
        for held in &hello.tasks {
            if !self.has_lost_framework(held) {
                continue;
            }
            let unknown = || FrameworkInfo {
                name: held.framework.to_string(),
                given_id: hello.given_ids.get(&held.framework).cloned().unwrap_or_default(),
                roles: vec![held.role.clone()],
                failover_timeout: RECOVERED_TIMEOUT,
                ..FrameworkInfo::default()
            };
            let info = hello.jobs.get(&held.framework).cloned().unwrap_or_else(unknown);
            // Beyond the bound on frameworks its tasks end as those of a framework that is gone.
            if self.restore_framework(now, held.framework, info.clone()).is_ok() {
                effects.push(Effect::Persist(Record::Framework(held.framework, info.into())));
            }
        }
    }
}
