//! The check of a service, with Docker's defaults.

use crate::file::{Health, HealthTest};
use headroom_proto::v1::{Check, CheckTolerance, Command, check::Kind};

const INTERVAL_MS: u64 = 30_000;
const TIMEOUT_MS: u64 = 30_000;
const RETRIES: u32 = 3;
/// Whoever waits for a service to be healthy should not wait for half a minute.
const LONGEST_START_INTERVAL_MS: u64 = 5_000;
const FIRST_CHECK_MS: u64 = 1_000;
/// The least time that a new version has to be placed and to become healthy.
const LEAST_TIMEOUT_MS: u64 = 10_000;

/// Docker takes 0 for its default.
fn or_default(value: Option<u64>, default: u64) -> u64 {
    value.filter(|value| *value > 0).unwrap_or(default)
}

fn retries(health: Option<&Health>) -> u32 {
    health.and_then(|health| health.retries).filter(|retries| *retries > 0).unwrap_or(RETRIES)
}

/// The time after which Docker would call a container unhealthy whose check never succeeds.
fn unhealthy_after_ms(health: Option<&Health>) -> u64 {
    let interval_ms = or_default(health.and_then(|health| health.interval_ms), INTERVAL_MS);
    let start_ms = health.and_then(|health| health.start_period_ms).unwrap_or(0);
    interval_ms.saturating_mul(retries(health).into()).saturating_add(start_ms)
}

/// The time in which a change has to be placed, and to become healthy unless its agent judges that.
pub(super) fn change_timeout_ms(health: Option<&Health>) -> u64 {
    unhealthy_after_ms(health).max(LEAST_TIMEOUT_MS)
}

/// Failures kill nothing, as with Compose. In a container, Docker's own run of the check takes the place of this one.
pub(super) fn check(health: &Health) -> Option<Check> {
    let command = match &health.test {
        HealthTest::Image | HealthTest::Disabled => return None,
        HealthTest::Command(argv) => Command { argv: argv.clone(), ..Command::default() },
        HealthTest::Shell(line) => Command { shell: line.clone(), ..Command::default() },
    };
    let interval_ms = or_default(health.interval_ms, INTERVAL_MS);
    let start_interval_ms =
        or_default(health.start_interval_ms, interval_ms).min(LONGEST_START_INTERVAL_MS);
    let start_timeout_ms = unhealthy_after_ms(Some(health));
    Some(Check {
        kind: Some(Kind::Command(command)),
        delay_ms: Some(FIRST_CHECK_MS),
        interval_ms: Some(interval_ms),
        timeout_ms: Some(or_default(health.timeout_ms, TIMEOUT_MS)),
        tolerance: Some(CheckTolerance {
            retries: retries(Some(health)),
            start_interval_ms,
            start_timeout_ms,
        }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::project;

    #[test]
    fn a_check_hurries_only_until_its_first_success() {
        let text =
            "services:\n  db: {image: i, healthcheck: {test: 'true', interval: 5m, retries: 5}}\n";
        let check = project(text).services[0].health.as_ref().and_then(check).expect("a check");
        assert_eq!((check.interval_ms, check.timeout_ms), (Some(300_000), Some(30_000)));
        let tolerance =
            CheckTolerance { retries: 5, start_interval_ms: 5_000, start_timeout_ms: 1_500_000 };
        assert_eq!(check.tolerance, Some(tolerance));
    }
}
