//! The metrics of both phases: as a table, or as one JSON object.

use super::{nodes::Share, phase::Outcome};
use serde::Serialize;
use std::fmt;

/// Above this part of the machine used by programs outside of the demo, the times are theirs too.
const DISTURBED: f64 = 0.1;

#[derive(Serialize)]
pub(super) struct Metrics {
    cores: usize,
    nodes: [Share; 3],
    without_lending: Outcome,
    with_lending: Outcome,
    /// The Spark job's time with lending, as a part of its time without.
    spark_time_ratio: f64,
}

/// A line of the table, with its value in one phase.
type Row = (&'static str, fn(&Outcome) -> String);

const ROWS: [Row; 8] = [
    ("Spark counts primes", |of| format!("{:.0} s", of.spark_s)),
    ("MPI computes pi", |of| format!("{:.0} s", of.mpi_s)),
    ("a Mesos framework computes a checksum", |of| format!("{:.0} s", of.mesos_s)),
    ("Spark's executors", |of| match of.executors.lent {
        0 => of.executors.all.to_string(),
        lent => format!("{}, {lent} lent", of.executors.all),
    }),
    ("CPU of the machine in use", |of| format!("{:.0} %", of.utilization * 100.0)),
    ("requests to the web service", |of| of.web.requests.to_string()),
    ("of these, failed", |of| of.web.failed.to_string()),
    ("the web service answers, 99th percentile", |of| format!("{:.1} ms", of.web.latency_ms_p99)),
];

impl Metrics {
    pub(super) fn new(
        cores: usize,
        nodes: [Share; 3],
        [without_lending, with_lending]: [Outcome; 2],
    ) -> Self {
        let spark_time_ratio = with_lending.spark_s / without_lending.spark_s;
        Self { cores, nodes, without_lending, with_lending, spark_time_ratio }
    }
}

impl fmt::Display for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [web, batch, science] = self.nodes.map(|node| node.cores);
        writeln!(
            f,
            "Three nodes share {} cores: the web team's has {web:.2} of them, the batch team's {batch:.2}, the science \
             team's {science:.2}.\nThe web service has reserved its whole node, and uses little of it. The jobs start \
             together.\n",
            self.cores
        )?;
        writeln!(f, "{:<44}{:>17}{:>17}", "", "without lending", "with lending")?;
        for (name, value) in ROWS {
            let [without, with] = [&self.without_lending, &self.with_lending].map(value);
            writeln!(f, "{name:<44}{without:>17}{with:>17}")?;
        }
        write!(
            f,
            "\nWith lending, the Spark job took {:.2} of its time without.",
            self.spark_time_ratio
        )?;
        let others = self.without_lending.others_cpus.max(self.with_lending.others_cpus);
        if others > self.cores as f64 * DISTURBED {
            write!(
                f,
                "\nOther programs used {others:.1} CPUs during the run: do not quote these results."
            )?;
        }
        Ok(())
    }
}
