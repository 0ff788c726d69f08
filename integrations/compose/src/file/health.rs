//! Health checks and restart rules.

use super::{
    error::Error,
    fields::{Fields, Unread},
    node::{Node, Value},
    project::{Health, HealthTest, Restart, RestartWhen},
    quantity::milliseconds,
};

pub(super) const DURATION: &str = "a duration with units, such as 1m30s";
pub(super) const COUNT: &str = "a whole number";

pub(super) fn check(service: &mut Fields, unread: &mut Unread) -> Result<Option<Health>, Error> {
    let Some(mut fields) = service.below("healthcheck", "healthcheck.")? else { return Ok(None) };
    let test = fields.take("test").map(test).transpose()?.unwrap_or(HealthTest::Image);
    let test = if fields.flag("disable")? { HealthTest::Disabled } else { test };
    // For Docker, 0 means the default.
    let mut duration =
        |key| fields.parsed(key, DURATION, milliseconds).map(|ms| ms.filter(|ms| *ms > 0));
    let health = Health {
        test,
        interval_ms: duration("interval")?,
        timeout_ms: duration("timeout")?,
        start_period_ms: duration("start_period")?,
        start_interval_ms: duration("start_interval")?,
        retries: count(&mut fields, "retries")?,
    };
    fields.close(unread);
    Ok(Some(health))
}

/// For Docker, 0 is as if the key were absent.
pub(super) fn count(fields: &mut Fields, key: &str) -> Result<Option<u32>, Error> {
    Ok(fields.parsed(key, COUNT, |text| text.parse().ok())?.filter(|count| *count > 0))
}

fn test(node: Node) -> Result<HealthTest, Error> {
    const EXPECTED: &str =
        "a line for the shell, or a list that starts with CMD, CMD-SHELL or NONE";
    if let Value::Text { text, .. } = node.value {
        return Ok(HealthTest::Shell(text));
    }
    let wrong = node.wrong("test", EXPECTED);
    let words = node.into_list("test")?.into_iter().map(|word| word.into_text("test"));
    let words = words.collect::<Result<Vec<_>, _>>()?;
    match words.split_first() {
        None => Ok(HealthTest::Image),
        Some((first, words)) => match first.as_str() {
            "NONE" => Ok(HealthTest::Disabled),
            "CMD" => Ok(HealthTest::Command(words.to_vec())),
            "CMD-SHELL" => Ok(HealthTest::Shell(words.join(" "))),
            _ => Err(wrong),
        },
    }
}

/// `restart`, which `deploy.restart_policy` beats.
pub(super) fn restart(service: &mut Fields) -> Result<Option<Restart>, Error> {
    service.parsed("restart", "no, always, unless-stopped or on-failure:TIMES", |text| {
        let (when, times) = match text.split_once(':') {
            Some((when, times)) => (when, Some(times.parse().ok()?)),
            None => (text, None),
        };
        Some(Restart {
            when: self::when(when)?,
            max_attempts: times.filter(|times| *times > 0),
            delay_ms: None,
            window_ms: None,
        })
    })
}

/// Both keys have own words. Files mix them up, and Compose takes either.
fn when(text: &str) -> Option<RestartWhen> {
    match text {
        // Without quotes, `no` is false in YAML 1.1.
        "no" | "false" | "none" | "" => Some(RestartWhen::Never),
        "always" | "any" => Some(RestartWhen::Always),
        "unless-stopped" => Some(RestartWhen::UnlessStopped),
        "on-failure" => Some(RestartWhen::OnFailure),
        _ => None,
    }
}

pub(super) fn policy(deploy: &mut Fields, unread: &mut Unread) -> Result<Option<Restart>, Error> {
    let Some(mut fields) = deploy.below("restart_policy", "deploy.restart_policy.")? else {
        return Ok(None);
    };
    let when = fields.parsed("condition", "none, on-failure or any", when)?;
    let restart = Restart {
        when: when.unwrap_or(RestartWhen::Always),
        max_attempts: count(&mut fields, "max_attempts")?,
        delay_ms: fields.parsed("delay", DURATION, milliseconds)?,
        window_ms: fields.parsed("window", DURATION, milliseconds)?,
    };
    fields.close(unread);
    Ok(Some(restart))
}
