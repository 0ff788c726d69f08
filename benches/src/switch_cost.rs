//! Cost of the scheduler program per context switch: its time minus that of an empty program.

use crate::error::BenchError;
use headroom_agent_measure::probe::cost;
use nix::unistd::geteuid;
use serde::Serialize;

const ROUNDS: u32 = 21;
const QUICK_ROUNDS: u32 = 5;

/// Medians over all rounds, in nanoseconds per context switch.
#[derive(Clone, Debug, Serialize)]
pub struct Measured {
    /// Number of rounds. Each times the empty program and then the scheduler program.
    pub rounds: u32,
    /// Number of context switches timed in all rounds.
    pub switches: u64,
    /// Time of the empty program: the cost of the hook and of the timing itself.
    pub empty_ns: f64,
    /// Time of the scheduler program.
    pub sched_ns: f64,
    /// Median of the differences between the two programs.
    pub net_ns: f64,
    /// Smallest difference of a round.
    pub net_min_ns: f64,
    /// Largest difference of a round.
    pub net_max_ns: f64,
}

/// Lets the kernel time both programs while two threads wake each other in turn.
///
/// # Errors
/// [`BenchError::Absent`] without root. Otherwise a program could not be loaded or attached.
pub fn measure(quick: bool) -> Result<Measured, BenchError> {
    if !geteuid().is_root() {
        return Err(BenchError::Absent("loading kernel programs needs root".to_owned()));
    }
    let rounds = if quick { QUICK_ROUNDS } else { ROUNDS };
    let report = cost::measure(rounds).map_err(|error| BenchError::Absent(error.to_string()))?;
    Ok(Measured {
        rounds: report.rounds,
        switches: report.switches,
        empty_ns: report.empty_ns,
        sched_ns: report.sched_ns,
        net_ns: report.net_ns,
        net_min_ns: report.net_range_ns.0,
        net_max_ns: report.net_range_ns.1,
    })
}
