//! `seff`: how much of its CPUs and memory a job has used, and why it was slow.

use super::common;
use crate::{
    cluster::Cluster,
    error::{Error, print},
    job::{self, Row},
    request::CLUSTER_NAME,
    syntax::{
        options::{Operands, Table},
        time,
    },
};
use std::ffi::OsString;

const USAGE: &str = "seff JOB";
const OPTIONS: Table = "help,usage,h version,V";

pub(crate) async fn run(arguments: &[OsString], cluster: &Cluster) -> Result<u8, Error> {
    let options = common::parse(USAGE, &[OPTIONS], arguments, Operands::Anywhere)?;
    let [id] = &options.operands[..] else { return Err(Error::Usage("name one job".into())) };
    let rows = job::named(cluster, std::iter::once(&*id.to_string_lossy())).await?;
    if rows.is_empty() {
        return Err(Error::UnknownJob);
    }
    print(&rows.iter().map(report).collect::<Vec<_>>().join("\n")).map(|()| 0)
}

fn memory(mib: f64) -> String {
    if mib < 1_024.0 { format!("{mib:.2} MB") } else { format!("{:.2} GB", mib / 1_024.0) }
}

/// Scripts read its labels, which are those of Slurm's `seff`.
fn report(row: &Row) -> String {
    let (summary, record) = (&row.job.summary, &row.job.record);
    let size = summary.sizes().next().unwrap_or_default();
    let mut lines = vec![format!("Job ID: {}", row.raw_id())];
    lines.extend(row.index.map(|_| format!("Array Job ID: {}", row.id_text())));
    lines.push(format!("Cluster: {CLUSTER_NAME}"));
    lines.push(format!("User/Group: {0}/{0}", record.owner));
    let exit =
        if row.state.is_final() { format!(" (exit code {})", row.exit.0) } else { String::new() };
    lines.push(format!("State: {}{exit}", row.state.long()));
    match (summary.nodes(), size.cpus) {
        (1, 1) => lines.push("Cores: 1".into()),
        (nodes, cpus) => {
            lines.extend([format!("Nodes: {nodes}"), format!("Cores per node: {cpus}")])
        }
    }
    let Some(attempt) = row.attempt.as_deref() else { return lines.join("\n") + "\n" };
    let run_ms = row
        .finished_ms()
        .unwrap_or_else(time::now_ms)
        .saturating_sub(row.started_ms().unwrap_or(u64::MAX));
    let core_s = run_ms as f64 / 1e3 * f64::from(size.cpus);
    let percent = |part: f64, whole: f64| if whole > 0.0 { part / whole * 100.0 } else { 0.0 };
    if let Some(used_s) = attempt.cpu_seconds {
        let [used, core] = [used_s, core_s].map(|seconds| time::long(seconds.round() as u64));
        lines.push(format!("CPU Utilized: {used}"));
        lines.push(format!(
            "CPU Efficiency: {:.2}% of {core} core-walltime",
            percent(used_s, core_s)
        ));
    }
    lines.push(format!("Job Wall-clock time: {}", time::long(row.elapsed_s())));
    if let Some(peak_mib) = attempt.peak_memory_mib {
        let requested_mib = size.memory_mib as f64;
        lines.push(format!("Memory Utilized: {}", memory(peak_mib)));
        lines.push(format!(
            "Memory Efficiency: {:.2}% of {}",
            percent(peak_mib, requested_mib),
            memory(requested_mib)
        ));
    }
    if summary.nodes() > 1 {
        lines.push(format!(
            "Measured on: {}; `headroom inspect {}` has all nodes",
            attempt.hostname, record.number
        ));
    }
    if let Some(found) = attempt.time_use.as_ref().and_then(|it| it.diagnosis.as_ref()) {
        lines.push(format!("Main cause: it {}", found.summary));
    }
    lines.join("\n") + "\n"
}
