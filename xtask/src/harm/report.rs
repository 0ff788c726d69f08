//! The results: a line for each owner, job and contender, as text or JSON.

use super::{
    options::{Contender, Row},
    summary::Summary,
};
use anyhow::bail;
use serde::Serialize;
use serde_json::{Value, json};
use std::{fmt, path::Path};

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Bound {
    AtMost(f64),
    AtLeast(f64),
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct Metric {
    /// With its unit, such as `p99_ratio`.
    pub(super) name: &'static str,
    #[serde(flatten)]
    pub(super) summary: Summary,
    /// One for each round, so that the rounds of several runs can be pooled.
    values: Vec<f64>,
    target: Option<Bound>,
    /// Whether the median is within the target.
    met: Option<bool>,
}

impl Metric {
    /// `values`: one for each round.
    pub(super) fn new(
        name: &'static str,
        values: impl IntoIterator<Item = f64>,
        target: Option<Bound>,
    ) -> Self {
        let values = Vec::from_iter(values);
        let summary = Summary::of(values.iter().copied());
        let met = target.map(|target| match target {
            Bound::AtMost(most) => summary.median <= most,
            Bound::AtLeast(least) => summary.median >= least,
        });
        Self { name, summary, values, target, met }
    }
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct Line {
    pub(super) row: Row,
    pub(super) owner: String,
    pub(super) job: String,
    pub(super) contender: Contender,
    pub(super) metrics: Vec<Metric>,
    /// Why there are no metrics.
    pub(super) failure: Option<String>,
    /// The raw measurements, for JSON.
    pub(super) rounds: Value,
}

impl Line {
    pub(super) fn new(row: Row, owner: &str, job: &str, contender: Contender) -> Self {
        let (owner, job) = (owner.to_owned(), job.to_owned());
        Self { row, owner, job, contender, metrics: Vec::new(), failure: None, rounds: Value::Null }
    }

    pub(super) fn with(self, metrics: anyhow::Result<Vec<Metric>>) -> Self {
        match metrics {
            Ok(metrics) => Self { metrics, ..self },
            Err(error) => Self { failure: Some(format!("{error:#}")), ..self },
        }
    }
}

#[derive(Default)]
pub(super) struct Report {
    pub(super) lines: Vec<Line>,
}

impl Report {
    /// Also shows the line on standard error, so that an interrupted run has results.
    pub(super) fn add(&mut self, line: Line) {
        eprintln!("{line}");
        self.lines.push(line);
    }

    /// An error if a measurement failed. A missed target is a result.
    pub(super) fn print(mut self, binaries: &Path, as_json: bool) -> anyhow::Result<()> {
        if self.lines.is_empty() {
            bail!("none of these rows has these jobs; `--help` lists both");
        }
        self.lines
            .sort_by_cached_key(|line| (line.row as u8, line.owner.clone(), line.job.clone()));
        let verdicts = || self.lines.iter().flat_map(|line| &line.metrics).filter_map(|it| it.met);
        let (met, targets) = (verdicts().filter(|met| *met).count(), verdicts().count());
        if as_json {
            let all = json!({ "binaries": binaries, "targets": targets, "met": met, "lines": self.lines });
            println!("{all:#}");
        } else {
            println!("\nMedians of the rounds, with intervals. Ratios are to the owner alone.\n");
            self.lines.iter().for_each(|line| println!("{line}"));
            println!("\n{met} of {targets} targets met by the binaries in {}", binaries.display());
        }
        match self.lines.iter().filter(|line| line.failure.is_some()).count() {
            0 => Ok(()),
            failed => bail!("{failed} of {} measurements failed", self.lines.len()),
        }
    }
}

/// Three significant digits, and counts as they are.
fn number(value: f64) -> String {
    if value.fract() == 0.0 {
        return value.to_string();
    }
    let decimals = [100.0, 10.0].iter().filter(|limit| value.abs() < **limit).count();
    format!("{value:.decimals$}")
}

impl fmt::Display for Metric {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Summary { median, low, high, .. } = self.summary;
        write!(formatter, "{} {}", self.name, number(median))?;
        if low < high {
            write!(formatter, " ({} to {})", number(low), number(high))?;
        }
        let verdict = if self.met == Some(true) { "met" } else { "MISSED" };
        match self.target {
            Some(Bound::AtMost(most)) => write!(formatter, " [<= {} {verdict}]", number(most)),
            Some(Bound::AtLeast(least)) => write!(formatter, " [>= {} {verdict}]", number(least)),
            None => Ok(()),
        }
    }
}

impl fmt::Display for Line {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { row, owner, job, contender, .. } = self;
        write!(formatter, "{row:<9} {owner:<10} {job:<8} {contender:<8}")?;
        self.metrics.iter().try_for_each(|metric| write!(formatter, "  {metric}"))?;
        self.failure.iter().try_for_each(|failure| write!(formatter, "  FAILED: {failure}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_shows_its_target_and_whether_the_median_meets_it() {
        let shown = |target| Metric::new("p99_ratio", [1.5, 45.0, 2.5], Some(target)).to_string();
        assert_eq!(shown(Bound::AtMost(2.0)), "p99_ratio 2.50 (1.50 to 45) [<= 2 MISSED]");
        assert!(shown(Bound::AtLeast(2.0)).ends_with("[>= 2 met]"));
        assert_eq!(Metric::new("none", [], Some(Bound::AtMost(2.0))).met, Some(false));
    }
}
