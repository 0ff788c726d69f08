//! What the guard promises for each phase.

use super::node::{HARMLESS_SHARE, Phase, Sample, TICKS_PER_S};

/// The guard may need this long to adapt to a phase, including a restart of the agent.
const SETTLING_S: u64 = 75;
const MAX_BLOCKED_S: u64 = 5;
/// The longest freeze, and a restart of the agent during it.
const MAX_FROZEN_S: u64 = 9;

pub(super) fn check(phase: &Phase, samples: &[Sample]) -> Result<(), String> {
    let longest_s = |is: fn(&Sample) -> bool| {
        let runs = samples.split(|sample| !is(sample));
        runs.map(<[Sample]>::len).max().unwrap_or_default() as u64 / TICKS_PER_S
    };
    let (blocked_s, frozen_s) = (longest_s(|at| at.is_owner_blocked), longest_s(|at| at.is_frozen));
    ensure(blocked_s <= MAX_BLOCKED_S, || {
        format!("the throttle blocked the owner for {blocked_s} s")
    })?;
    ensure(frozen_s <= MAX_FROZEN_S, || format!("the task was frozen for {frozen_s} s"))?;
    if phase.request_bytes.is_none() {
        return Ok(());
    }
    let steady = &samples[(SETTLING_S * TICKS_PER_S) as usize..];
    let mean = |of: fn(&Sample) -> f64| steady.iter().map(of).sum::<f64>() / steady.len() as f64;
    let lent_share = mean(|at| at.lent_share);
    let got = || format!("the task got {:.1} % of its speed", lent_share * 100.0);
    if !phase.owner_is_busy {
        return ensure(lent_share >= 0.9, || format!("{}, though the owner was idle", got()));
    }
    ensure(lent_share >= HARMLESS_SHARE / 3.0, got)?;
    let harmed = mean(|at| f64::from(u8::from(at.slowdown > 2.0)));
    ensure(harmed <= 0.1, || {
        format!("the owner was harmed for {:.0} % of the time", harmed * 100.0)
    })
}

fn ensure(holds: bool, broken: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(broken()) }
}
