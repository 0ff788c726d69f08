//! Keeps whole cores free of lent work while owners wait too long for a CPU.
//!
//! The idle class gives an owner its CPU back, but not at once if lent work is inside the kernel, and
//! it does nothing about SMT siblings. A cut frees the cores on which the harmed owner ran most, and each
//! further cut doubles their number. They go back after a hold time, which doubles if the harm returns.
//! So every limit ends, and lasting harm is let in only for a few seconds in minutes.
//!
//! Steal time that rises with lent work causes the same cuts. CPUs that an owner has to itself are always free.

mod exclusive;
mod slowdown;
mod steal;
#[cfg(test)]
mod tests;

pub use exclusive::exclusive_cpus;
pub use slowdown::{MAX_BUSY_OWNERS, OwnerSample};
pub use steal::Ticks;

use super::{ActiveLimit, Protection, Resource};
use headroom_types::time::Time;
use slowdown::{Budget, LENT_PRESENT_MILLI, Slowdowns};
use std::{cmp::Reverse, collections::BTreeMap, time::Duration};
use steal::{ALLOWANCE, Steal};

/// The longest time for which cores stay free without a new cut.
const MAX_HOLD: Duration = Duration::from_secs(300);
/// Harm that returns within this time after cores went back doubles the hold time.
const RELAPSE: Duration = Duration::from_secs(60);
/// Cores go back early if their owner has been idle for this long.
const OWNER_IDLE: Duration = Duration::from_secs(5);
/// All cores go back within this many steps.
const RETURN_STEPS: usize = 16;

struct Policy {
    budget: Budget,
    first_hold: Duration,
    most_free_cores: usize,
}

impl Policy {
    fn new(protection: Protection, cores: usize) -> Self {
        let (budget, hold_s, most_free_cores) = match protection {
            Protection::Strict => {
                (Budget { share: 0.05, ns_per_wait: 5e3 }, 30, cores.saturating_sub(1))
            }
            Protection::Balanced => (Budget { share: 0.25, ns_per_wait: 200e3 }, 10, cores / 2),
            Protection::CpuOnly => (Budget::default(), 0, 0),
        };
        Self { budget, first_hold: Duration::from_secs(hold_s), most_free_cores }
    }
}

struct Limit {
    /// Indexes of cores, in the order in which they were freed. Never empty.
    free: Vec<usize>,
    owner: String,
    since: Time,
    last_cut: Time,
    owner_seen: Time,
}

/// The controller. Call [`Self::step`] about once a second.
pub struct CoreGuard {
    protection: Protection,
    /// The CPUs of each core, without the exclusive ones.
    cores: Vec<Vec<u32>>,
    /// An owner with exclusive CPUs, and since when they are kept free.
    exclusive: Option<(String, Time)>,
    steal: Steal,
    policy: Policy,
    slowdowns: Slowdowns,
    limit: Option<Limit>,
    hold: Duration,
    last_return: Option<Time>,
}

impl CoreGuard {
    /// `cores`: the CPUs that tasks may use, with SMT siblings together.
    #[must_use]
    pub fn new(protection: Protection, cores: Vec<Vec<u32>>) -> Self {
        let policy = Policy::new(protection, cores.len());
        let (hold, slowdowns) = (policy.first_hold, Slowdowns::new(policy.budget));
        let steal = Steal::new(protection);
        Self {
            protection,
            cores,
            exclusive: None,
            steal,
            policy,
            slowdowns,
            limit: None,
            hold,
            last_return: None,
        }
    }

    /// Takes the cores that are online now, and the owners of exclusive CPUs. Returns false if those cannot be kept
    /// free, because no other CPU is left.
    pub fn set_cores(
        &mut self,
        now: Time,
        all: &[Vec<u32>],
        exclusive: &BTreeMap<u32, String>,
    ) -> bool {
        let shared = all.iter().filter_map(|core| {
            let rest: Vec<_> =
                core.iter().copied().filter(|cpu| !exclusive.contains_key(cpu)).collect();
            let least = if self.protection == Protection::Strict { core.len() } else { 1 };
            (rest.len() >= least).then_some(rest)
        });
        let shared: Vec<_> = shared.collect();
        let is_possible = !shared.is_empty();
        let owner = all.iter().flatten().find_map(|cpu| exclusive.get(cpu)).filter(|_| is_possible);
        let since = self.exclusive.as_ref().map_or(now, |(_, since)| *since);
        self.exclusive = owner.map(|owner| (owner.clone(), since));
        let cores = if is_possible { shared } else { all.to_vec() };
        if cores != self.cores {
            self.policy = Policy::new(self.protection, cores.len());
            if let Some(limit) = &mut self.limit {
                let was_free =
                    |cpu: &u32| limit.free.iter().any(|core| self.cores[*core].contains(cpu));
                let free = (0..cores.len()).filter(|core| cores[*core].iter().any(was_free));
                limit.free = free.take(self.policy.most_free_cores).collect();
            }
            self.limit.take_if(|limit| limit.free.is_empty());
            self.cores = cores;
        }
        is_possible
    }

    /// Takes what lent tasks and the busy owners did since the last step.
    pub fn step(&mut self, now: Time, lent_cpus_milli: u64, ticks: Ticks, owners: &[OwnerSample]) {
        let harmed = self.slowdowns.observe(now, lent_cpus_milli, owners);
        let free = self.limit.as_ref().map_or(0, |limit| limit.free.len());
        if self.steal.observe(now, ticks, lent_cpus_milli >= LENT_PRESENT_MILLI) {
            let most = self.cores.len().saturating_sub(1);
            if free < most {
                let machine = OwnerSample { name: ALLOWANCE.to_owned(), ..OwnerSample::default() };
                return self.cut(now, &machine, most);
            }
            self.steal.accept(now);
        }
        let most = self.policy.most_free_cores;
        match harmed.first() {
            Some(worst) if free < most => return self.cut(now, worst, most),
            // No further core can be freed, so these owners are slow by themselves.
            _ => harmed.iter().for_each(|owner| self.slowdowns.accept(now, &owner.name)),
        }
        self.give_back(now, owners);
    }

    fn cut(&mut self, now: Time, owner: &OwnerSample, most_free_cores: usize) {
        match self.last_return.take().map(|at| now.since(at) < RELAPSE) {
            Some(true) => self.hold = MAX_HOLD.min(self.hold * 2),
            Some(false) => self.hold = self.policy.first_hold,
            None => {}
        }
        let (mut free, since) =
            self.limit.take().map_or((Vec::new(), now), |it| (it.free, it.since));
        let run_ns =
            |core: &usize| self.cores[*core].iter().map(|cpu| owner.run_ns_on(*cpu)).sum::<u64>();
        let mut lent: Vec<_> = (0..self.cores.len()).filter(|core| !free.contains(core)).collect();
        lent.sort_by_cached_key(|core| Reverse(run_ns(core)));
        let threads_per_core = self.cores.iter().map(Vec::len).max().unwrap_or(1).max(1);
        let used = (owner.cpus().ceil() as usize).div_ceil(threads_per_core);
        let count = used.max(2 * free.len()).clamp(1, most_free_cores);
        free.extend(&lent[..count - free.len()]);
        let owner = owner.name.clone();
        self.limit = Some(Limit { free, owner, since, last_cut: now, owner_seen: now });
        self.slowdowns.restart_windows();
    }

    fn give_back(&mut self, now: Time, owners: &[OwnerSample]) {
        let Some(limit) = &mut self.limit else { return };
        if limit.owner == ALLOWANCE || owners.iter().any(|owner| owner.name == limit.owner) {
            limit.owner_seen = now;
        }
        if now.since(limit.last_cut) < self.hold && now.since(limit.owner_seen) < OWNER_IDLE {
            return;
        }
        let count = self.cores.len().div_ceil(RETURN_STEPS);
        limit.free.truncate(limit.free.len().saturating_sub(count));
        self.limit.take_if(|limit| limit.free.is_empty());
        self.last_return = Some(now);
    }

    /// The CPUs that lent tasks may use, in ascending order. `None`: all.
    #[must_use]
    pub fn lent_cpus(&self) -> Option<Vec<u32>> {
        let free = self.limit.as_ref().map(|limit| &limit.free[..]);
        let free = free.or(self.exclusive.as_ref().map(|_| &[][..]))?;
        let lent = self.cores.iter().enumerate().filter(|(core, _)| !free.contains(core));
        let mut cpus: Vec<_> = lent.flat_map(|(_, cpus)| cpus).copied().collect();
        cpus.sort_unstable();
        Some(cpus)
    }

    pub fn harms(&self, now: Time) -> impl Iterator<Item = super::Harm> {
        self.slowdowns.harms(now)
    }

    /// The limit for operators, if one holds.
    #[must_use]
    pub fn active_limit(&self) -> Option<ActiveLimit> {
        let of_limit = self.limit.as_ref().map(|limit| (limit.owner.clone(), limit.since));
        let (owner, since) = of_limit.or_else(|| self.exclusive.clone())?;
        let cpus = self.lent_cpus().and_then(|cpus| u32::try_from(cpus.len()).ok());
        Some(ActiveLimit { cpus, ..ActiveLimit::new(Resource::Cpu, owner, since) })
    }
}
