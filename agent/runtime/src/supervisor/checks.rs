//! Schedules the checks of a task that is a process of the node.

use std::path::Path;
use std::time::{Duration, Instant};

use headroom_linux::log_line;
use headroom_types::task_status::CheckResult;
use nix::sys::wait::WaitStatus;
use nix::unistd::Pid;

use super::check_log::CheckLog;
use super::check_results::CheckResults;
use super::check_run::CheckRun;
use super::processes::Members;
use crate::containers::{Check, HealthCheck, SupervisorSpec};
use crate::outputs::Output;

/// All checks of one task.
#[derive(Debug)]
pub(super) struct Checks {
    health: Option<(HealthCheck, CheckState)>,
    check: Option<(Check, CheckState)>,
    results: CheckResults,
    health_log: CheckLog,
    check_log: CheckLog,
}

/// A check, either running or waiting for its next run.
#[derive(Debug)]
enum CheckState {
    At(Instant),
    Now(CheckRun),
}

impl Checks {
    /// The checks of a task that starts now; `None` if it has none.
    pub(super) fn new(dir: &Path, launch: &SupervisorSpec) -> Option<Checks> {
        let monitoring = &launch.spec.monitoring;
        if !monitoring.checks() {
            return None;
        }
        let since = Instant::now();
        let first = |check: &Check| CheckState::At(after(since, check.delay_ms));
        let health = monitoring.health.clone().map(|health| {
            let turn = first(&health.check);
            (health, turn)
        });
        let check = monitoring.check.clone().map(|check| {
            let turn = first(&check);
            (check, turn)
        });
        let (health_log, check_log) = Default::default();
        Some(Checks {
            health,
            check,
            results: CheckResults::new(dir, monitoring),
            health_log,
            check_log,
        })
    }

    /// The time of the next start or time limit.
    pub(super) fn next(&self) -> Option<Instant> {
        let turns = self.health.iter().map(|(_, turn)| turn);
        let turns = turns.chain(self.check.iter().map(|(_, turn)| turn));
        turns
            .map(|turn| match turn {
                CheckState::At(at) => *at,
                CheckState::Now(check_once) => check_once.deadline,
            })
            .min()
    }

    /// Starts checks that are due, and kills those that exceed their time limit. Returns true if the
    /// task must be killed.
    pub(super) fn advance(&mut self, launch: &SupervisorSpec, members: &Members) -> bool {
        let now = Instant::now();
        let start = |check: &Check| CheckRun::start(check, launch, members);
        if let Some((check, turn)) = &mut self.check
            && let Some(found) = step(check, turn, now, start)
        {
            self.results.found(found);
        }
        if let Some((health, turn)) = &mut self.health
            && step(&health.check, turn, now, start).is_some()
        {
            return self.results.is_well(false);
        }
        false
    }

    /// Handles the end of a child, which can be a check. Returns true if the task must be killed.
    pub(super) fn note(&mut self, pid: Pid, status: WaitStatus, stderr: &Output) -> bool {
        if let Some((check, turn)) = &mut self.check
            && let CheckState::Now(check_once) = turn
            && let Some(found) = check_once.note(pid, status)
        {
            self.check_log.record(found.is_success(), &check_once.output(), stderr);
            self.results.found(found);
            *turn = CheckState::At(after(Instant::now(), self.results.interval_ms(check)));
        }
        if let Some((health, turn)) = &mut self.health
            && let CheckState::Now(check_once) = turn
            && let Some(found) = check_once.note(pid, status)
        {
            self.health_log.record(found.is_success(), &check_once.output(), stderr);
            *turn = CheckState::At(after(Instant::now(), health.check.interval_ms));
            return self.results.is_well(found.is_success());
        }
        false
    }

    /// Stops all checks, because the task is ending.
    pub(super) fn end(&self) {
        for turn in
            self.health.iter().map(|(_, turn)| turn).chain(self.check.iter().map(|(_, turn)| turn))
        {
            if let CheckState::Now(check_once) = turn {
                check_once.end();
            }
        }
    }
}

/// Advances a check. Returns a result if the check could not be started.
fn step(
    check: &Check,
    turn: &mut CheckState,
    now: Instant,
    start: impl Fn(&Check) -> Result<CheckRun, String>,
) -> Option<CheckResult> {
    match turn {
        CheckState::Now(check_once) => check_once.enforce(now),
        CheckState::At(at) if *at <= now => match start(check) {
            Ok(check_once) => *turn = CheckState::Now(check_once),
            Err(reason) => {
                log_line!("cannot run a check: {reason}");
                *turn = CheckState::At(after(now, check.interval_ms));
                return Some(check.kind.nothing());
            }
        },
        CheckState::At(_) => {}
    }
    None
}

/// A time beyond the clock's range is treated as years.
fn after(from: Instant, ms: u64) -> Instant {
    const YEARS: Duration = Duration::from_secs(u32::MAX as u64);
    from + Duration::from_millis(ms).min(YEARS)
}
