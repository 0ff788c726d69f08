//! A lower bound on the mean delay. No schedule can beat it, even with perfect knowledge and free
//! preemption.
//!
//! Job k arrives at a, runs for p if nothing slows it, and does work v (thousandths of a CPU times
//! ms) at a rate of at most q. Measure the job's own time while it runs at full speed: let m be the
//! mean own time of its work (p / 2 for even usage), and d its delay, end - a - p. Work at own time
//! s must be done by end - (p - s), so the mean time of all its work is at most a + d + m.
//!
//! The sum of all d is therefore at least S minus the sum of m. Here S is the smallest possible sum
//! of (mean time of work - a) over all ways to do all work within the capacity. Finding S is a
//! transportation problem: a unit of k's work costs (t - a) / v in the slot that starts at t. The
//! start of a slot is earlier than the real time of the work, so the bound stays valid.

use super::{
    prices,
    simplex::{Source, least_cost},
};
use crate::schedule::workload::{Job, Workload};
use thiserror::Error;

/// Maximum number of arcs (jobs times slots).
pub const MAX_ARCS: usize = 400_000_000;
/// The solver visits at most this many arcs and nodes: half a minute of a CPU. Then the bound is
/// lower than it could be.
const MAX_EFFORT: u64 = 1_000_000_000;
/// Costs are integers up to about this size.
const COST_SCALE: f64 = 1e14;

/// The resources that a job is assumed to hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holds {
    /// The full request, for the whole run time: no lending.
    Request,
    /// Only the real usage.
    Usage,
}

/// A lower bound on the mean delay.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LeastDelay {
    /// In milliseconds.
    pub ms: f64,
    /// Whether the problem was solved to the end. Otherwise the bound is lower than it could be.
    pub is_exact: bool,
}

/// The bound could not be computed.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum NoBound {
    /// The problem is too large.
    #[error("the flow bound has {0} arcs, but at most {MAX_ARCS} can be solved; use longer slots")]
    TooLarge(usize),
    #[error("there is no capacity")]
    NoCapacity,
}

struct Part {
    arrives_ms: u64,
    work: i64,
    rate_milli: u64,
    /// Mean own time of the job's work.
    mean_ms: f64,
}

fn part(job: &Job, holds: Holds) -> Part {
    let length = job.profile.length_ms();
    let (arrives_ms, request) = (job.submitted_ms, job.request_cpus_milli);
    let whole = |work: u128| i64::try_from(work).unwrap_or(i64::MAX);
    if holds == Holds::Request {
        let work = whole(u128::from(length) * u128::from(request));
        return Part { arrives_ms, work, rate_milli: request, mean_ms: length as f64 / 2.0 };
    }
    let (mut start, mut moment, mut peak) = (0, 0.0, 0);
    for (end, used) in job.profile.periods() {
        moment += (end - start) as f64 * *used as f64 * (start + end) as f64 / 2.0;
        peak = peak.max(*used);
        start = *end;
    }
    let work = whole(job.profile.work());
    let mean_ms = if work == 0 { 0.0 } else { moment / work as f64 };
    Part { arrives_ms, work, rate_milli: peak, mean_ms }
}

/// A lower bound on the mean delay of all jobs, in milliseconds. `capacity_milli` is the total
/// capacity, and slots are `slot_ms` long. A negative bound is returned as zero.
///
/// # Errors
/// There is no capacity, or the problem is too large.
pub fn least_mean_delay_ms(
    workload: &Workload,
    capacity_milli: u64,
    slot_ms: u64,
    holds: Holds,
) -> Result<LeastDelay, NoBound> {
    if capacity_milli == 0 || slot_ms == 0 {
        return Err(NoBound::NoCapacity);
    }
    let all = workload.jobs.iter().map(|job| part(job, holds));
    // Jobs without work never wait.
    let parts: Vec<_> = all.filter(|part| part.work > 0).collect();
    let work: i128 = parts.iter().map(|part| i128::from(part.work)).sum();
    let last = workload.jobs.iter().map(|job| job.submitted_ms + job.profile.length_ms()).max();
    let busy_ms = u64::try_from(work / i128::from(capacity_milli)).unwrap_or(u64::MAX);
    let slots = (last.unwrap_or(0).saturating_add(busy_ms) / slot_ms + 1) as usize;
    let arcs = slots.saturating_mul(parts.len());
    if arcs > MAX_ARCS {
        return Err(NoBound::TooLarge(arcs));
    }
    let capacity = i64::try_from(capacity_milli.saturating_mul(slot_ms)).unwrap_or(i64::MAX);
    let (waits_ms, is_exact) = least_waits(&parts, &vec![capacity; slots], slot_ms);
    let means: f64 = parts.iter().map(|part| part.mean_ms).sum();
    let ms = ((waits_ms - means) / workload.jobs.len() as f64).max(0.0);
    Ok(LeastDelay { ms, is_exact })
}

/// The smallest sum of all waiting times of work, in milliseconds, and whether it is exact.
fn least_waits(parts: &[Part], slots: &[i64], slot_ms: u64) -> (f64, bool) {
    let dearest = |part: &Part| (slots.len() as f64 * slot_ms as f64) / part.work as f64;
    let scale = COST_SCALE / parts.iter().map(dearest).fold(f64::MIN_POSITIVE, f64::max);
    let sources = parts.iter().map(|part| Source {
        supply: part.work,
        per_slot: i64::try_from(part.rate_milli.saturating_mul(slot_ms)).unwrap_or(i64::MAX),
        from: (part.arrives_ms / slot_ms) as usize,
    });
    let sources: Vec<_> = sources.collect();
    let factors: Vec<_> = parts.iter().map(|part| scale / part.work as f64).collect();
    let cost = |source: usize, slot| {
        let waited = (slot as u64 * slot_ms).saturating_sub(parts[source].arrives_ms);
        // Rounding down keeps the bound valid.
        (waited as f64 * factors[source]) as i64
    };
    match least_cost(&sources, slots, cost, MAX_EFFORT) {
        Ok(least) => (least as f64 / scale, true),
        Err(worth) => (prices::at_least(&sources, slots, cost, &worth) as f64 / scale, false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::workload::{Profile, Repairs};

    fn workload(jobs: &[(u64, u64)]) -> Workload {
        let jobs = jobs.iter().enumerate().map(|(number, (submitted_ms, length))| {
            let mut profile = Profile::default();
            profile.push(*length, 1_000);
            let name = number.to_string();
            let submitted_ms = *submitted_ms;
            Job { name, submitted_ms, request_cpus_milli: 1_000, profile, memory: None }
        });
        Workload::new(jobs.collect(), Repairs::default()).unwrap()
    }

    #[test]
    fn two_jobs_on_one_cpu() {
        // In the best schedule the short job runs first. The long one waits for 10 s, so the mean
        // is 5 s.
        let two = workload(&[(0, 10_000), (0, 100_000)]);
        let bound = |slot| least_mean_delay_ms(&two, 1_000, slot, Holds::Usage).unwrap().ms;
        assert!(bound(100) <= 5_000.0, "{}", bound(100));
        assert!(bound(100) > 4_000.0, "{}", bound(100));
        assert!(bound(1_000) <= bound(100), "longer slots never raise the bound");
        let free = least_mean_delay_ms(&two, 2_000, 100, Holds::Usage);
        assert_eq!(free, Ok(LeastDelay { ms: 0.0, is_exact: true }));
        assert_eq!(least_mean_delay_ms(&two, 0, 100, Holds::Usage), Err(NoBound::NoCapacity));
    }

    #[test]
    fn idle_holdings_do_not_delay_other_jobs() {
        let mut jobs = workload(&[(0, 10_000), (0, 10_000)]);
        for job in &mut jobs.jobs {
            job.request_cpus_milli = 2_000;
        }
        let bound = |holds| least_mean_delay_ms(&jobs, 2_000, 100, holds).unwrap().ms;
        assert_eq!(bound(Holds::Usage), 0.0);
        // Running one job after the other takes 5 s on the mean. A schedule with fractional rates
        // is no better.
        assert!(bound(Holds::Request) > 2_000.0 && bound(Holds::Request) <= 5_000.0);
    }
}
