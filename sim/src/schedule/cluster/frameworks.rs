//! What frameworks do: they queue jobs, answer offers and hear of their tasks.

use super::{Cluster, ClusterError, Event};
use crate::schedule::{
    framework::Answer,
    policy::{REFUSAL, STANDS_BELOW_PPM},
};
use headroom_allocator_core::{
    command::{Caller, Command, ExpectedAgent, Promotion, RequestedTask},
    effect::OfferMade,
};
use headroom_types::{
    ids::{FrameworkId, OfferId},
    resources::Amounts,
    task_status::{TaskState, TaskStatus},
};
use std::{cmp::Reverse, sync::Arc, time::Duration};

impl Cluster<'_> {
    pub(super) fn arrive(&mut self, job: usize) -> Result<(), ClusterError> {
        if let Some(next) = self.workload.jobs.get(job + 1) {
            self.events.push(Reverse((next.submitted_ms, Event::Arrival(job + 1))));
        }
        let framework = &mut self.frameworks[self.owners[job]];
        framework.queue.insert(job);
        framework.suppressed = false;
        let caller = framework.caller;
        self.apply(Command::Revive(caller, Vec::new()))?;
        self.drain()?;
        self.update_suppression()
    }

    /// Suppresses or revives offers for frameworks whose need for them has changed.
    pub(super) fn update_suppression(&mut self) -> Result<(), ClusterError> {
        for number in 0..self.frameworks.len() {
            let framework = &mut self.frameworks[number];
            if framework.wants_offers() == framework.suppressed {
                framework.suppressed = !framework.suppressed;
                let caller = framework.caller;
                let suppress = framework.suppressed;
                self.apply(if suppress {
                    Command::Suppress(caller, Vec::new())
                } else {
                    Command::Revive(caller, Vec::new())
                })?;
                self.drain()?;
            }
        }
        Ok(())
    }

    pub(super) fn answer(
        &mut self,
        id: FrameworkId,
        offers: &[Arc<OfferMade>],
    ) -> Result<(), ClusterError> {
        let Some(number) = self.by_framework.get(&id).copied() else { return Ok(()) };
        self.record.offers += offers.len() as u64;
        let requests = &self.requests;
        let (nodes, running) = (&self.nodes, &self.running);
        let stands = |job: usize| {
            let (node, handle) = running.get(&job)?;
            let mut tasks = nodes[*node].node.tasks().iter();
            let task = tasks.find(|task| task.handle == *handle)?;
            (task.speed_ppm() < STANDS_BELOW_PPM).then_some(task.done_ns())
        };
        let request = |job: usize| requests[job];
        let launches = &self.record.jobs;
        let begun = |job: usize| launches[job].launches;
        let framework = &mut self.frameworks[number];
        let answers = framework.answer(offers, request, begun, stands);
        let caller = framework.caller;
        for answer in &answers {
            self.say(number, caller, answer)?;
        }
        Ok(())
    }

    pub(super) fn say(
        &mut self,
        number: usize,
        caller: Caller,
        answer: &Answer,
    ) -> Result<(), ClusterError> {
        let refusal = REFUSAL;
        match *answer {
            Answer::Launch(offer, job, cpus_milli) => {
                self.accept(caller, offer, job, cpus_milli)?;
            }
            Answer::Promote(offer, job) => {
                let request = self.requests[job].into();
                let promotion = Promotion { name: self.record.name(job), request };
                let command = Command::Promote { caller, offers: vec![offer], promotion, refusal };
                if self.apply(command).is_err() {
                    // The offer was rescinded meanwhile, so the task stays on lent resources.
                    if let Some((node, _)) = self.running.get(&job) {
                        let agent = self.nodes[*node].node.agent;
                        self.frameworks[number].lent.insert(job, agent);
                    }
                }
            }
            Answer::Move(offer, job) => self.move_job(number, caller, offer, job)?,
            Answer::Decline(offer, refusal) => {
                self.record.declined += 1;
                if self.machine.state().offers.get(offer).is_some() {
                    self.apply(Command::Decline { caller, offers: vec![offer], refusal })?;
                }
            }
        }
        Ok(())
    }

    /// Ends a job on lent resources, and launches it again on an offer.
    fn move_job(
        &mut self,
        number: usize,
        caller: Caller,
        offer: OfferId,
        job: usize,
    ) -> Result<(), ClusterError> {
        let kill = Command::Kill {
            caller,
            task: self.record.name(job),
            agent: ExpectedAgent::Any,
            grace: Some(Duration::ZERO),
        };
        self.apply(kill)?;
        self.record.moves += 1;
        self.frameworks[number].moving.insert(job);
        // The offer stays valid meanwhile.
        self.drain()?;
        self.frameworks[number].moving.remove(&job);
        if self.record.jobs[job].delay_ms.is_some() {
            // The job ended at the same moment.
            let (offers, refusal) = (vec![offer], REFUSAL);
            self.apply(Command::Decline { caller, offers, refusal })?;
            return Ok(());
        }
        self.accept(caller, offer, job, self.requests[job].cpus_milli())
    }

    /// Launches a job on an offer.
    pub(super) fn accept(
        &mut self,
        caller: Caller,
        offer: OfferId,
        job: usize,
        cpus_milli: u64,
    ) -> Result<(), ClusterError> {
        let launch = RequestedTask {
            name: self.record.new_name(job),
            request: Amounts::of(cpus_milli, self.requests[job].memory_milli_mib()).into(),
            payload: (job as u64).to_le_bytes().to_vec(),
            ..RequestedTask::default()
        };
        let (offers, launches) = (vec![offer], vec![launch]);
        let refusal = REFUSAL;
        self.apply(Command::Accept { caller, offers, actions: launches.into(), refusal })?;
        Ok(())
    }

    pub(super) fn updated(&mut self, framework: FrameworkId, status: &TaskStatus) {
        let Some(number) = self.by_framework.get(&framework).copied() else { return };
        let Some(job) = self.record.job_of(&status.name) else { return };
        let framework = &mut self.frameworks[number];
        match status.state {
            TaskState::Finished => drop(framework.lent.remove(&job)),
            state if state.is_terminal() => {
                framework.lent.remove(&job);
                if !framework.moving.contains(&job) {
                    framework.queue.insert(job);
                }
            }
            _ => {}
        }
    }
}
