//! The command `headroom simulate pack`.

use super::{
    Arrival, Packing, Summary, arrivals,
    metrics::pack,
    placer::{Chance, Core, amounts},
};
use crate::trace::{self, TraceError};
use comfy_table::{CellAlignment, ContentArrangement, Table, presets};
use headroom_allocator_core::machine::Refusal;
use std::{fmt::Write as _, io, io::Write, path::PathBuf};
use thiserror::Error;

/// Place pods that never end on nodes with GPUs, and show how many GPUs can be allocated
///
/// The trace is Alibaba's openb: a file of pods and a file of nodes. Pods arrive in random order
/// until they have requested more than the cluster has. docs/guides/simulating-schedules.md explains the metrics.
#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    /// The pods (plain, .xz, .gz), with the columns name, cpu_milli, memory_mib, num_gpu,
    /// gpu_milli, ...
    #[arg(long, value_name = "FILE")]
    pub pods: PathBuf,
    /// The nodes, with the columns sn, cpu_milli, memory_mib, gpu, ...
    #[arg(long, value_name = "FILE")]
    pub nodes: PathBuf,
    /// Stop after this percentage of the cluster's GPUs has been requested
    #[arg(long, value_name = "PERCENT", default_value_t = 130)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=1_000))]
    pub until: u64,
    /// Seed for the order of the pods
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Omit pods that request part of a GPU
    #[arg(long)]
    pub whole_gpus: bool,
}

/// Where and how to print the result.
pub struct RunContext<'a> {
    /// Receives the result.
    pub out: &'a mut dyn Write,
    /// Prints JSON instead of a table.
    pub json: bool,
}

/// The simulation failed.
#[derive(Debug, Error)]
pub enum PackError {
    /// A file could not be read.
    #[error(transparent)]
    Trace(#[from] TraceError),
    /// The trace contains no GPUs or no pods that request them.
    #[error("{0}")]
    Empty(String),
    /// The core rejected a command, which should never happen.
    #[error("the core rejected a command of the simulation: {0}")]
    Refused(#[from] Refusal),
    /// The result could not be written.
    #[error("cannot write the result: {0}")]
    Write(#[from] io::Error),
}

/// Reads the trace, runs the simulation and prints the result.
///
/// # Errors
/// A file is invalid, or the result cannot be written.
pub fn run(arguments: &Arguments, surroundings: &mut RunContext<'_>) -> Result<(), PackError> {
    let summary = simulate(arguments)?;
    let text = if surroundings.json {
        serde_json::to_string(&summary).unwrap_or_default() + "\n"
    } else {
        table(&summary)
    };
    Ok(surroundings.out.write_all(text.as_bytes())?)
}

/// Reads the trace and runs the simulation.
///
/// # Errors
/// A file is invalid.
pub fn simulate(arguments: &Arguments) -> Result<Summary, PackError> {
    let nodes = trace::read_nodes(&arguments.nodes)?;
    let mut pods: Vec<_> = trace::read_pods(&arguments.pods)?.iter().map(Arrival::of).collect();
    if arguments.whole_gpus {
        pods.retain(|pod| !pod.shares());
    }
    let gpus: u64 = nodes.iter().map(|node| node.gpus).sum();
    if gpus == 0 {
        let file = arguments.nodes.display();
        return Err(PackError::Empty(format!("{file}: no node has a GPU")));
    }
    if !pods.iter().any(|pod| pod.asked_gpus_milli > 0) {
        let file = arguments.pods.display();
        return Err(PackError::Empty(format!("{file}: no pod requests a GPU")));
    }
    let until = gpus.saturating_mul(10).saturating_mul(arguments.until);
    let coming = arrivals(&pods, until, arguments.seed);
    let free: Vec<_> = nodes.iter().map(amounts).collect();
    let rows = pack(&mut Core::new(&nodes)?, &coming, free.clone(), &pods)?;
    let mut packings = vec![Packing { placer: "headroom", rows }];
    let sharing = pods.iter().filter(|pod| pod.shares()).count();
    let [coming, whole] = [&coming, &pods]
        .map(|pods| pods.iter().map(|pod| pod.with_whole_gpus()).collect::<Vec<_>>());
    if sharing > 0 {
        let rows = pack(&mut Core::new(&nodes)?, &coming, free.clone(), &whole)?;
        packings.push(Packing { placer: "headroom, whole GPUs", rows });
    }
    let rows = pack(&mut Chance::new(&nodes, arguments.seed), &coming, free, &whole)?;
    packings.push(Packing { placer: "random", rows });
    Ok(Summary {
        nodes: nodes.len(),
        gpus,
        pods: pods.len(),
        sharing,
        seed: arguments.seed,
        packings,
    })
}

fn table(summary: &Summary) -> String {
    let Summary { nodes, gpus, pods, sharing, seed, packings } = summary;
    let mut text = format!(
        "{pods} pods, {sharing} of them request part of a GPU; {nodes} nodes, {gpus} GPUs; seed {seed}\n\n"
    );
    let mut table = Table::new();
    table.load_preset(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(["PLACED BY", "ASKED", "ALLOCATED", "HELD", "FRAGMENTED", "PODS", "LEFT OUT"]);
    table.column_iter_mut().skip(1).for_each(|column| {
        column.set_cell_alignment(CellAlignment::Right);
    });
    let percent = |part: f64| format!("{:.1} %", part * 100.0);
    for packing in packings {
        for row in &packing.rows {
            table.add_row([
                packing.placer.to_owned(),
                percent(row.asked),
                percent(row.allocated),
                percent(row.held),
                row.fragmented.map_or("-".to_owned(), percent),
                row.pods.to_string(),
                row.left_out.to_string(),
            ]);
        }
    }
    let _ = writeln!(text, "{table}");
    text
}
