//! What a replay has cost its jobs.

use comfy_table::{CellAlignment, ContentArrangement, Table, presets};
use serde::Serialize;
use std::{fmt, time::Duration};

/// Times count from the beginning of the trace. Work is the time that it takes with all of the job's CPUs.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct JobRecord {
    pub(super) submitted: Duration,
    pub(super) finished: Duration,
    /// The work that is in its checkpoint.
    pub(super) saved: Duration,
    pub(super) lost: Duration,
    /// Moves count too.
    pub(super) preemptions: u32,
}

/// The result for one demand.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Row {
    pub demand_percent: u64,
    pub jobs: usize,
    /// The share of jobs that were preempted or moved at least once.
    pub preempted: f64,
    /// The share of all work that had to be done again.
    pub work_lost: f64,
    /// From submission to success.
    pub hours_p50: f64,
    pub hours_p95: f64,
    pub hours_p99: f64,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Summary {
    pub nodes: usize,
    /// How many jobs fit into what owners leave idle, on average.
    pub slots: f64,
    pub seed: u64,
    pub rows: Vec<Row>,
}

impl Row {
    /// `jobs` is not empty, and each has done the work `length`.
    pub(super) fn of(demand_percent: u64, jobs: &[JobRecord], length: Duration) -> Self {
        let mut times: Vec<_> = jobs.iter().map(|job| job.finished - job.submitted).collect();
        times.sort_unstable();
        let hours = |percent: usize| {
            times[(times.len() * percent).div_ceil(100) - 1].as_secs_f64() / 3_600.0
        };
        let lost: Duration = jobs.iter().map(|job| job.lost).sum();
        Self {
            demand_percent,
            jobs: jobs.len(),
            preempted: jobs.iter().filter(|job| job.preemptions > 0).count() as f64
                / jobs.len() as f64,
            work_lost: lost.div_duration_f64(lost + length * jobs.len() as u32),
            hours_p50: hours(50),
            hours_p95: hours(95),
            hours_p99: hours(99),
        }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nodes, slots, seed, rows } = self;
        let mut table = Table::new();
        table.load_preset(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
        table.set_header(["DEMAND", "JOBS", "PREEMPTED", "WORK LOST", "HOURS P50", "P95", "P99"]);
        table.column_iter_mut().for_each(|column| column.set_cell_alignment(CellAlignment::Right));
        for row in rows {
            let counts = [format!("{} %", row.demand_percent), row.jobs.to_string()];
            let shares = [row.preempted, row.work_lost].map(|it| format!("{:.2} %", it * 100.0));
            let hours = [row.hours_p50, row.hours_p95, row.hours_p99].map(|it| format!("{it:.1}"));
            table.add_row(counts.into_iter().chain(shares).chain(hours));
        }
        writeln!(
            f,
            "{nodes} nodes, with idle resources for {slots:.0} jobs on average; seed {seed}\n\n{table}"
        )
    }
}
