//! The metrics of both schedulers, as JSON and as a table.

use super::{
    job::{Job, Outcome},
    nodes::NodeGroup,
};
use crate::{
    schedule::output::new_table,
    trace::{Adjusted, LeftOut},
};
use serde::Serialize;
use std::{collections::BTreeMap, fmt};

/// The result of replaying a batch log. Only CPUs are simulated.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Comparison {
    pub jobs: usize,
    pub users: usize,
    /// They need more than half of the largest node.
    pub wide_jobs: usize,
    /// They need more than the largest node.
    pub gangs: usize,
    pub node_sizes: Vec<NodeGroup>,
    /// Whether Headroom knew them.
    pub time_limits: bool,
    pub left_out: LeftOut,
    pub adjusted: Adjusted,
    pub headroom: Metrics,
    pub easy: Metrics,
    pub ratio: Ratios,
}

/// A job's delay is the time from its submission to its finish, less its run time.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Metrics {
    pub mean_delay_s: f64,
    /// The mean of the users' mean delays.
    pub mean_user_delay_s: f64,
    /// `None`: no job is wide.
    pub max_wide_delay_s: Option<f64>,
    /// That job's line in the log.
    pub max_wide_delay_line: Option<u64>,
    /// The work of preempted attempts, as a share of the work of all attempts.
    pub lost_share: f64,
    pub preemptions: u64,
    /// The CPU time that tasks held, over that of the attempts that finished.
    pub held_over_used: f64,
}

/// Headroom's metrics over the baseline's. `None`: the baseline's is 0 or absent.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Ratios {
    pub mean_delay: Option<f64>,
    pub mean_user_delay: Option<f64>,
    pub max_wide_delay: Option<f64>,
    pub held_over_used: Option<f64>,
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

impl Metrics {
    /// `jobs` is not empty.
    pub(super) fn of(jobs: &[Job], outcomes: &[Outcome]) -> Self {
        let mut delays = Vec::new();
        let mut by_user = BTreeMap::<_, Vec<_>>::new();
        let mut longest_wide = None;
        for (job, outcome) in jobs.iter().zip(outcomes) {
            let delay = outcome.finished - job.logged.submitted - job.logged.run_time;
            delays.push(delay.as_secs_f64());
            by_user.entry(job.logged.user).or_default().push(delay.as_secs_f64());
            if job.is_wide {
                longest_wide = longest_wide.max(Some((delay, job.logged.line)));
            }
        }
        let user_means: Vec<_> = by_user.values().map(|delays| mean(delays)).collect();
        let used: f64 = jobs.iter().map(|job| job.cpu_seconds(job.logged.run_time)).sum();
        let lost: f64 = outcomes.iter().map(|outcome| outcome.lost_cpu_seconds).sum();
        let held: f64 = outcomes.iter().map(|outcome| outcome.held_cpu_seconds).sum();
        Self {
            mean_delay_s: mean(&delays),
            mean_user_delay_s: mean(&user_means),
            max_wide_delay_s: longest_wide.map(|(delay, _)| delay.as_secs_f64()),
            max_wide_delay_line: longest_wide.map(|(_, line)| line),
            lost_share: lost / (used + lost),
            preemptions: outcomes.iter().map(|outcome| outcome.preemptions).sum(),
            held_over_used: held / used,
        }
    }
}

impl Ratios {
    pub(super) fn of(headroom: &Metrics, easy: &Metrics) -> Self {
        let ratio = |own: f64, baseline: f64| (baseline > 0.0).then(|| own / baseline);
        let wide_delays = headroom.max_wide_delay_s.zip(easy.max_wide_delay_s);
        Self {
            mean_delay: ratio(headroom.mean_delay_s, easy.mean_delay_s),
            mean_user_delay: ratio(headroom.mean_user_delay_s, easy.mean_user_delay_s),
            max_wide_delay: wide_delays.and_then(|(own, baseline)| ratio(own, baseline)),
            held_over_used: ratio(headroom.held_over_used, easy.held_over_used),
        }
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { jobs, users, wide_jobs, gangs, ratio, .. } = self;
        let sizes: Vec<_> = self.node_sizes.iter().map(ToString::to_string).collect();
        let sizes = sizes.join(" and ");
        let limits = if self.time_limits { "known to both" } else { "known only to EASY" };
        writeln!(f, "jobs: {jobs} (wide: {wide_jobs}, gangs: {gangs}); users: {users}")?;
        writeln!(f, "nodes: {sizes} CPUs; memory is not simulated; time limits are {limits}")?;
        writeln!(f, "jobs left out: {}", self.left_out)?;
        writeln!(f, "jobs adjusted: {}\n", self.adjusted)?;

        let number = |value: Option<f64>| value.map_or("-".to_owned(), |it| format!("{it:.2}"));
        let hours = |seconds: Option<f64>| number(seconds.map(|it| it / 3_600.0));
        let mut table = new_table(&["METRIC", "HEADROOM", "EASY", "RATIO"]);
        let mut add = |name: &str, cell: &dyn Fn(&Metrics) -> String, ratio: Option<f64>| {
            table.add_row([name.to_owned(), cell(&self.headroom), cell(&self.easy), number(ratio)]);
        };
        add("mean delay of jobs (h)", &|it| hours(Some(it.mean_delay_s)), ratio.mean_delay);
        add(
            "mean of the users' mean delays (h)",
            &|it| hours(Some(it.mean_user_delay_s)),
            ratio.mean_user_delay,
        );
        add(
            "longest delay of wide jobs (h)",
            &|it| hours(it.max_wide_delay_s),
            ratio.max_wide_delay,
        );
        add("work lost", &|it| format!("{:.2} %", it.lost_share * 100.0), None);
        add("preemptions", &|it| it.preemptions.to_string(), None);
        add("held / used", &|it| format!("{:.3}", it.held_over_used), ratio.held_over_used);
        write!(f, "{table}")
    }
}
