//! Converts the checks of tasks, and their results, between Mesos' API and Headroom's.

use super::command::command_in;
use headroom_proto::{
    mesos::v1::{
        CheckInfo, CheckStatusInfo, HealthCheck, check_info, check_status_info, health_check,
        network_info::Protocol,
    },
    v1::{self, check::Kind},
};
use headroom_types::task_status::CheckResult;

/// The type of a health check. As in Mesos, one without a type has that of its only description.
fn health_type(given: &HealthCheck) -> health_check::Type {
    match (given.r#type, &given.command, &given.http) {
        (None, Some(_), None) => health_check::Type::Command,
        (None, None, Some(_)) => health_check::Type::Http,
        _ => given.r#type(),
    }
}

pub(super) fn health_in(given: &HealthCheck) -> Result<v1::HealthCheck, String> {
    let kind = match health_type(given) {
        health_check::Type::Command => Kind::Command(command_in(
            given.command.as_ref().ok_or("health_check.command is not set")?,
        )?),
        health_check::Type::Http => {
            let http = given.http.as_ref().ok_or("health_check.http is not set")?;
            if !http.statuses.is_empty() {
                return Err("health_check.http.statuses is not supported: 200 to 399 are healthy"
                    .to_owned());
            }
            Kind::Http(v1::HttpCheck {
                port: http.port,
                path: http.path.clone().unwrap_or_default(),
                https: http.scheme.as_deref() == Some("https"),
                ipv6: http.protocol() == Protocol::IPv6,
            })
        }
        health_check::Type::Tcp => {
            let tcp = given.tcp.as_ref().ok_or("health_check.tcp is not set")?;
            Kind::Tcp(v1::TcpCheck { port: tcp.port, ipv6: tcp.protocol() == Protocol::IPv6 })
        }
        health_check::Type::Unknown => {
            return Err("health_check.type is not set or not known".to_owned());
        }
    };
    Ok(v1::HealthCheck {
        check: Some(v1::Check {
            kind: Some(kind),
            delay_ms: Some(millis("delay_seconds", given.delay_seconds())?),
            interval_ms: Some(millis("interval_seconds", given.interval_seconds())?),
            timeout_ms: Some(millis("timeout_seconds", given.timeout_seconds())?),
            tolerance: None,
        }),
        // As in Mesos, 0 is the same as 1.
        consecutive_failures: Some(given.consecutive_failures().max(1)),
        grace_ms: Some(millis("grace_period_seconds", given.grace_period_seconds())?),
    })
}

pub(super) fn check_in(given: &CheckInfo) -> Result<v1::Check, String> {
    let kind = match given.r#type() {
        check_info::Type::Command => {
            let command = given.command.as_ref().ok_or("check.command is not set")?;
            Kind::Command(command_in(&command.command)?)
        }
        check_info::Type::Http => {
            let http = given.http.as_ref().ok_or("check.http is not set")?;
            Kind::Http(v1::HttpCheck {
                port: http.port,
                path: http.path.clone().unwrap_or_default(),
                ..v1::HttpCheck::default()
            })
        }
        check_info::Type::Tcp => {
            let tcp = given.tcp.as_ref().ok_or("check.tcp is not set")?;
            Kind::Tcp(v1::TcpCheck { port: tcp.port, ipv6: false })
        }
        check_info::Type::Unknown => return Err("check.type is not known".to_owned()),
    };
    Ok(v1::Check {
        kind: Some(kind),
        delay_ms: Some(millis("delay_seconds", given.delay_seconds())?),
        interval_ms: Some(millis("interval_seconds", given.interval_seconds())?),
        timeout_ms: Some(millis("timeout_seconds", given.timeout_seconds())?),
        tolerance: None,
    })
}

/// Converts seconds to whole milliseconds. The maximum is a year.
fn millis(field: &str, seconds: f64) -> Result<u64, String> {
    const YEAR_S: f64 = 365.0 * 86_400.0;
    if !(0.0..=YEAR_S).contains(&seconds) {
        return Err(format!("{field}: {seconds} is not a duration of a check"));
    }
    Ok((seconds * 1_000.0).round() as u64)
}

pub(super) fn status_out(found: CheckResult) -> CheckStatusInfo {
    let of = |kind: check_info::Type| CheckStatusInfo {
        r#type: Some(kind.into()),
        ..CheckStatusInfo::default()
    };
    match found {
        CheckResult::Command(exit_code) => CheckStatusInfo {
            command: Some(check_status_info::Command { exit_code }),
            ..of(check_info::Type::Command)
        },
        CheckResult::Http(status_code) => CheckStatusInfo {
            http: Some(check_status_info::Http { status_code }),
            ..of(check_info::Type::Http)
        },
        CheckResult::Tcp(succeeded) => CheckStatusInfo {
            tcp: Some(check_status_info::Tcp { succeeded }),
            ..of(check_info::Type::Tcp)
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_proto::mesos::v1::{CommandInfo, health_check::HttpCheckInfo};

    #[test]
    fn a_health_check_without_a_type_has_that_of_its_description() {
        let command = Some(CommandInfo { value: Some("true".into()), ..CommandInfo::default() });
        let http = Some(HttpCheckInfo { port: 80, ..HttpCheckInfo::default() });
        let kind = |command: &Option<CommandInfo>, http: &Option<HttpCheckInfo>| {
            let (command, http) = (command.clone(), http.clone());
            let given = HealthCheck { command, http, ..HealthCheck::default() };
            health_in(&given).map(|made| made.check.and_then(|check| check.kind))
        };
        assert!(matches!(kind(&command, &None), Ok(Some(Kind::Command(_)))));
        assert!(matches!(kind(&None, &http), Ok(Some(Kind::Http(_)))));
        assert!(kind(&command, &http).is_err() && kind(&None, &None).is_err());
    }
}
