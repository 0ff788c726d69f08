//! A generic Mesos framework: a queue of jobs, and its answers to offers. It knows what its jobs
//! request and how they proceed, but not how long they will run.
//!
//! It is not `headroom run`. Unlike the job engine, it starts a job on fewer lent CPUs than that requests, and promotes
//! lent tasks to guaranteed resources.

use super::policy::{Policy, REFUSAL, least_lent_milli};
use headroom_allocator_core::{command::Caller, effect::OfferMade};
use headroom_types::{
    ids::{AgentId, OfferId},
    resources::Amounts,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// The answer to an offer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    /// Launches a job with this many thousandths of a CPU.
    Launch(OfferId, usize, u64),
    /// Promotes a job that runs on the agent's lent resources.
    Promote(OfferId, usize),
    /// Kills a job that hardly proceeds on another node, and launches it here.
    Move(OfferId, usize),
    /// Declines the offer.
    Decline(OfferId, Duration),
}

/// A framework and its jobs.
#[derive(Debug)]
pub(crate) struct Framework {
    pub(crate) caller: Caller,
    policy: Policy,
    /// Waiting jobs by number, which is the order of submission.
    pub(crate) queue: BTreeSet<usize>,
    /// Jobs on lent resources, with their agents.
    pub(crate) lent: BTreeMap<usize, AgentId>,
    pub(crate) suppressed: bool,
    /// Jobs that are being killed in order to be launched on another node.
    pub(crate) moving: BTreeSet<usize>,
}

impl Framework {
    pub(crate) fn new(caller: Caller, policy: Policy) -> Self {
        Self {
            caller,
            policy,
            queue: BTreeSet::new(),
            lent: BTreeMap::new(),
            suppressed: false,
            moving: BTreeSet::new(),
        }
    }

    /// Whether the framework can use offers.
    pub(crate) fn wants_offers(&self) -> bool {
        !self.queue.is_empty() || (self.policy == Policy::Headroom && !self.lent.is_empty())
    }

    /// Answers offers that arrived together. `request` returns the request of a job, `begun` the
    /// number of its launches, and `stands` the finished work of a job that hardly proceeds on lent
    /// resources.
    pub(crate) fn answer(
        &mut self,
        offers: &[Arc<OfferMade>],
        request: impl Fn(usize) -> Amounts,
        begun: impl Fn(usize) -> u64,
        stands: impl Fn(usize) -> Option<u64>,
    ) -> Vec<Answer> {
        let mut answers = Vec::new();
        for offer in offers.iter().filter(|offer| !offer.revocable) {
            answers.push(self.answer_guaranteed(offer, &request, &stands));
        }
        let mut lent: Vec<_> = offers.iter().filter(|offer| offer.revocable).collect();
        lent.sort_by_key(|offer| std::cmp::Reverse(offer.resources.amounts.cpus_milli()));
        answers
            .extend(lent.into_iter().map(|offer| self.answer_revocable(offer, &request, &begun)));
        answers
    }

    fn answer_guaranteed(
        &mut self,
        offer: &OfferMade,
        request: &impl Fn(usize) -> Amounts,
        stands: &impl Fn(usize) -> Option<u64>,
    ) -> Answer {
        let fits = |job: usize| request(job).fits_in(offer.resources.amounts);
        if self.policy == Policy::Headroom {
            let mut here = self.lent.iter().filter(|(_, agent)| **agent == offer.agent);
            if let Some(job) = here.find(|(job, _)| fits(**job)).map(|(job, _)| *job) {
                self.lent.remove(&job);
                return Answer::Promote(offer.offer, job);
            }
        }
        if let Some(job) = self.next(fits) {
            self.queue.remove(&job);
            return Answer::Launch(offer.offer, job, request(job).cpus_milli());
        }
        if self.policy == Policy::Headroom {
            let standing = self.lent.keys().filter(|job| fits(**job));
            let least = standing.filter_map(|job| Some((stands(*job)?, *job))).min();
            if let Some((_, job)) = least {
                self.lent.remove(&job);
                return Answer::Move(offer.offer, job);
            }
        }
        Answer::Decline(offer.offer, REFUSAL)
    }

    fn answer_revocable(
        &mut self,
        offer: &OfferMade,
        request: &impl Fn(usize) -> Amounts,
        begun: &impl Fn(usize) -> u64,
    ) -> Answer {
        let (cpus, memory) =
            (offer.resources.amounts.cpus_milli(), offer.resources.amounts.memory_milli_mib());
        // With fewer CPUs a job is slower, but it needs all of its memory.
        let enough = |job: usize| {
            let asks = request(job);
            cpus >= asks.cpus_milli() * least_lent_milli(begun(job)) / 1_000
                && memory >= asks.memory_milli_mib()
        };
        match self.next(enough) {
            Some(job) => {
                self.queue.remove(&job);
                self.lent.insert(job, offer.agent);
                Answer::Launch(offer.offer, job, request(job).cpus_milli().min(cpus))
            }
            None => Answer::Decline(offer.offer, REFUSAL),
        }
    }

    /// The first suitable job in the queue. With `fcfs` only the very first job may be chosen.
    fn next(&self, fits: impl Fn(usize) -> bool) -> Option<usize> {
        match self.policy {
            Policy::Fcfs => self.queue.first().copied().filter(|job| fits(*job)),
            Policy::Drf | Policy::Headroom => self.queue.iter().copied().find(|job| fits(*job)),
        }
    }
}
