//! What the guard promises for each phase of a disk.

use super::disk::{HARMLESS_SHARE, Phase, Sample, TICKS_PER_S};

/// The guard may need this long to adapt to a phase, including a restart of the agent.
const SETTLING_S: u64 = 75;
/// Owners that wake up are judged over this time.
const WAKING_S: u64 = 5;
const MAX_BLOCKED_S: u64 = 5;
/// The longest freeze, and a restart of the agent during it.
const MAX_FROZEN_S: u64 = 9;
/// Requests that arrive during more of the time would be in the 99th percentile.
const MAX_SYNC_SHARE: f64 = 0.01;

/// What the disk's earlier phases mean for this one.
#[derive(Clone, Copy, Debug)]
pub(super) struct History {
    /// Its owners have been busy, and still exist.
    pub(super) is_claimed: bool,
    /// They have slept through the last phase.
    pub(super) has_slept: bool,
    /// No lent work can slow them down.
    pub(super) is_harmless: bool,
    pub(super) is_strict: bool,
    pub(super) owners_stall: bool,
}

pub(super) fn check(history: History, phase: &Phase, samples: &[Sample]) -> Result<(), String> {
    let longest_s = |is: fn(&Sample) -> bool| {
        let runs = samples.split(|sample| !is(sample));
        runs.map(<[Sample]>::len).max().unwrap_or_default() as u64 / TICKS_PER_S
    };
    let blocked_s = longest_s(|at| at.is_owner_blocked);
    ensure(blocked_s <= MAX_BLOCKED_S, || {
        format!("the throttle blocked an owner for {blocked_s} s")
    })?;
    let frozen_s = longest_s(|at| at.is_frozen);
    ensure(frozen_s <= MAX_FROZEN_S, || format!("the task was frozen for {frozen_s} s"))?;
    if phase.request_bytes.is_none() {
        return Ok(());
    }
    let lent_share = steady_lent_share(samples);
    let got = || format!("the task got {:.1} % of its speed", lent_share * 100.0);
    if !phase.is_busy() {
        let is_claimed = history.is_claimed && phase.owners_exist();
        return ensure(is_claimed || lent_share >= 0.95, || {
            format!("{}, though no owner uses the disk", got())
        });
    }
    if history.is_claimed && history.has_slept {
        let waking = samples[..(WAKING_S * TICKS_PER_S) as usize].iter().filter(|at| at.has_agent);
        let worst = waking.map(|at| at.slowdown).fold(1.0, f64::max);
        ensure(worst <= 8.0, || format!("owners that woke up were {worst:.1} times slower"))?;
    }
    ensure(lent_share >= least_share(history, phase), got)?;
    let waited = steady_mean(samples, |at| at.sync_share);
    // A disk that is slow by itself has a wider budget, and the owners' own stalls can hide a sync.
    let tolerance = phase.slowness * if history.owners_stall { 2.0 } else { 1.0 };
    ensure(waited <= MAX_SYNC_SHARE * tolerance, || {
        format!("owners waited behind syncs for {:.1} % of the time", waited * 100.0)
    })?;
    let harmed = steady_mean(samples, |at| f64::from(u8::from(at.slowdown > 2.0)));
    ensure(harmed <= 0.1, || format!("owners were harmed for {:.0} % of the time", harmed * 100.0))
}

/// What a task keeps beside busy owners. The budget of `strict` is so near the noise that it also cuts by chance.
fn least_share(history: History, phase: &Phase) -> f64 {
    match (history.is_harmless, phase.syncs) {
        (true, _) if history.is_strict => 0.4,
        (true, _) => 0.8,
        (false, true) => HARMLESS_SHARE / 15.0,
        (false, false) => HARMLESS_SHARE / 3.0,
    }
}

pub(super) fn steady_lent_share(samples: &[Sample]) -> f64 {
    steady_mean(samples, |at| at.lent_share)
}

fn steady_mean(samples: &[Sample], of: fn(&Sample) -> f64) -> f64 {
    let steady = &samples[(SETTLING_S * TICKS_PER_S) as usize..];
    steady.iter().map(of).sum::<f64>() / steady.len() as f64
}

fn ensure(holds: bool, broken: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(broken()) }
}
