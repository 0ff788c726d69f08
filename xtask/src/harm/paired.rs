//! Paired rounds: an owner alone and beside each job. Only windows of one round are compared, and the
//! order alternates, so that a machine that gets slower or faster favours neither.

use super::{
    job::{Job, Launcher},
    load::{Latency, Load},
    node::{LEND_ONLY, Node},
    options::{Contender, Options, Row},
    report::{Bound, Line, Metric},
    server::Server,
    service::Service,
    target::Target,
    window::{Device, Meter, Window},
};
use crate::demo::stop;
use anyhow::{Context as _, bail};
use headroom_harness::workspace::Workspace;
use serde::Serialize;
use std::{fs::File, net::IpAddr, path::PathBuf, sync::Arc, time::Duration};

/// A job that got less of its resource did no work, in percent.
const LEAST_WORK_PERCENT: f64 = 0.5;
/// Before the first window: the server warms up, and the agent sees it without lent work.
const LEAD_IN: Duration = Duration::from_secs(10);
/// An owner that wakes up is measured for this long.
const WAKE_WINDOW_S: u64 = 5;
/// With fewer requests in a window, a p99 rests on less than ten.
const LEAST_REQUESTS: f64 = 1_000.0;
const SHORTEST_WINDOW_S: u64 = 2;

/// A server that answers.
pub(super) struct Owner {
    pub(super) name: &'static str,
    pub(super) target: Target,
    pub(super) groups: Vec<PathBuf>,
    /// `None`: it is a task.
    pub(super) _service: Option<Service>,
}

impl Owner {
    /// Starts it as a service. `clients`: their network namespace.
    pub(super) fn start(
        workspace: &Workspace,
        server: &Server,
        host: IpAddr,
        clients: Option<Arc<File>>,
    ) -> anyhow::Result<Self> {
        let (line, mut questions) = server.prepare(workspace.path(), host)?;
        questions.network = clients;
        let service = Service::start(workspace, server.name, &line)?;
        let target = questions.wait();
        let target = target.with_context(|| format!("{}: {}", server.name, service.log()))?;
        Ok(Self {
            name: server.name,
            target,
            groups: service.group.dirs.clone(),
            _service: Some(service),
        })
    }
}

#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Pair {
    pub(super) alone: Window,
    pub(super) beside: Window,
}

/// What must hold for a line.
#[derive(Clone, Copy, Default)]
pub(super) struct Targets {
    pub(super) p50_ratio: Option<f64>,
    pub(super) p99_ratio: Option<f64>,
    pub(super) job_percent: Option<f64>,
}

/// What a job got, in percent of what there was to get: the metric's name, and its value in a round.
pub(super) type JobShare<'a> = (&'static str, &'a dyn Fn(&Pair) -> f64);

/// The rounds of one job.
pub(super) struct Series<'a> {
    pub(super) job: &'a Job,
    line: Line,
    pairs: anyhow::Result<Vec<Pair>>,
}

/// What all contenders of a row have in common.
pub(super) struct Experiment<'a> {
    pub(super) row: Row,
    pub(super) options: &'a Options,
    pub(super) workspace: &'a Workspace,
    pub(super) jobs: &'a [Job],
    pub(super) device: Option<&'a dyn Device>,
    pub(super) requests_per_s: f64,
}

impl<'a> Experiment<'a> {
    /// Measures a service, on a new lend-only node if the contender needs one.
    pub(super) fn run(
        &self,
        owner: &Owner,
        contender: Contender,
    ) -> anyhow::Result<Vec<Series<'a>>> {
        let node = contender.is_headroom().then(|| Node::start(self.options, contender, LEND_ONLY));
        self.run_on(node.as_ref(), owner, contender)
    }

    pub(super) fn run_on(
        &self,
        node: Option<&Node>,
        owner: &Owner,
        contender: Contender,
    ) -> anyhow::Result<Vec<Series<'a>>> {
        let per_s = self.options.requests_per_s(self.requests_per_s);
        let load = match self.row {
            Row::CpuLocal => Load::start_local(&owner.target, per_s, &owner.groups),
            _ => Load::start(&owner.target, per_s),
        }?;
        stop::pause(LEAD_IN)?;
        let meter = Meter {
            launcher: Launcher { contender, workspace: self.workspace, node },
            load: Some(&load),
            device: self.device,
            owner_groups: owner.groups.clone(),
            length: self.options.window(match self.row {
                Row::DiskWake => WAKE_WINDOW_S,
                _ => SHORTEST_WINDOW_S.max((LEAST_REQUESTS / per_s) as u64 + 1),
            }),
        };
        let series = |job: &'a Job| {
            let line = Line::new(self.row, owner.name, &job.label(), contender);
            Series { job, line, pairs: Ok(Vec::new()) }
        };
        let mut all: Vec<_> = self.jobs.iter().map(series).collect();
        for round in 0..self.options.rounds() {
            let label = format!("  {} {contender}, round {}", owner.name, round + 1);
            run_round(&meter, &mut all, round, &label)?;
        }
        Ok(all)
    }
}

/// The jobs by their indexes, and `None` for the owner alone. That is in the middle, near all others.
fn order(jobs: usize, round: u32) -> Vec<Option<usize>> {
    let mut order: Vec<_> = (0..jobs).map(Some).collect();
    order.insert(jobs / 2, None);
    if round % 2 == 1 {
        order.reverse();
    }
    order
}

/// A job that has failed is left out of further rounds.
fn run_round(
    meter: &Meter<'_>,
    all: &mut [Series<'_>],
    round: u32,
    label: &str,
) -> anyhow::Result<()> {
    let (mut alone, mut besides) = (None, Vec::new());
    let pause = all.iter().filter_map(|series| series.job.owner_pause).min();
    let show = |name: &str, window: &Window| eprintln!("{label}, {name}: {window}");
    for turn in order(all.len(), round) {
        match turn {
            None => alone = Some(meter.alone(pause).inspect(|window| show("alone", window))?),
            Some(at) if all[at].pairs.is_ok() => match meter.beside(all[at].job) {
                Ok(window) => {
                    show(&all[at].line.job, &window);
                    besides.push((at, window));
                }
                Err(error) => all[at].pairs = Err(error.context(format!("round {}", round + 1))),
            },
            Some(_) => {}
        }
        stop::check()?;
    }
    for (at, beside) in besides {
        if let (Ok(pairs), Some(alone)) = (&mut all[at].pairs, alone) {
            pairs.push(Pair { alone, beside });
        }
    }
    Ok(())
}

impl Series<'_> {
    pub(super) fn line(self, share: JobShare<'_>, targets: Targets) -> Line {
        let rounds = self.pairs.as_ref().ok().and_then(|pairs| serde_json::to_value(pairs).ok());
        let line = Line { rounds: rounds.unwrap_or_default(), ..self.line };
        line.with(self.pairs.and_then(|pairs| metrics(&pairs, share, targets)))
    }
}

/// An error if the job got next to nothing in a round: the owner was then alone, not protected.
pub(super) fn job_metric(
    pairs: &[Pair],
    (name, percent): JobShare<'_>,
    least: Option<f64>,
) -> anyhow::Result<Metric> {
    let is_idle = |pair: &Pair| !(LEAST_WORK_PERCENT..f64::INFINITY).contains(&percent(pair));
    if let Some(at) = pairs.iter().position(is_idle) {
        bail!("round {}: the job did no work ({name} {:.2})", at + 1, percent(&pairs[at]));
    }
    Ok(Metric::new(name, pairs.iter().map(percent), least.map(Bound::AtLeast)))
}

fn metrics(pairs: &[Pair], share: JobShare<'_>, targets: Targets) -> anyhow::Result<Vec<Metric>> {
    let latencies = || pairs.iter().filter_map(|pair| pair.alone.latency.zip(pair.beside.latency));
    let ratio = |name, of: fn(Latency) -> f64, most: Option<f64>| {
        let ratios = latencies().map(|(alone, beside)| of(beside) / of(alone));
        Metric::new(name, ratios, most.map(Bound::AtMost))
    };
    let mut metrics = vec![
        ratio("p50_ratio", |latency| latency.p50_ms, targets.p50_ratio),
        ratio("p99_ratio", |latency| latency.p99_ms, targets.p99_ratio),
        job_metric(pairs, share, targets.job_percent)?,
        Metric::new("alone_p99_ms", latencies().map(|(alone, _)| alone.p99_ms), None),
        Metric::new("steal_percent", pairs.iter().map(|pair| 100.0 * pair.beside.stolen), None),
    ];
    let undisturbed = pairs.iter().filter(|pair| pair.alone.stolen + pair.beside.stolen == 0.0);
    let ratios: Vec<_> = undisturbed
        .filter_map(|pair| Some(pair.beside.latency?.p99_ms / pair.alone.latency?.p99_ms))
        .collect();
    metrics.push(Metric::new("rounds_without_steal", [ratios.len() as f64], None));
    metrics.extend((!ratios.is_empty()).then(|| Metric::new("their_p99_ratio", ratios, None)));
    Ok(metrics)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_job_runs_before_and_after_the_owner_alone_by_turns() {
        assert_eq!([order(1, 0), order(1, 1)], [[None, Some(0)], [Some(0), None]]);
        assert_eq!(order(3, 1), [Some(2), Some(1), None, Some(0)]);
    }

    #[test]
    fn one_round_without_work_fails_the_line() {
        let window = |share_of_idle_cpu| Window { share_of_idle_cpu, ..Window::default() };
        let pair = |share| Pair { alone: window(0.0), beside: window(share) };
        let share: JobShare<'_> = ("percent", &|pair| pair.beside.share_of_idle_cpu * 100.0);
        assert!(job_metric(&[pair(0.9), pair(0.1)], share, None).is_ok());
        for nothing in [0.0, -0.1, f64::NAN] {
            let error = job_metric(&[pair(0.9), pair(nothing), pair(0.9)], share, None);
            assert!(error.expect_err("no work").to_string().starts_with("round 2: the job did no"));
        }
    }
}
