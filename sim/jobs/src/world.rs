//! A leader and its agents, in steps of simulated time. A message takes one step.

use crate::{Planted, Violation, agent::Agent, leader::Leader};
use headroom_allocator_core::{command::Command, machine::Refusal};
use headroom_jobs::engine::{UploadOrder, Uploaded};
use headroom_sim::seed::Seed;
use headroom_types::{ids::AgentId, resources::Amounts};
use std::time::{Duration, Instant};

const REPORT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct World {
    pub(crate) now: Duration,
    pub(crate) seed: Seed,
    pub(crate) leader: Leader,
    pub(crate) agents: Vec<Agent>,
    /// The length of a step.
    pub(crate) step: Duration,
    /// The real time that the leaders have taken.
    pub(crate) deciding: Duration,
    next_report: Duration,
}

impl World {
    pub(crate) fn new(
        seed: u64,
        agents: usize,
        each: Amounts,
        planted: Option<Planted>,
    ) -> Result<Self, Violation> {
        Ok(Self {
            now: Duration::ZERO,
            seed: Seed::new(seed),
            leader: Leader::first(planted)?,
            agents: (0..agents).map(|number| Agent::new(number, each)).collect(),
            step: Duration::from_millis(100),
            deciding: Duration::ZERO,
            next_report: Duration::ZERO,
        })
    }

    pub(crate) fn advance(&mut self) -> Result<(), Violation> {
        self.now += self.step;
        if self.leader.is_dead() {
            self.elect()?;
        }
        self.leader.now = self.now;
        for (id, order) in std::mem::take(&mut self.leader.orders) {
            let is_it = |agent: &&mut Agent| agent.is_linked_as(id);
            if let Some(agent) = self.agents.iter_mut().find(is_it) {
                agent.obey(self.now, order);
            }
        }
        let said = self.hear()?;
        let began = Instant::now();
        for command in said {
            // Such as an update of a task that the core has forgotten.
            let _ = self.leader.decide(command);
        }
        self.leader.run();
        self.deciding += began.elapsed();
        Ok(())
    }

    fn hear(&mut self) -> Result<Vec<Command>, Violation> {
        let reports = self.now >= self.next_report;
        if reports {
            self.next_report = self.now + REPORT;
        }
        let mut said = Vec::from_iter(reports.then_some(Command::Step));
        for agent in &mut self.agents {
            if agent.away_until.take_if(|until| self.now >= *until).is_some() {
                match self.leader.hello(agent) {
                    Ok(id) => {
                        agent.id = Some(id);
                        agent.linked_at = self.now;
                    }
                    // It tries the next one.
                    Err(_) if self.leader.is_dead() => agent.away_until = Some(self.now),
                    Err(Refusal::RegistryReadOnly) => agent.away_until = Some(self.now + REPORT),
                    Err(refusal) => return Err(Violation::refused(refusal)),
                }
            }
            let updates = agent.step(self.now);
            if agent.away_until.is_none() {
                said.extend(updates.into_iter().chain(reports.then(|| agent.report()).flatten()));
            }
        }
        Ok(said)
    }

    /// Each agent has got some of its last orders, and finds the next leader in its own time.
    fn elect(&mut self) -> Result<(), Violation> {
        for agent in &mut self.agents {
            let known = agent.id;
            let own = self.leader.orders.iter().filter(|(id, _)| Some(*id) == known);
            let arrived = self.seed.below(own.clone().count() + 1);
            if agent.away_until.is_none() {
                own.take(arrived).for_each(|(_, order)| agent.obey(self.now, order.clone()));
            }
            let back = self.now + Duration::from_millis(self.seed.between(100, 3_000));
            agent.away_until = agent.away_until.max(Some(back));
        }
        self.leader = self.leader.successor(self.now)?;
        Ok(())
    }

    pub(crate) fn is_linked(&self, id: AgentId) -> bool {
        self.agents.iter().any(|agent| agent.is_linked_as(id))
    }

    /// Adds the engine's new orders to those that are `running`, each with its leader's epoch, and returns some.
    pub(crate) fn finished_uploads(
        &mut self,
        running: &mut Vec<(u32, UploadOrder)>,
    ) -> Vec<UploadOrder> {
        let epoch = self.leader.machine.epoch();
        let is_linked = |id| self.agents.iter().any(|agent| agent.is_linked_as(id));
        let due = self
            .leader
            .change(|jobs, core| Ok(jobs.engine.take_uploads(core.now.time, 64, is_linked)));
        running.extend(due.unwrap_or_default().into_iter().map(|order| (epoch, order)));
        running.retain(|(own, _)| *own == epoch);
        running.extract_if(.., |_| self.seed.per_mille(200)).map(|(_, order)| order).collect()
    }

    pub(crate) fn answer_upload(&mut self, order: UploadOrder, answers: Vec<Uploaded>) {
        // If the commit is lost, the next leader orders it again.
        let _ = self.leader.change(|jobs, core| {
            jobs.engine.uploaded(core.now, order, answers);
            Ok(())
        });
    }

    /// The leader dies within its next commands or steps.
    pub(crate) fn doom_leader(&mut self) {
        let calls = self.seed.below(12) + 1;
        self.leader.calls_left.get_or_insert(calls);
    }

    /// Breaks an agent's link for so long. Its tasks run on.
    pub(crate) fn cut(&mut self, at: usize, time: Duration) {
        let agent = &mut self.agents[at];
        if let (None, Some(id)) = (agent.away_until, agent.id) {
            agent.away_until = Some(self.now + time);
            let _ = self.leader.decide(Command::AgentGone(id));
        }
    }
}
