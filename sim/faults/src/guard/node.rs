//! The simulated disk, its kernel and the agent's shell around the real controller.

use super::Planted;
use headroom_agent_core::guard::{
    Protection,
    disk::{Decision, DiskGuard, Rate, WaitKind, Waits, Window},
    latency::Bucket,
};
use headroom_allocator_core::time::Time;
use headroom_sim::seed::Seed;

pub(super) const TICKS_PER_S: u64 = 4;
const TICK_S: f64 = 1.0 / TICKS_PER_S as f64;
const FSYNCS_PER_TICK: u64 = 40;
const FSYNC_NS: f64 = 1e6;
const RESTART_TICKS: u64 = 3 * TICKS_PER_S;
/// The owner does not notice lent work that keeps the disk busy for less than this share of the time.
pub(super) const HARMLESS_SHARE: f64 = 0.15;

/// What the owner and the lent task do for a while.
#[derive(Clone, Copy, Debug)]
pub(super) struct Phase {
    pub(super) owner_is_busy: bool,
    /// The disk is so many times slower for the owner, whatever lent work does.
    pub(super) slowness: f64,
    /// `None`: the task rests.
    pub(super) request_bytes: Option<f64>,
    /// The owner's fsync waits for throttled data of the task, as with ext4's `dioread_lock`.
    pub(super) shares_journal: bool,
}

impl Phase {
    pub(super) fn random(random: &mut Seed) -> Self {
        Self {
            owner_is_busy: random.per_mille(750),
            slowness: if random.per_mille(250) { 6.0 } else { 1.0 },
            request_bytes: [None, Some(4_096.0), Some(1_048_576.0), Some(65_536.0)]
                [random.below(4)],
            shares_journal: random.per_mille(150),
        }
    }
}

/// One tick, as the owner and the task saw it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    /// The owner's latency over that without lent work.
    pub(super) slowdown: f64,
    pub(super) is_owner_blocked: bool,
    /// The task's speed over that without a limit.
    pub(super) lent_share: f64,
    pub(super) is_frozen: bool,
}

pub(super) struct Node {
    protection: Protection,
    capacity: Rate,
    /// On cgroup v1 the throttle misses writeback.
    throttle_leaks: bool,
    planted: Option<Planted>,
    tick: u64,
    /// `Err`: the tick at which the next agent starts.
    agent: Result<DiskGuard<u8>, u64>,
    /// What the agent has asked for last, and what the cgroup files say.
    applied: Decision,
    kernel: Decision,
    blocked_ticks: u64,
}

impl Node {
    pub(super) fn new(
        protection: Protection,
        capacity: Rate,
        random: &mut Seed,
        planted: Option<Planted>,
    ) -> Self {
        Self {
            protection,
            capacity,
            throttle_leaks: random.per_mille(300),
            planted,
            tick: 0,
            agent: Err(0),
            applied: Decision::default(),
            kernel: Decision::default(),
            blocked_ticks: 0,
        }
    }

    pub(super) fn tick(&mut self, phase: &Phase, kill_agent: bool, random: &mut Seed) -> Sample {
        self.tick += 1;
        let (used, lent_share) = self.lent_use(phase);
        let is_throttled = self.kernel.throttle && !self.throttle_leaks && !self.kernel.freeze;
        let is_held_back = is_throttled && used.iops > 0.0 && lent_share < 1.0;
        let is_owner_blocked = phase.owner_is_busy && phase.shares_journal && is_held_back;
        let slowdown = 1.0 + 20.0 * (lent_share - HARMLESS_SHARE).max(0.0);
        let sample =
            Sample { slowdown, is_owner_blocked, lent_share, is_frozen: self.kernel.freeze };
        let waits = self.waits(phase, &sample, random);
        if kill_agent {
            self.agent = Err(self.tick + RESTART_TICKS);
        }
        self.run_agent(used, waits);
        sample
    }

    /// The task takes all that it can get.
    fn lent_use(&self, phase: &Phase) -> (Rate, f64) {
        let Some(bytes) = phase.request_bytes.filter(|_| !self.kernel.freeze) else {
            return (Rate::default(), 0.0);
        };
        let most_iops = |rate: Rate| rate.iops.min(rate.bytes_per_s / bytes);
        let throttle = self.kernel.limit.filter(|_| self.kernel.throttle && !self.throttle_leaks);
        let alone = most_iops(self.capacity);
        let iops = throttle.map_or(alone, |limit| alone.min(most_iops(limit)));
        (Rate { bytes_per_s: iops * bytes, iops }, iops / alone)
    }

    fn waits(&mut self, phase: &Phase, sample: &Sample, random: &mut Seed) -> Waits<u8> {
        let bucket =
            |ns: f64| Bucket { low_ns: (ns * 0.9) as u64, high_ns: (ns * 1.1) as u64, count: 1 };
        let mut buckets = Vec::new();
        if sample.is_owner_blocked {
            self.blocked_ticks += 1;
        } else {
            let blocked_ns = std::mem::take(&mut self.blocked_ticks) as f64 * TICK_S * 1e9;
            buckets.extend((blocked_ns > 0.0).then(|| bucket(blocked_ns)));
            for _ in (0..FSYNCS_PER_TICK).filter(|_| phase.owner_is_busy) {
                let noise = [1.0, 1.0, 1.2, 0.8][random.below(4)]
                    * if random.per_mille(20) { 3.0 } else { 1.0 };
                buckets.push(bucket(FSYNC_NS * noise * phase.slowness * sample.slowdown));
            }
        }
        let is_waiting =
            sample.is_owner_blocked && self.planted != Some(Planted::BlockedOwnerHidden);
        Waits { owner: 0, kind: WaitKind::Fsync, buckets, is_waiting }
    }

    fn run_agent(&mut self, used: Rate, waits: Waits<u8>) {
        let now = Time::from_millis(self.tick * 1_000 / TICKS_PER_S);
        let guard = match &mut self.agent {
            Ok(guard) => guard,
            Err(start) if *start > self.tick => return,
            Err(_) => {
                self.agent = Ok(DiskGuard::new(self.protection, now));
                self.applied = Decision::default();
                if self.planted != Some(Planted::LimitsNotCleared) {
                    self.kernel = Decision::default();
                }
                return;
            }
        };
        let used = match self.planted {
            Some(Planted::LentUseHidden) => Rate::default(),
            Some(Planted::NeverQuiet) => Rate { iops: used.iops.max(50.0), ..used },
            _ => used,
        };
        let (lent_bytes, lent_requests) =
            ((used.bytes_per_s * TICK_S) as u64, (used.iops * TICK_S) as u64);
        let window = Window { lent_bytes, lent_requests, has_lent_tasks: true, waits: vec![waits] };
        let mut decision = guard.observe(now, &window);
        decision.freeze &= self.planted != Some(Planted::FreezeIgnored);
        // As the agent does, it writes only what has changed.
        if std::mem::replace(&mut self.applied, decision) != decision {
            self.kernel = decision;
        }
    }
}
