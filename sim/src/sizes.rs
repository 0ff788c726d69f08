//! `headroom simulate sizes`: how much do lent tasks hold for what they use, and what does that cost them?
//!
//! The jobs of a trace run on idle servers that only lend. The job engine sizes them, the core places and preempts them,
//! and each node runs the agent's reclaimer.

mod arguments;
mod cluster;
mod node;
mod summary;

pub use arguments::{Arguments, SizesError};
pub use summary::{Row, Sizing, Summary};

use std::io;

/// Reads the trace, runs the simulation and prints the result.
///
/// # Errors
/// The trace is invalid or does not suit the nodes, or the result cannot be written.
pub fn run(arguments: &Arguments, out: &mut dyn io::Write, json: bool) -> Result<(), SizesError> {
    let workload = arguments.read()?;
    let replay = |sizing: &Sizing| cluster::Cluster::new(arguments, &workload, *sizing)?.run();
    let rows = arguments.sizing.iter().map(replay).collect::<Result<_, _>>()?;
    let summary = Summary {
        nodes: arguments.nodes,
        jobs: workload.jobs.len(),
        repairs: workload.repairs,
        rows,
    };
    let text = if json {
        serde_json::to_string(&summary).unwrap_or_default()
    } else {
        summary.to_string()
    };
    Ok(writeln!(out, "{text}")?)
}
