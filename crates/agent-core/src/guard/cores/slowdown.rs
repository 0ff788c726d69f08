//! Finds the owners that wait longer for a CPU beside lent work than without it.
//!
//! An owner's slowdown is its CPU time and its waits together, divided by its CPU time.

use crate::guard::{HARM_SHOWN, Harm, Resource};
use headroom_types::time::Time;
use std::{collections::BTreeMap, time::Duration};

/// Further busy owners are not watched.
pub const MAX_BUSY_OWNERS: usize = 1_024;
/// A window is extended until it has this many waits.
const LEAST_WAITS: u64 = 30;
/// Lent work that uses less counts as absent, and with at least the second as a possible cause.
const LENT_ABSENT_MILLI: u64 = 20;
pub(super) const LENT_PRESENT_MILLI: u64 = 100;
/// The weight of a new window in the baseline.
const BASELINE_WEIGHT: f64 = 0.25;
/// An owner's load changes, so an old baseline is dropped. Then any wait counts as harm, until a cut has
/// shown how much of it is the owner's own.
const BASELINE_LIFETIME: Duration = Duration::from_secs(1_800);

/// What an owner did in a step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnerSample {
    pub name: String,
    pub elapsed: Duration,
    /// By the CPU's number.
    pub run_ns: Vec<u64>,
    pub wait_ns: u64,
    /// How often one of its threads got a CPU.
    pub waits: u64,
}

impl OwnerSample {
    pub(super) fn run_ns_on(&self, cpu: u32) -> u64 {
        self.run_ns.get(cpu as usize).copied().unwrap_or_default()
    }

    fn total_run_ns(&self) -> u64 {
        self.run_ns.iter().copied().fold(0, u64::saturating_add)
    }

    pub(super) fn cpus(&self) -> f64 {
        self.total_run_ns() as f64 / (self.elapsed.as_nanos() as f64).max(1.0)
    }
}

/// Harm must exceed both.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Budget {
    /// Of the owner's time at its baseline.
    pub(super) share: f64,
    /// The mean of the additional waiting. A thread that runs for microseconds exceeds any share.
    pub(super) ns_per_wait: f64,
}

#[derive(Clone, Copy, Default)]
struct Window {
    run_ns: u64,
    wait_ns: u64,
    waits: u64,
}

impl Window {
    fn slowdown(self) -> f64 {
        1.0 + self.wait_ns as f64 / self.run_ns.max(1) as f64
    }
}

struct Owner {
    open: Window,
    /// The latest windows beside lent work, the newest first.
    closed: [Option<Window>; 3],
    /// Its slowdown without lent work, and when that was measured.
    baseline: Option<(f64, Time)>,
    seen: Time,
}

impl Owner {
    /// Returns the window if this sample completes it.
    fn add(&mut self, sample: &OwnerSample) -> Option<Window> {
        self.open.run_ns = self.open.run_ns.saturating_add(sample.total_run_ns());
        self.open.wait_ns = self.open.wait_ns.saturating_add(sample.wait_ns);
        self.open.waits = self.open.waits.saturating_add(sample.waits);
        (self.open.waits >= LEAST_WAITS).then(|| std::mem::take(&mut self.open))
    }

    fn learn(&mut self, now: Time, window: Window) {
        let old = self.baseline.map_or(window.slowdown(), |(old, _)| old);
        self.baseline = Some((old + BASELINE_WEIGHT * (window.slowdown() - old), now));
    }

    /// By which share the newest window exceeds the baseline, if it and one of the two before are over budget.
    fn harm(&self, budget: Budget) -> Option<f64> {
        let baseline = self.baseline.map_or(1.0, |(baseline, _)| baseline);
        let [newest, second, third] = self.closed.map(|window| {
            let window = window?;
            let extra = window.slowdown() - baseline;
            let ns_per_wait = extra * window.run_ns as f64 / window.waits as f64;
            Some(extra / baseline)
                .filter(|share| *share > budget.share && ns_per_wait > budget.ns_per_wait)
        });
        second.or(third).and(newest)
    }

    fn restart(&mut self) {
        (self.open, self.closed) = Default::default();
    }
}

pub(super) struct Slowdowns {
    budget: Budget,
    owners: BTreeMap<String, Owner>,
    /// Whether lent work ran in the last step. `None`: hardly.
    lent_ran: Option<bool>,
}

impl Slowdowns {
    pub(super) const fn new(budget: Budget) -> Self {
        Self { budget, owners: BTreeMap::new(), lent_ran: Some(false) }
    }

    /// Returns the harmed owners, the worst first.
    pub(super) fn observe<'a>(
        &mut self,
        now: Time,
        lent_cpus_milli: u64,
        samples: &'a [OwnerSample],
    ) -> Vec<&'a OwnerSample> {
        let is_clear = !(LENT_ABSENT_MILLI..LENT_PRESENT_MILLI).contains(&lent_cpus_milli);
        let lent_ran = is_clear.then_some(lent_cpus_milli >= LENT_PRESENT_MILLI);
        if std::mem::replace(&mut self.lent_ran, lent_ran) != lent_ran {
            self.restart_windows();
        }
        let (budget, mut harmed) = (self.budget, Vec::new());
        for sample in samples.iter().take(MAX_BUSY_OWNERS) {
            let owner = self.owner(now, &sample.name);
            match (owner.add(sample), lent_ran) {
                (Some(window), Some(false)) => owner.learn(now, window),
                (Some(window), Some(true)) => {
                    owner.closed = [Some(window), owner.closed[0], owner.closed[1]];
                    harmed.extend(owner.harm(budget).map(|harm| (harm, sample)));
                }
                _ => {}
            }
        }
        harmed.sort_by(|a, b| b.0.total_cmp(&a.0));
        harmed.into_iter().map(|(_, sample)| sample).collect()
    }

    pub(super) fn harms(&self, now: Time) -> impl Iterator<Item = Harm> {
        self.owners.iter().filter_map(move |(name, owner)| {
            let window = owner.closed[0].filter(|_| now.since(owner.seen) < HARM_SHOWN)?;
            let baseline = owner.baseline.map_or(1.0, |(baseline, _)| baseline);
            let slack = self.budget.ns_per_wait * window.waits as f64 / window.run_ns.max(1) as f64;
            let budget = baseline + slack.max(self.budget.share * baseline);
            let harm =
                Harm::new(Resource::Cpu, "slowdown".into(), [window.slowdown(), baseline, budget]);
            Some(Harm { owner: name.clone(), ..harm })
        })
    }

    /// A new owner takes the place of the one that has been idle for longest.
    fn owner(&mut self, now: Time, name: &str) -> &mut Owner {
        if self.owners.len() >= MAX_BUSY_OWNERS && !self.owners.contains_key(name) {
            let oldest = self.owners.iter().min_by_key(|(_, owner)| owner.seen);
            let oldest = oldest.map(|(name, _)| name.clone()).unwrap_or_default();
            self.owners.remove(&oldest);
        }
        let new = Owner { open: Window::default(), closed: [None; 3], baseline: None, seen: now };
        let owner = self.owners.entry(name.to_owned()).or_insert(new);
        owner.baseline.take_if(|(_, at)| now.since(*at) > BASELINE_LIFETIME);
        owner.seen = now;
        owner
    }

    /// Makes the owner's latest windows its baseline.
    pub(super) fn accept(&mut self, now: Time, name: &str) {
        let Some(owner) = self.owners.get_mut(name) else { return };
        let slowdowns = || owner.closed.iter().flatten().map(|window| window.slowdown());
        owner.baseline = Some((slowdowns().sum::<f64>() / slowdowns().count().max(1) as f64, now));
        owner.restart();
    }

    /// What was measured before a change says nothing about the time after it.
    pub(super) fn restart_windows(&mut self) {
        self.owners.values_mut().for_each(Owner::restart);
    }
}
