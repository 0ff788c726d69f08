//! Reports the health of an instance as Docker judges it, by the check of the Compose file or of the image.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bollard::models::{HealthConfig, HealthStatusEnum};
use headroom_agent_runtime::{
    containers::{Check, CheckKind, Command},
    supervisor::{CheckLog, CheckResults},
};
use headroom_types::task_status::CheckResult;
use tokio::time::sleep;

use super::readiness;
use super::routing::Routing;
use crate::checks::CheckRunner;

/// Docker's default for both the interval and the timeout.
const DEFAULT_MS: u64 = 30_000;
/// Docker's first check comes only after a whole interval. Dependents should not wait for half a minute.
const FIRST_CHECK_MS: u64 = 1_000;
const LONGEST_START_INTERVAL_MS: u64 = 5_000;
/// How often Docker is asked for its verdict, before the first one and afterwards.
const STARTING_POLL: Duration = Duration::from_millis(250);
const RUNNING_POLL: Duration = Duration::from_secs(2);

pub(crate) struct Monitor {
    pub(crate) runner: CheckRunner,
    pub(crate) results: CheckResults,
    /// `None`: Docker has no check for it.
    pub(crate) check: Option<Check>,
    /// The first process of the container that it replaces, if that runs on meanwhile.
    pub(crate) predecessor: Option<i32>,
    pub(crate) routing: Arc<Routing>,
}

/// Docker's check, as the supervisor runs it until the first success. `own` overrides the image's value by value.
pub(crate) fn start_check(
    own: Option<&HealthConfig>,
    image: Option<&HealthConfig>,
) -> Option<Check> {
    let configs = || own.into_iter().chain(image);
    let test = configs().find_map(|config| config.test.as_ref().filter(|test| !test.is_empty()))?;
    let command = match (test[0].as_str(), &test[1..]) {
        ("CMD", argv) => Command::Argv(argv.to_vec()),
        ("CMD-SHELL", line) => Command::Shell(line.join(" ")),
        _ => return None,
    };
    let millis = |field: fn(&HealthConfig) -> Option<i64>| {
        configs()
            .filter_map(field)
            .find(|ns| *ns > 0)
            .map(|ns| ns.unsigned_abs().div_ceil(1_000_000))
    };
    let interval_ms = millis(|config| config.start_interval).or(millis(|config| config.interval));
    let interval_ms = interval_ms.unwrap_or(DEFAULT_MS).min(LONGEST_START_INTERVAL_MS);
    Some(Check {
        kind: CheckKind::Command { command, env: Default::default(), user: None },
        delay_ms: interval_ms.min(FIRST_CHECK_MS),
        interval_ms,
        timeout_ms: millis(|config| config.timeout).unwrap_or(DEFAULT_MS),
        tolerance: None,
    })
}

impl Monitor {
    /// Never returns.
    pub(crate) async fn run<T>(mut self) -> T {
        let Some(check) = self.check.take() else {
            if let Some(predecessor) = self.predecessor {
                readiness::wait(self.runner.main, predecessor).await;
                self.report(true);
            }
            return pending().await;
        };
        // While a predecessor serves there is no hurry, and proxies such as Traefik wait for Docker's own verdict.
        let is_healthy = tokio::select! {
            is_healthy = self.verdict(STARTING_POLL) => is_healthy,
            () = self.first_success(&check), if self.predecessor.is_none() => true,
        };
        self.report(is_healthy);
        loop {
            let is_healthy = self.verdict(RUNNING_POLL).await;
            self.report(is_healthy);
        }
    }

    fn report(&mut self, is_healthy: bool) {
        if is_healthy && self.predecessor.take().is_some() {
            self.routing.take_over();
        }
        self.results.found(CheckResult::Command(Some(i32::from(!is_healthy))));
    }

    async fn first_success(&self, check: &Check) {
        sleep(Duration::from_millis(check.delay_ms)).await;
        let mut log = CheckLog::default();
        while !self
            .runner
            .check_once(check, &mut log)
            .await
            .is_some_and(|result| result.is_success())
        {
            sleep(Duration::from_millis(check.interval_ms)).await;
        }
    }

    /// Whether Docker calls it healthy, as soon as Docker answers and has judged it.
    async fn verdict(&self, interval: Duration) -> bool {
        loop {
            sleep(interval).await;
            let state = self.runner.daemon.state(&self.runner.name).await.ok().flatten();
            // Docker calls a container unhealthy once it has exited.
            let running = state.filter(|state| state.running == Some(true));
            match running.and_then(|state| state.health?.status) {
                Some(HealthStatusEnum::HEALTHY) => return true,
                Some(HealthStatusEnum::UNHEALTHY) => return false,
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_overrides_the_image_s_check_value_by_value() {
        let test = |words: &[&str]| Some(words.iter().map(|word| (*word).to_owned()).collect());
        let image = HealthConfig {
            test: test(&["CMD-SHELL", "pg_isready"]),
            interval: Some(300_000_000_000),
            ..HealthConfig::default()
        };
        let own = HealthConfig { timeout: Some(2_000_000_000), ..HealthConfig::default() };
        let check = start_check(Some(&own), Some(&image)).expect("the image's");
        assert_eq!((check.delay_ms, check.interval_ms, check.timeout_ms), (1_000, 5_000, 2_000));
        assert_eq!(start_check(None, Some(&image)).map(|check| check.timeout_ms), Some(30_000));
        let off = HealthConfig { test: test(&["NONE"]), ..HealthConfig::default() };
        assert_eq!(
            (start_check(Some(&off), Some(&image)), start_check(Some(&own), None)),
            (None, None)
        );
    }
}
