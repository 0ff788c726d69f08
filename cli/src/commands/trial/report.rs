//! Prints what a trial has found.

use std::time::Duration;

use serde::Serialize;

use crate::render::output::{Output, Tone};
use crate::render::table::{self, Column, Item};
use crate::{amount, duration};
use headroom_proto::v1::{Trial, TrialRow};
use headroom_trial::resources::{Cause, Resources};
use headroom_trial::statistics::{self, Comparison, Verdict};
use headroom_trial::window::Pair;

#[derive(Debug, Serialize)]
pub(super) struct Report<'a> {
    node: &'a str,
    window_ms: u64,
    /// Why it ended before its time. Null: it did not.
    ended_early: Option<String>,
    #[serde(flatten)]
    resources: Resources,
    /// Null: no harm was found.
    cause: Option<Cause>,
    /// In milliseconds. Empty: there was no probe.
    probe: Vec<Comparison>,
    /// The part of the idle CPU time that lent tasks used. Null: nothing was idle.
    idle_used: Option<f64>,
    /// CPUs that lent tasks used on average while they ran.
    lent_cpus: f64,
    pairs: &'a [Pair],
}

impl<'a> Report<'a> {
    pub(super) fn of(
        node: &'a str,
        window: Duration,
        pairs: &'a [Pair],
        ended_early: Option<String>,
    ) -> Self {
        let sum = |of: fn(&Pair) -> f64| pairs.iter().map(of).sum::<f64>();
        let (lent, idle) =
            (sum(|pair| pair.beside_lent.lent_cpu_s), sum(|pair| pair.beside_lent.idle_cpu_s));
        let time = window.as_secs_f64() * pairs.len() as f64;
        let (resources, probe) =
            (Resources::of(pairs, window.as_secs_f64()), statistics::probe(pairs));
        let cause = resources.cause(pairs, probe.iter().any(|it| it.verdict == Verdict::Harmed));
        Report {
            node,
            window_ms: duration::millis(window),
            ended_early,
            resources,
            cause,
            probe,
            idle_used: (idle > 0.0).then(|| (lent / idle).min(1.0)),
            lent_cpus: if time > 0.0 { lent / time } else { 0.0 },
            pairs,
        }
    }

    pub(super) fn page(&self, output: Output) -> String {
        let mut lines = Vec::new();
        if let Some(why) = &self.ended_early {
            lines.push(format!(
                "The trial ended after {} pairs of windows: {why}.",
                self.pairs.len()
            ));
        }
        if self.resources.all().chain(&self.probe).next().is_none() {
            lines.push(
                "No service was measured in two neighbouring windows, so nothing can be said."
                    .into(),
            );
            return lines.join("\n");
        }
        lines.push(self.tables(output));
        let answers =
            self.pairs.iter().flat_map(|pair| [pair.beside_lent.answers, pair.alone.answers]);
        let failed: usize = answers.flatten().map(|answers| answers.failed).sum();
        if failed > 0 {
            lines.push(format!("{failed} requests of the probe failed; each counts as 5 s."));
        }
        lines.push(format!("\n{}", self.summary()));
        lines.join("\n")
    }

    /// For the web UI.
    pub(super) fn record(&self) -> Trial {
        let rows = self.metrics().into_iter().flat_map(|(metric, rows, print)| {
            rows.iter().map(move |it| TrialRow {
                metric: metric.to_owned(),
                name: it.name.clone(),
                beside_lent: print(it.beside_lent),
                alone: print(it.alone),
                verdict: verdict(it.verdict).0.to_owned(),
            })
        });
        let (hostname, summary) = (self.node.to_owned(), self.summary());
        Trial { hostname, summary, rows: rows.collect(), finished_ms: 0 }
    }

    fn metrics(&self) -> [(&'static str, &[Comparison], Print); 6] {
        let millis: Print = |ms| format!("{ms:.2} ms");
        let Resources { cpu, disk, fsync, page_cache, network } = &self.resources;
        [
            ("WAITED FOR A CPU", cpu, |share| format!("{:.2} %", 100.0 * share)),
            ("DISK LATENCY", disk, millis),
            ("FSYNC TIME", fsync, millis),
            ("PAGE CACHE REFAULTS", page_cache, |pages| format!("{pages:.0}/s")),
            ("NETWORK THROUGHPUT", network, |bytes| format!("{:.2} MB/s", bytes / 1e6)),
            ("RESPONSE", &self.probe, millis),
        ]
    }

    fn tables(&self, output: Output) -> String {
        let shown = self.metrics().into_iter().filter(|(_, rows, _)| !rows.is_empty());
        let shown = shown.map(|(heading, rows, print)| table(heading, rows, print, output));
        shown.collect::<Vec<_>>().join("\n\n")
    }

    fn summary(&self) -> String {
        let all = || self.resources.all().chain(&self.probe);
        let count = |verdict| all().filter(|it| it.verdict == verdict).count();
        let lent = match self.idle_used {
            Some(part) => format!(
                "Lent tasks used {} CPUs, {:.0} % of the idle ones.",
                amount::cpus_short(self.lent_cpus),
                100.0 * part
            ),
            None => "Nothing was idle, so lent tasks had no CPU.".to_owned(),
        };
        let verdict = match (count(Verdict::Harmed), count(Verdict::Unsure)) {
            (0, 0) => "No service waited noticeably longer.".to_owned(),
            (0, _) => {
                "Some services need a longer trial to tell whether they were harmed.".to_owned()
            }
            (1, _) => "One of the lines above shows harm.".to_owned(),
            (harmed, _) => format!("{harmed} of the lines above show harm."),
        };
        format!("{lent} {verdict}{}", self.cause.as_ref().map(explain).unwrap_or_default())
    }
}

type Print = fn(f64) -> String;

fn explain(Cause { resource, owner, is_proven }: &Cause) -> String {
    let probably = if *is_proven { "" } else { "probably " };
    let harmed = owner.as_deref().unwrap_or("the probe");
    format!("\nWhat hurts most is {probably}{}, for {harmed}.", resource.name())
}

const fn verdict(verdict: Verdict) -> (&'static str, Tone) {
    match verdict {
        Verdict::Unharmed => ("unharmed", Tone::Good),
        Verdict::Harmed => ("harmed", Tone::Bad),
        Verdict::Unsure => ("unsure", Tone::Attention),
    }
}

const COLUMNS: [Column; 5] = [
    Column::name("", 16, 0),
    Column::number("BESIDE LENT", 0),
    Column::number("ALONE", 0),
    Column::number("DIFFERENCE (95 %)", 1),
    Column::word("", 0),
];

fn table(
    heading: &str,
    rows: &[Comparison],
    print: impl Fn(f64) -> String,
    output: Output,
) -> String {
    let row = |it: &Comparison| -> Vec<Item> {
        let (word, tone) = verdict(it.verdict);
        let interval =
            it.difference.map(|[low, high]| format!("{} to {}", print(low), print(high)));
        vec![
            (it.name.clone(), Tone::Strong),
            (print(it.beside_lent), Tone::Plain),
            (print(it.alone), Tone::Plain),
            (interval.unwrap_or_else(|| "-".to_owned()), Tone::Plain),
            (word.to_owned(), tone),
        ]
    };
    let rows = rows.iter().map(row).collect();
    format!(
        "{}\n{}",
        output.paint(heading, Tone::Strong),
        table::print(&COLUMNS, rows, table::room(), output)
    )
}

#[cfg(test)]
mod tests {
    use headroom_trial::window::{Answers, Window};

    use super::*;

    #[test]
    fn a_probe_is_reported_without_any_owner() {
        let window = |ms| Window {
            answers: Some(Answers { count: 80, failed: 0, p50_ms: Some(ms), p95_ms: Some(ms) }),
            lent_disk_bytes_per_s: 2e8,
            ..Window::default()
        };
        let pairs = [9.0, 9.5, 9.2].map(|ms| Pair { beside_lent: window(ms), alone: window(1.0) });
        let output = Output { json: false, color: false, color_errors: false };
        let page = Report::of("node7", Duration::from_secs(5), &pairs, None).page(output);
        assert!(page.contains("RESPONSE") && page.contains("probably the disk"), "{page}");
    }
}
