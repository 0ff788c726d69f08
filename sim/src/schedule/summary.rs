//! Summarizes a simulation, and adds the bounds.

use super::{
    Policy, Record, Setup,
    workload::{Repairs, Workload},
};
use crate::schedule::bound::{
    flow::{self, Holds},
    peak,
    slots::{self, Order},
};
use serde::Serialize;
use std::time::Duration;

/// Classes of jobs by run time at full speed. Each contains jobs below its limit, in seconds.
const CLASSES: [(&str, u64); 5] = [
    ("under 1 min", 60),
    ("under 10 min", 600),
    ("under 1 h", 3_600),
    ("under 12 h", 43_200),
    ("longer", u64::MAX / 1_000),
];

/// Mean and quantiles over all jobs, in seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Distribution {
    pub mean_s: f64,
    pub p50_s: f64,
    pub p90_s: f64,
    pub p99_s: f64,
    pub max_s: f64,
}

impl Distribution {
    /// Computes the distribution of times in milliseconds. `None` if there are none.
    #[must_use]
    pub fn of(mut all_ms: Vec<u64>) -> Option<Self> {
        all_ms.sort_unstable();
        let last = all_ms.last()?;
        // The nearest-rank method.
        let rank = |part: f64| ((all_ms.len() as f64 * part).ceil() as usize).max(1) - 1;
        let at = |part| all_ms[rank(part)] as f64 / 1e3;
        let sum: u128 = all_ms.iter().map(|ms| u128::from(*ms)).sum();
        Some(Self {
            mean_s: sum as f64 / all_ms.len() as f64 / 1e3,
            p50_s: at(0.5),
            p90_s: at(0.9),
            p99_s: at(0.99),
            max_s: *last as f64 / 1e3,
        })
    }
}

/// Jobs with a similar run time.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct SizeClass {
    /// Name of the class.
    pub length: &'static str,
    /// Number of jobs.
    pub jobs: usize,
    /// Time from submission to the first launch.
    pub wait: Option<Distribution>,
    /// Time from submission to the end, without the run time at full speed.
    pub delay: Option<Distribution>,
}

/// Bounds that no schedule can beat, and reference schedules. If a value is absent, `notes` has the
/// reason.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Bounds {
    /// CPU-hours that all jobs use: a lower bound on what must be held.
    pub used_cpu_hours: f64,
    /// CPU-hours held by the peak oracle, which covers each node's usage of the next
    /// `peak_horizon_s`. The jobs stay on the nodes where they ran.
    pub peak_oracle_cpu_hours: f64,
    /// Horizon of the peak oracle.
    pub peak_horizon_s: u64,
    /// Lower bound on the mean delay of any schedule that holds the full requests.
    pub delay_without_lending_s: Option<f64>,
    /// Lower bound on the mean delay of any schedule.
    pub delay_s: Option<f64>,
    /// Length of the time slots for these two bounds.
    pub slot_s: u64,
    /// Mean delay with first come, first served, and one job per node.
    pub fcfs_s: Option<f64>,
    /// Mean delay with shortest job first, known run times, and one job per node.
    pub sjf_s: Option<f64>,
    /// Mean delay with shortest remaining time first, known run times, free preemption, and one job
    /// per node.
    pub srpt_s: Option<f64>,
    /// Why values are absent.
    pub notes: Vec<String>,
}

/// The results of a simulation.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Summary {
    pub policy: Policy,
    /// Whether idle resources were lent.
    pub reclaim: bool,
    /// Number of nodes.
    pub nodes: usize,
    /// CPUs of each node.
    pub node_cpus: f64,
    /// Number of frameworks.
    pub frameworks: usize,
    /// Seed for distributing the jobs.
    pub seed: u64,
    /// Length of a step.
    pub step_s: f64,
    /// Number of simulated jobs.
    pub jobs: usize,
    /// Corrected errors of the trace.
    pub repairs: Repairs,
    /// End of the last job.
    pub makespan_h: f64,
    /// CPU-hours held, by the core's ledger.
    pub held_cpu_hours: f64,
    /// CPU-hours used, by the core's ledger.
    pub used_cpu_hours: f64,
    /// The main result: CPU-hours held per CPU-hour used.
    pub held_over_used: Option<f64>,
    /// CPU-hours lent.
    pub lent_cpu_hours: f64,
    /// The results for memory. Absent if the trace has none.
    pub memory: Option<MemoryMetrics>,
    /// Used share of all nodes' CPUs, until the end of the last job.
    pub utilisation: f64,
    /// Time from submission to the first launch.
    pub wait: Option<Distribution>,
    /// Time from submission to the end, without the run time at full speed. It includes waiting,
    /// slow progress and repeated work.
    pub delay: Option<Distribution>,
    /// Waits and delays by class of run time.
    pub classes: Vec<SizeClass>,
    /// Number of jobs whose first launch was on lent resources.
    pub began_lent: usize,
    /// Number of promotions from lent to guaranteed resources.
    pub promotions: u64,
    /// Number of tasks killed by the reclaimer.
    pub evictions: u64,
    /// Number of tasks killed by their framework to restart them on a free node.
    pub moves: u64,
    /// CPU-hours of work lost by evictions and moves.
    pub lost_cpu_hours: f64,
    /// Lost work divided by finished work.
    pub lost_share: f64,
    /// Mean of Jain's index over the holdings of frameworks with jobs. Absent for one framework.
    pub jain: Option<f64>,
    /// Mean change of lendable CPU per step, divided by the capacity.
    pub churn: f64,
    /// Number of offers.
    pub offers: u64,
    /// Number of declined offers.
    pub declined: u64,
    /// Number of rescinded offers.
    pub rescinded: u64,
    /// Bounds and reference schedules.
    pub bounds: Bounds,
}

/// Results for memory, in the trace's unit.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct MemoryMetrics {
    /// Memory of each node.
    pub node: f64,
    /// Amount-hours held, by the core's ledger.
    pub held_hours: f64,
    /// Amount-hours used, by the core's ledger.
    pub used_hours: f64,
    /// Amount-hours held per amount-hour used.
    pub held_over_used: Option<f64>,
    /// Amount-hours lent.
    pub lent_hours: f64,
    /// Used share of all nodes' memory, until the end of the last job.
    pub utilisation: f64,
    /// Number of tasks killed because their node ran out of memory.
    pub evictions: u64,
    /// Seconds during which tasks used more memory than their node has, summed over all nodes.
    pub short_s: f64,
    /// Amount-hours that all jobs use: a lower bound on what must be held.
    pub least_hours: f64,
    /// Amount-hours held by the peak oracle (see [`Bounds`]).
    pub peak_oracle_hours: f64,
}

const ROUGH: &str = "the lower bounds on the delay are valid, but lower than they could be";
const MILLI_MS_PER_HOUR: f64 = 1e3 * 3_600e3;

/// Summarizes a simulation. `slot`: length of the time slots for the flow bound, or `None` to omit
/// it. `horizon`: that of the peak oracle.
#[must_use]
pub fn summarise(
    setup: &Setup,
    workload: &Workload,
    record: &Record,
    slot: Option<Duration>,
    horizon: Duration,
) -> Summary {
    let waits = record.jobs.iter().filter_map(|job| job.wait_ms).collect();
    let delays = record.jobs.iter().filter_map(|job| job.delay_ms).collect();
    let step_h = setup.step.as_secs_f64() / 3_600.0;
    let ledger = record.ledger;
    let capacity_milli = setup.node_cpus_milli as f64 * setup.nodes as f64;
    let done = record.done_cpu_ns as f64;
    let lost = record.lost_cpu_ns as f64;
    let span_ms = record.ended_ms.max(1) as f64;
    Summary {
        policy: setup.policy,
        reclaim: setup.reclaim,
        nodes: setup.nodes,
        node_cpus: setup.node_cpus_milli as f64 / 1e3,
        frameworks: setup.frameworks(),
        seed: setup.seed,
        step_s: setup.step.as_secs_f64(),
        jobs: workload.jobs.len(),
        repairs: workload.repairs,
        makespan_h: span_ms / 3_600e3,
        held_cpu_hours: ledger.held_cpus * step_h,
        used_cpu_hours: ledger.used_cpus * step_h,
        held_over_used: ledger.held_over_used_cpus(),
        lent_cpu_hours: ledger.lent_cpus * step_h,
        memory: memory(setup, workload, record, horizon),
        utilisation: (done + lost) / 1e3 / (capacity_milli * span_ms),
        wait: Distribution::of(waits),
        delay: Distribution::of(delays),
        classes: classes(workload, record),
        began_lent: record.jobs.iter().filter(|job| job.began_lent).count(),
        promotions: record.promotions,
        evictions: record.evictions,
        moves: record.moves,
        lost_cpu_hours: lost / 1e9 / 3_600.0,
        lost_share: if done > 0.0 { lost / done } else { 0.0 },
        jain: (record.jain_steps > 0).then(|| record.jain_sum / record.jain_steps as f64),
        churn: record.lendable_moved_milli as f64 / (capacity_milli * ledger.steps.max(1) as f64),
        offers: record.offers,
        declined: record.declined,
        rescinded: record.rescinded,
        bounds: bounds(setup, workload, record, slot, horizon),
    }
}

fn memory(
    setup: &Setup,
    workload: &Workload,
    record: &Record,
    horizon: Duration,
) -> Option<MemoryMetrics> {
    let node = setup.node_memory_milli? as f64 / 1e3;
    let step_h = setup.step.as_secs_f64() / 3_600.0;
    let hours = |mib_steps: f64| setup.from_core_memory(mib_steps) * step_h;
    let (ledger, steps) = (record.ledger, peak_steps(setup, horizon));
    let peaks = record.memory_series.iter().map(|node| peak::held(node.values(), steps));
    let used = workload.jobs.iter().filter_map(|job| Some(job.memory.as_ref()?.profile.work()));
    let span_h = record.ended_ms.max(1) as f64 / 3_600e3;
    Some(MemoryMetrics {
        node,
        held_hours: hours(ledger.held_memory_mib),
        used_hours: hours(ledger.used_memory_mib),
        held_over_used: (ledger.used_memory_mib > 0.0)
            .then(|| ledger.held_memory_mib / ledger.used_memory_mib),
        lent_hours: hours(ledger.lent_memory_mib),
        utilisation: hours(ledger.used_memory_mib) / (node * setup.nodes as f64 * span_h),
        evictions: record.memory_evictions,
        short_s: record.memory_short_ms as f64 / 1e3,
        least_hours: used.sum::<u128>() as f64 / MILLI_MS_PER_HOUR,
        peak_oracle_hours: hours(peaks.sum::<u128>() as f64 / 1e3),
    })
}

/// Horizon of the peak oracle in steps.
fn peak_steps(setup: &Setup, horizon: Duration) -> usize {
    (horizon.as_secs_f64() / setup.step.as_secs_f64()).round() as usize
}

fn classes(workload: &Workload, record: &Record) -> Vec<SizeClass> {
    let mut from = 0;
    let class = |(length, below): (&'static str, u64)| {
        let range = from * 1_000..below * 1_000;
        from = below;
        let both = workload.jobs.iter().zip(&record.jobs);
        let of = both.filter(|(job, _)| range.contains(&job.profile.length_ms()));
        let of: Vec<_> = of.map(|(_, record)| record).collect();
        SizeClass {
            length,
            jobs: of.len(),
            wait: Distribution::of(of.iter().filter_map(|job| job.wait_ms).collect()),
            delay: Distribution::of(of.iter().filter_map(|job| job.delay_ms).collect()),
        }
    };
    CLASSES.into_iter().map(class).collect()
}

fn bounds(
    setup: &Setup,
    workload: &Workload,
    record: &Record,
    slot: Option<Duration>,
    horizon: Duration,
) -> Bounds {
    let mut notes = Vec::new();
    let work: u128 = workload.jobs.iter().map(|job| job.profile.work()).sum();
    let steps = peak_steps(setup, horizon);
    let held: u128 = record.series.iter().map(|node| peak::held(node.values(), steps)).sum();
    let slot_ms = slot.map(|slot| u64::try_from(slot.as_millis()).unwrap_or(u64::MAX));
    let capacity = setup.node_cpus_milli.saturating_mul(setup.nodes as u64);
    let mut least = |holds| match slot_ms {
        None => {
            notes.push("the flow bound was disabled (--bound-slot 0s)".to_owned());
            None
        }
        Some(slot_ms) => match flow::least_mean_delay_ms(workload, capacity, slot_ms, holds) {
            Ok(least) => {
                if !least.is_exact {
                    notes.push(format!(
                        "{ROUGH}; longer slots (--bound-slot) are solved to the end"
                    ));
                }
                Some(least.ms / 1e3)
            }
            Err(why) => {
                notes.push(why.to_string());
                None
            }
        },
    };
    let (without, with) = (least(Holds::Request), least(Holds::Usage));
    // The reference schedules run one job per node, so each job must need a whole node.
    let whole = workload.jobs.iter().all(|job| job.request_cpus_milli == setup.node_cpus_milli);
    if !whole {
        notes.push("FCFS, SJF and SRPT need jobs that each request a whole node".to_owned());
    }
    notes.dedup();
    let queue = |order| {
        let delay = whole.then(|| slots::mean_delay_ms(workload, setup.nodes, order)).flatten();
        delay.map(|ms| ms / 1e3)
    };
    Bounds {
        used_cpu_hours: work as f64 / MILLI_MS_PER_HOUR,
        peak_oracle_cpu_hours: held as f64 / 1e3 * setup.step.as_secs_f64() / 3_600.0,
        peak_horizon_s: horizon.as_secs(),
        delay_without_lending_s: without,
        delay_s: with,
        slot_s: slot.map_or(0, |slot| slot.as_secs()),
        fcfs_s: queue(Order::Fcfs),
        sjf_s: queue(Order::Sjf),
        srpt_s: queue(Order::Srpt),
        notes,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_use_the_nearest_rank() {
        let spread = Distribution::of((1..=100).rev().map(|s| s * 1_000).collect()).unwrap();
        let expected =
            Distribution { mean_s: 50.5, p50_s: 50.0, p90_s: 90.0, p99_s: 99.0, max_s: 100.0 };
        assert_eq!(spread, expected);
        assert_eq!(Distribution::of(vec![]), None);
        assert_eq!(Distribution::of(vec![7]).unwrap().p99_s, 0.007);
    }
}
