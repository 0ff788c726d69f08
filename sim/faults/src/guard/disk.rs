//! The simulated disk, its kernel and the agent's shell around the real controller.

use super::Planted;
use headroom_agent_core::guard::{
    Protection,
    disk::{Decision, DiskGuard, Rate, SavedDisk, THROTTLE_FACTOR, WaitKind, Waits, Window},
    latency::Bucket,
};
use headroom_sim::seed::Seed;
use headroom_types::time::Time;
use std::collections::BTreeMap;

pub(super) const TICKS_PER_S: u64 = 4;
const TICK_S: f64 = 1.0 / TICKS_PER_S as f64;
const FSYNCS_PER_TICK: u64 = 40;
const FSYNC_NS: f64 = 1e6;
const SAVE_TICKS: u64 = 60 * TICKS_PER_S;
const RESTART_TICKS: u64 = 3 * TICKS_PER_S;
/// The owner does not notice lent work that keeps the disk busy for less than this share of the time.
pub(super) const HARMLESS_SHARE: f64 = 0.15;

/// An owner with stalls of its own has one of this length in 1,000 events.
const OWN_STALL_NS: f64 = 50e6;
/// A task that syncs does so after the work of this time at the harmless share, and delays so many commits in a row.
const SYNC_TICKS: f64 = TICKS_PER_S as f64;
const SYNC_DELAYS_NS: [u64; 3] = [18_000_000, 8_000_000, 4_000_000];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owners {
    Busy,
    Asleep,
    Gone,
}

/// What stays the same for a disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct Traits {
    pub(super) capacity: Rate,
    pub(super) owners: u64,
    pub(super) owners_stall: bool,
    /// No lent work can slow the owners down.
    pub(super) is_harmless: bool,
    /// On cgroup v1 the throttle misses writeback.
    pub(super) throttle_leaks: bool,
}

impl Traits {
    pub(super) fn random(random: &mut Seed) -> Self {
        let bytes_per_s = (random.between(200, 3_000) << 20) as f64;
        Self {
            capacity: Rate::both_ways(bytes_per_s, random.between(5_000, 100_000) as f64),
            owners: [1, 1, 3, 10][random.below(4)],
            owners_stall: random.per_mille(400),
            is_harmless: random.per_mille(250),
            throttle_leaks: random.per_mille(300),
        }
    }
}

/// What the owners and the lent task do on a disk for a while.
#[derive(Clone, Copy, Debug)]
pub(super) struct Phase {
    pub(super) owners: Owners,
    /// The disk is so many times slower for the owner, whatever lent work does.
    pub(super) slowness: f64,
    /// `None`: the task rests.
    pub(super) request_bytes: Option<f64>,
    /// The owner's fsync waits for throttled data of the task, as with ext4's `dioread_lock`.
    pub(super) shares_journal: bool,
    /// Now and then the task sends a burst that no freeze can split.
    pub(super) syncs: bool,
}

impl Phase {
    pub(super) fn is_busy(&self) -> bool {
        self.owners == Owners::Busy
    }

    pub(super) fn owners_exist(&self) -> bool {
        self.owners != Owners::Gone
    }

    pub(super) fn random(random: &mut Seed) -> Self {
        Self {
            owners: match random.below(7) {
                0 => Owners::Gone,
                1 | 2 => Owners::Asleep,
                _ => Owners::Busy,
            },
            slowness: if random.per_mille(250) { 6.0 } else { 1.0 },
            request_bytes: [None, Some(4_096.0), Some(1_048_576.0), Some(65_536.0)]
                [random.below(4)],
            shares_journal: random.per_mille(150),
            syncs: random.per_mille(200),
        }
    }
}

/// One tick, as the owner and the task saw it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    /// The owner's latency over that without lent work.
    pub(super) slowdown: f64,
    pub(super) is_owner_blocked: bool,
    /// The share of the tick for which the owner waited behind a sync.
    pub(super) sync_share: f64,
    /// The task's speed over that without a limit.
    pub(super) lent_share: f64,
    pub(super) is_frozen: bool,
    pub(super) has_agent: bool,
}

pub(super) struct Disk {
    protection: Protection,
    traits: Traits,
    /// The agent's state file.
    saved: Option<SavedDisk>,
    planted: Option<Planted>,
    tick: u64,
    /// `Err`: the tick at which the next agent starts.
    agent: Result<DiskGuard, u64>,
    /// What the agent has asked for last. The cgroup files keep it when the agent is killed.
    kernel: Decision,
    blocked_ticks: u64,
    unsynced_ticks: f64,
}

impl Disk {
    pub(super) fn new(protection: Protection, traits: Traits, planted: Option<Planted>) -> Self {
        Self {
            protection,
            traits,
            saved: None,
            planted,
            tick: 0,
            agent: Err(0),

            kernel: Decision::default(),
            blocked_ticks: 0,
            unsynced_ticks: 0.0,
        }
    }

    pub(super) fn tick(&mut self, phase: &Phase, kill_agent: bool, random: &mut Seed) -> Sample {
        self.tick += 1;
        let (used, lent_share) = self.lent_use(phase);
        let is_held_back = self.is_throttled() && used.write_iops > 0.0 && lent_share < 1.0;
        let is_owner_blocked =
            phase.is_busy() && phase.shares_journal && is_held_back && !self.traits.is_harmless;
        let excess = if self.traits.is_harmless { 0.0 } else { lent_share - HARMLESS_SHARE };
        self.unsynced_ticks += (lent_share / HARMLESS_SHARE).min(1.0);
        let has_synced = phase.syncs && lent_share > 0.0 && self.unsynced_ticks >= SYNC_TICKS;
        if has_synced {
            self.unsynced_ticks = 0.0;
        }
        let is_delayed = has_synced && phase.is_busy() && !self.traits.is_harmless;
        let delay_s = SYNC_DELAYS_NS.iter().sum::<u64>() as f64 / 1e9;
        let sample = Sample {
            sync_share: if is_delayed { delay_s / TICK_S } else { 0.0 },
            slowdown: 1.0 + 20.0 * excess.max(0.0),
            is_owner_blocked,
            lent_share,
            is_frozen: self.is_frozen(),
            has_agent: self.agent.is_ok(),
        };
        let waits = (0..self.traits.owners).map(|owner| self.waits(owner, phase, &sample, random));
        let waits = waits.collect();
        self.blocked_ticks = if is_owner_blocked { self.blocked_ticks + 1 } else { 0 };
        if kill_agent {
            self.agent = Err(self.tick + RESTART_TICKS);
        }
        self.run_agent(phase, used, has_synced, waits);
        sample
    }

    fn now(&self) -> Time {
        Time::from_millis(self.tick * 1_000 / TICKS_PER_S)
    }

    fn is_frozen(&self) -> bool {
        let backs_off = self.now() <= self.kernel.backoff_until;
        (self.kernel.freeze || backs_off) && self.planted != Some(Planted::FreezeIgnored)
    }

    fn is_throttled(&self) -> bool {
        self.kernel.throttle && !self.traits.throttle_leaks
    }

    /// The task takes all that it can get.
    fn lent_use(&self, phase: &Phase) -> (Rate, f64) {
        let Some(bytes) = phase.request_bytes.filter(|_| !self.is_frozen()) else {
            return (Rate::default(), 0.0);
        };
        let request = Rate { write_bytes_per_s: bytes, write_iops: 1.0, ..Rate::default() };
        let is_paced = self.agent.is_ok() && self.planted != Some(Planted::FreezeIgnored);
        let pace = self.kernel.limit.filter(|_| is_paced);
        let throttle = self.kernel.limit.filter(|_| self.is_throttled());
        let limits = pace.into_iter().chain(throttle.map(|limit| limit.times(THROTTLE_FACTOR)));
        let alone = 1.0 / request.share_of(self.traits.capacity);
        let iops = limits.map(|limit| 1.0 / request.share_of(limit)).fold(alone, f64::min);
        (request.times(iops), iops / alone)
    }

    fn waits(&self, owner: u64, phase: &Phase, sample: &Sample, random: &mut Seed) -> Waits {
        let mut counts = BTreeMap::<u64, u64>::new();
        if !sample.is_owner_blocked {
            let blocked_ns = self.blocked_ticks as f64 * TICK_S * 1e9;
            counts.extend((blocked_ns > 0.0).then_some((blocked_ns as u64, 1)));
            counts.extend(
                SYNC_DELAYS_NS.iter().filter(|_| sample.sync_share > 0.0).map(|ns| (*ns, 1)),
            );
            for _ in (0..FSYNCS_PER_TICK).filter(|_| phase.is_busy()) {
                let noise = [1.0, 1.0, 1.2, 0.8][random.below(4)]
                    * if random.per_mille(20) { 3.0 } else { 1.0 };
                let usual_ns = FSYNC_NS * noise * phase.slowness * sample.slowdown;
                let stalls = self.traits.owners_stall && random.per_mille(1);
                *counts.entry(if stalls { OWN_STALL_NS } else { usual_ns } as u64).or_default() +=
                    1;
            }
        }
        // As in the kernel, there are few different buckets.
        let bucket = |(ns, count): (u64, u64)| {
            let ns = ns.next_multiple_of(1 << (ns.ilog2() - 5));
            Bucket { low_ns: ns / 10 * 9, high_ns: ns / 10 * 11, count }
        };
        Waits {
            owner: owner.to_string(),
            kind: WaitKind::Fsync,
            buckets: counts.into_iter().map(bucket).collect(),
            is_waiting: sample.is_owner_blocked
                && self.planted != Some(Planted::BlockedOwnerHidden),
        }
    }

    fn start_agent(&mut self, now: Time) {
        self.agent = Ok(match &self.saved {
            Some(saved) => DiskGuard::restore(self.protection, now, saved),
            None => DiskGuard::new(self.protection, now),
        });
    }

    fn run_agent(&mut self, phase: &Phase, used: Rate, has_synced: bool, waits: Vec<Waits>) {
        let now = self.now();
        let lent = match self.planted {
            Some(Planted::LentUseHidden) => Rate::default(),
            Some(Planted::NeverQuiet) => Rate { write_iops: used.write_iops.max(50.0), ..used },
            _ => used,
        };
        let has_overshoot = has_synced && self.planted != Some(Planted::OvershootHidden);
        let mut window =
            Window { lent: lent.times(TICK_S), has_lent_tasks: true, has_overshoot, waits };
        if matches!(self.agent, Err(start) if start <= self.tick) {
            self.start_agent(now);
            window = Window { lent: Rate::default(), waits: Vec::new(), ..window };
        }
        let Ok(guard) = &mut self.agent else { return };
        let exists = match self.planted {
            Some(Planted::SleepersForgotten) => phase.is_busy(),
            Some(Planted::GoneOwnersKept) => true,
            _ => phase.owners_exist(),
        };
        let decision = guard.observe(now, &window, |_| exists);
        if self.tick.is_multiple_of(SAVE_TICKS) && self.planted != Some(Planted::NothingSaved) {
            self.saved = guard.save(now);
        }

        self.kernel = decision;
    }
}
