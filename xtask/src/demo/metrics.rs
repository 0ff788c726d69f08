//! The demo's metrics: for a newcomer as a table, for a program as one JSON object.

use super::phase::Outcome;
use serde::Serialize;
use std::fmt;

#[derive(Serialize)]
pub(super) struct Metrics {
    pub(super) alone: Outcome,
    pub(super) lending: Outcome,
    pub(super) no_reclaim: Outcome,
}

/// A line of the table, with its value in one phase; `None` if it was not measured.
type Row = (&'static str, fn(&Outcome) -> Option<String>);

const ROWS: [Row; 9] = [
    ("of the idle CPU time, the batch job got", |of| {
        (of.lent_cpus > 0.0).then(|| format!("{:.0} %", of.batch_part_of_idle * 100.0))
    }),
    ("the service answers a request, 99th percentile", |of| ms(Some(of.service_request_ms_p99))),
    ("CPU of the node in use", |of| Some(format!("{:.0} %", of.utilization * 100.0))),
    ("CPUs lent to the batch job", |of| Some(format!("{:.2}", of.lent_cpus))),
    ("files that the batch job compressed", |of| Some(of.files_compressed.to_string())),
    ("the service waits for a CPU, 99th percentile", |of| {
        ms(of.service_waits.as_ref()?.wait_ms_p99)
    }),
    ("the service waits for a CPU, sum", |of| ms(Some(of.service_waits.as_ref()?.wait_ms))),
    ("CPUs that other processes used", |of| Some(format!("{:.2}", of.others_cpus))),
    ("steal time of this virtual machine", |of| Some(format!("{:.1} %", of.steal * 100.0))),
];

fn ms(ms: Option<f64>) -> Option<String> {
    ms.map(|ms| format!("{ms:.1} ms"))
}

impl Metrics {
    fn conclusion(&self) -> String {
        let Outcome { lent_cpus, others_cpus, node_cpus, batch_part_of_idle, .. } = self.lending;
        let [alone, lending, no_reclaim] = self.phases().map(|(_, of)| of.service_request_ms_p99);
        match &self.lending.lending_reason {
            _ if lent_cpus > 0.0 => format!(
                "The batch job got {:.0} % of the idle CPU time, and the service's p99 was {lending:.1} ms, against {alone:.1} ms alone and {no_reclaim:.1} ms without reclaim.",
                batch_part_of_idle * 100.0
            ),
            Some(reason) => format!("Nothing was lent: {reason}."),
            None => format!(
                "Nothing was lent, while other processes used {others_cpus:.2} of {node_cpus:.0} CPUs."
            ),
        }
    }

    fn phases(&self) -> [(&'static str, &Outcome); 3] {
        [("alone", &self.alone), ("lending", &self.lending), ("no reclaim", &self.no_reclaim)]
    }
}

impl fmt::Display for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "A service reserves {:.1} of {:.0} CPUs and is mostly idle; {} times it becomes busy.\n",
            self.alone.service_reserved_cpus, self.alone.node_cpus, self.alone.bursts
        )?;
        let mark = |of: &Outcome| if of.is_disturbed() { " *" } else { "" };
        write!(f, "{:<48}", "")?;
        for (name, outcome) in self.phases() {
            write!(f, "{:>14}", format!("{name}{}", mark(outcome)))?;
        }
        writeln!(f)?;
        for (name, value) in ROWS {
            write!(f, "{name:<48}")?;
            for (_, outcome) in self.phases() {
                write!(f, "{:>14}", value(outcome).unwrap_or_else(|| "-".into()))?;
            }
            writeln!(f)?;
        }
        writeln!(f)?;
        if self.phases().iter().any(|(_, outcome)| outcome.is_disturbed()) {
            writeln!(
                f,
                "* Other programs or virtual machines disturbed this phase, twice: do not quote its results."
            )?;
        }
        write!(
            f,
            "Measurement mode: {} (docs/concepts/measuring.md).",
            self.lending.measurement_mode
        )?;
        self.lending.absences.iter().try_for_each(|absence| write!(f, "\n{absence}"))?;
        write!(f, "\n\n{}", self.conclusion())
    }
}
