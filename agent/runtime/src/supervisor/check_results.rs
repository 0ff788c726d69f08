//! Counts the results of a task's checks and decides whether the task must be killed.
//!
//! Changes are written to `checks.json` in the container's directory, from where the agent reports
//! them.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use headroom_agent_core::status_update::Checked;
use headroom_agent_state::checkpoint;
use headroom_linux::log_line;
use headroom_types::task_status::CheckResult;

use crate::containers::{Check, HealthCheck, Monitoring, Tolerance, state_files::CHECKS_FILE};

/// The results of all checks of one task.
#[derive(Debug)]
pub struct CheckResults {
    path: PathBuf,
    since: Instant,
    health: Option<HealthCheck>,
    checked: Checked,
    tolerance: Option<Tolerance>,
    /// Consecutive failures of the check, since its first success.
    failures: Option<u32>,
    /// Whether the file has `checked`. After a failed write, the next result tries again.
    is_saved: bool,
}

impl CheckResults {
    /// Starts without results.
    pub fn new(dir: &Path, monitoring: &Monitoring) -> CheckResults {
        let check = monitoring.check.as_ref().map(|check| check.kind.nothing());
        CheckResults {
            path: dir.join(CHECKS_FILE),
            since: Instant::now(),
            health: monitoring.health.clone(),
            checked: Checked { check, ..Checked::default() },
            tolerance: monitoring.check.as_ref().and_then(|check| check.tolerance),
            failures: None,
            is_saved: true,
        }
    }

    /// The time until the check runs again.
    pub fn interval_ms(&self, check: &Check) -> u64 {
        let starting = self.tolerance.filter(|_| self.failures.is_none());
        starting.map_or(check.interval_ms, |tolerance| tolerance.start_interval_ms)
    }

    /// Records a result of the check.
    pub fn found(&mut self, mut found: CheckResult) {
        self.save();
        if let Some(tolerance) = self.tolerance {
            let verdict =
                verdict(tolerance, &mut self.failures, self.since.elapsed(), found.is_success());
            let Some(is_healthy) = verdict else { return };
            found = CheckResult::Command(Some(i32::from(!is_healthy)));
        }
        if self.checked.check != Some(found) {
            self.checked.check = Some(found);
            self.changed(false);
        }
    }

    /// Records a result of the health check. Returns true if the task must be killed.
    ///
    /// As in Mesos, failures in the first grace period are not counted. Every other failure is
    /// reported, and so is the first success after the start or after failures.
    pub fn is_well(&mut self, well: bool) -> bool {
        self.save();
        let Some(health) = &self.health else { return false };
        let is_first = self.checked.healthy.is_none();
        if well {
            if is_first || self.checked.failures > 0 {
                (self.checked.healthy, self.checked.failures) = (Some(true), 0);
                self.changed(true);
            }
            return false;
        }
        if is_first && self.since.elapsed() <= Duration::from_millis(health.grace_ms) {
            return false;
        }
        let must_end = self.checked.failures + 1 >= health.consecutive_failures;
        (self.checked.healthy, self.checked.failures) = (Some(false), self.checked.failures + 1);
        self.changed(true);
        must_end
    }

    fn changed(&mut self, is_health: bool) {
        self.checked.sequence += 1;
        self.checked.is_health = is_health;
        self.is_saved = false;
        self.save();
    }

    fn save(&mut self) {
        if self.is_saved {
            return;
        }
        match checkpoint::save(&self.path, &self.checked) {
            Ok(()) => self.is_saved = true,
            Err(error) => log_line!("cannot write the results of checks: {error}"),
        }
    }
}

/// Counts a result, and returns whether the task is healthy. `None`: nothing changes.
fn verdict(
    tolerance: Tolerance,
    failures: &mut Option<u32>,
    running: Duration,
    is_success: bool,
) -> Option<bool> {
    *failures = if is_success { Some(0) } else { failures.map(|count| count.saturating_add(1)) };
    let has_failed = match *failures {
        Some(count) => count >= tolerance.retries,
        None => running >= Duration::from_millis(tolerance.start_timeout_ms),
    };
    (is_success || has_failed).then_some(is_success)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_failures_in_a_row_make_a_task_unhealthy() {
        let tolerance = Tolerance { retries: 2, start_interval_ms: 1, start_timeout_ms: 3_000 };
        let mut failures = None;
        let mut second = 0;
        let verdicts = [false, false, false, true, false, true, false, false].map(|is_success| {
            second += 1;
            verdict(tolerance, &mut failures, Duration::from_secs(second), is_success)
        });
        let (yes, no) = (Some(true), Some(false));
        assert_eq!(verdicts, [None, None, no, yes, None, yes, None, no]);
    }
}
