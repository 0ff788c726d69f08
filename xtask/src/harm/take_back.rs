//! The row of take-backs: lent work holds most of the available memory, and an owner allocates half as
//! much. Together they need more than there is.

use super::{
    balloon::{self, Balloon, FILL_TIMEOUT, FOR_EVER_S},
    job::{Job, Launcher, Running},
    node::{LEND_ONLY, Node},
    options::{Contender, JobKind, Options, Row},
    report::{Bound, Line, Metric, Report},
    service::Service,
    workload,
};
use crate::demo::stop;
use anyhow::bail;
use headroom_harness::workspace::Workspace;
use std::time::Instant;

const ROUNDS: u32 = 50;
/// In percent of all memory. The 8 % that stay available are just too many for the agent to act.
const LENT_PERCENT: u64 = 18;
const FILL_S: u64 = 2;
const MOST_S: f64 = 5.0;
const MAX_STARTS: u32 = 5;

#[derive(Default)]
struct Outcome {
    owners_killed: u32,
    jobs_preempted: u32,
    /// Before the owner has allocated anything.
    jobs_preempted_early: u32,
    /// Lent jobs that the kernel had to kill, because the agent was too late.
    jobs_oom_killed: u32,
    seconds: Vec<f64>,
}

pub(super) fn run(
    options: &Options,
    balloon: &mut Balloon,
    report: &mut Report,
) -> anyhow::Result<()> {
    if options.jobs(&[JobKind::Hog]).is_empty() {
        return Ok(());
    }
    // Without an agent, the kernel would kill the balloon.
    for contender in options.contenders(&[Contender::Balanced]) {
        if contender.is_headroom() {
            let outcome = measure(options, contender, balloon);
            stop::check()?;
            let line = Line::new(Row::TakeBack, "allocator", "hog", contender);
            report.add(line.with(outcome.map(Outcome::metrics)));
        }
    }
    Ok(())
}

fn measure(
    options: &Options,
    contender: Contender,
    balloon: &mut Balloon,
) -> anyhow::Result<Outcome> {
    balloon.inflate()?;
    let (workspace, node) = (Workspace::new(), Node::start(options, contender, LEND_ONLY));
    let launcher = Launcher { contender, workspace: &workspace, node: Some(&node) };
    let (mib, command) = (balloon::mib(LENT_PERCENT)?, workload::command()?);
    let script = format!("exec {command} allocate {mib} 0 {FOR_EVER_S} >> progress");
    let job = Job { kind: JobKind::Hog, script, has_progress: true, owner_pause: None };
    let (mut outcome, mut lent) = (Outcome::default(), None);
    for round in 1..=options.rounds.unwrap_or(ROUNDS) {
        let mut running =
            lent.take().map_or_else(|| start_filled(launcher, &job, &mut outcome), Ok)?;
        let line = format!("exec {command} allocate {} {FILL_S} 1 >&2", mib / 2);
        let (has_survived, seconds) = take_back(&workspace, &line)?;
        eprintln!("  take-back {round}: {} MiB in {seconds:.1} s", mib / 2);
        outcome.seconds.push(seconds);
        outcome.owners_killed += u32::from(!has_survived || balloon.check().is_err());
        match running.is_running() {
            true => lent = Some(running),
            false if running.was_preempted()? => outcome.jobs_preempted += 1,
            false => outcome.jobs_oom_killed += 1,
        }
        balloon.inflate()?;
    }
    Ok(outcome)
}

/// The agent may already preempt the job while it grows: the machine's hot files count against the 8 %.
fn start_filled<'a>(
    launcher: Launcher<'a>,
    job: &Job,
    outcome: &mut Outcome,
) -> anyhow::Result<Running<'a>> {
    let mut why = String::new();
    for _ in 0..MAX_STARTS {
        let mut running = launcher.start(job)?;
        stop::wait("the job to fill its memory", FILL_TIMEOUT, || {
            Ok((running.progress() > 0 || !running.is_running()).then_some(()))
        })?;
        if running.is_running() {
            return Ok(running);
        }
        if !running.was_preempted()? {
            bail!("the job did no work: it exited before it had its memory {}", running.errors());
        }
        outcome.jobs_preempted_early += 1;
        why = running.status_message();
    }
    bail!(
        "the job did no work: it was preempted {MAX_STARTS} times before it had its memory: {why}"
    )
}

/// Whether the owner got its memory and held it, and the seconds until it had it.
fn take_back(workspace: &Workspace, line: &str) -> anyhow::Result<(bool, f64)> {
    let (start, mut owner) = (Instant::now(), Service::start(workspace, "owner", line)?);
    stop::wait("the owner's memory", FILL_TIMEOUT, || {
        Ok((!owner.log().is_empty() || !owner.is_running()).then_some(()))
    })?;
    let seconds = start.elapsed().as_secs_f64();
    let status = stop::wait("the owner to exit", FILL_TIMEOUT, || owner.exit_status())?;
    Ok((status.success(), seconds))
}

impl Outcome {
    fn metrics(self) -> Vec<Metric> {
        let count = |name, count: u32, target| Metric::new(name, [f64::from(count)], target);
        let slowest = self.seconds.iter().copied().fold(0.0, f64::max);
        vec![
            count("take_backs", self.seconds.len() as u32, None),
            count("owners_killed", self.owners_killed, Some(Bound::AtMost(0.0))),
            Metric::new("slowest_s", [slowest], Some(Bound::AtMost(MOST_S))),
            count("jobs_preempted", self.jobs_preempted, None),
            count("jobs_preempted_early", self.jobs_preempted_early, None),
            count("jobs_oom_killed", self.jobs_oom_killed, None),
        ]
    }
}
