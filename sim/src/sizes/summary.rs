//! What the jobs of a replay have held, used and lost.

use crate::schedule::workload::Repairs;
use comfy_table::{CellAlignment, ContentArrangement, Table, presets};
use serde::Serialize;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Sizing {
    /// All that they request, as in Slurm
    Request,
    /// What they use, up to their requests
    Use,
    /// What they use, and they name no memory
    NoMemory,
}

/// Sums over time, in CPU-seconds and MiB-seconds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Totals {
    pub(super) held: [f64; 2],
    pub(super) used: [f64; 2],
    pub(super) lost_cpu_s: f64,
    pub(super) delay_s: f64,
    pub(super) preemptions: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Row {
    pub sizing: Sizing,
    pub cpus_held_over_used: f64,
    /// `None`: the trace has no memory.
    pub memory_held_over_used: Option<f64>,
    /// The share of all CPU time that was thrown away.
    pub work_lost: f64,
    /// Moves count too.
    pub preemptions: u64,
    /// From submission to success, less the undisturbed run time.
    pub mean_delay_s: f64,
}

impl Row {
    pub(super) fn of(sizing: Sizing, totals: Totals, jobs: usize) -> Self {
        let Totals { held, used, lost_cpu_s, delay_s, preemptions } = totals;
        Self {
            sizing,
            cpus_held_over_used: held[0] / used[0],
            memory_held_over_used: (used[1] > 0.0).then(|| held[1] / used[1]),
            work_lost: lost_cpu_s / used[0],
            preemptions,
            mean_delay_s: delay_s / jobs as f64,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Summary {
    pub nodes: u32,
    pub jobs: usize,
    pub repairs: Repairs,
    pub rows: Vec<Row>,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nodes, jobs, repairs, rows } = self;
        let mut table = Table::new();
        table.load_preset(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
        table.set_header([
            "SIZING",
            "CPUS HELD / USED",
            "MEMORY",
            "WORK LOST",
            "PREEMPTIONS",
            "MEAN DELAY",
        ]);
        table
            .column_iter_mut()
            .skip(1)
            .for_each(|column| column.set_cell_alignment(CellAlignment::Right));
        for row in rows {
            let name = clap::ValueEnum::to_possible_value(&row.sizing);
            table.add_row([
                name.map(|it| it.get_name().to_owned()).unwrap_or_default(),
                format!("{:.2}", row.cpus_held_over_used),
                row.memory_held_over_used.map_or_else(|| "-".to_owned(), |it| format!("{it:.2}")),
                format!("{:.2} %", row.work_lost * 100.0),
                row.preemptions.to_string(),
                format!("{:.0} s", row.mean_delay_s),
            ]);
        }
        writeln!(f, "{jobs} jobs on {nodes} nodes; corrected in the trace: {repairs}\n\n{table}")
    }
}
