//! The command `headroom simulate long-jobs`.

use super::{
    arguments::{Arguments, LongJobsError, MAX_JOBS},
    cluster::{Cluster, Workload},
    servers::{Servers, milli},
    summary::{Row, Summary},
};
use crate::seed::Seed;
use headroom_types::resources::Amounts;
use std::{io, time::Duration};

/// Reads the trace, runs the simulation and prints the result.
///
/// # Errors
/// As [`simulate`], or the result cannot be written.
pub fn run(
    arguments: &Arguments,
    out: &mut dyn io::Write,
    json: bool,
) -> Result<(), LongJobsError> {
    let summary = simulate(arguments)?;
    let text = if json {
        serde_json::to_string(&summary).unwrap_or_default()
    } else {
        summary.to_string()
    };
    Ok(writeln!(out, "{text}")?)
}

/// Reads the trace and runs the simulation.
///
/// # Errors
/// The trace is invalid, or does not suit the jobs.
pub fn simulate(arguments: &Arguments) -> Result<Summary, LongJobsError> {
    let servers = Servers::read(arguments)?;
    let request = Amounts::of(milli(arguments.job_cpus), milli(arguments.job_memory_mib));
    let slots = servers.mean_slots(request);
    if slots == 0.0 {
        return Err(LongJobsError::NoServers);
    }
    let replay = |percent: &u64| {
        let arrivals = arrivals(arguments, &servers, slots * *percent as f64 / 100.0)?;
        let workload = Workload {
            request,
            length: arguments.job_time,
            checkpoint: arguments.checkpoint,
            arrivals,
        };
        let jobs = Cluster::new(&servers, &workload)?.run()?;
        Ok(Row::of(*percent, &jobs, workload.length))
    };
    let rows = arguments.demand.iter().map(replay).collect::<Result<_, LongJobsError>>()?;
    Ok(Summary { nodes: servers.all.len(), slots, seed: arguments.seed, rows })
}

/// Random steps, for as many jobs as keep `running` of them at work. The last could just finish within the trace.
fn arrivals(
    arguments: &Arguments,
    servers: &Servers,
    running: f64,
) -> Result<Vec<usize>, LongJobsError> {
    let in_steps = |time: Duration| time.div_duration_f64(servers.step);
    let first = in_steps(arguments.history) as usize;
    let steps =
        servers.steps.saturating_sub(first).saturating_sub(in_steps(arguments.job_time) as usize);
    let count = (running * steps as f64 / in_steps(arguments.job_time)).ceil();
    if count == 0.0 {
        return Err(LongJobsError::NoJobs(servers.step * servers.steps as u32));
    } else if count > MAX_JOBS {
        return Err(LongJobsError::TooManyJobs(count));
    }
    let mut seed = Seed::new(arguments.seed);
    let mut arrivals: Vec<_> = (0..count as usize).map(|_| first + seed.below(steps)).collect();
    arrivals.sort_unstable();
    Ok(arrivals)
}
