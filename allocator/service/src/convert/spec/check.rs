//! Checks the checks of tasks.

use super::command;
use crate::convert::{Wrong, wrong};
use headroom_proto::v1::{self, check::Kind};

/// Checks a health check.
pub(super) fn health(
    field: &dyn Fn(&str) -> String,
    health: &v1::HealthCheck,
) -> Result<(), Wrong> {
    let check =
        health.check.as_ref().ok_or_else(|| wrong(field("health_check.check"), "is missing"))?;
    if health.consecutive_failures == Some(0) {
        return Err(wrong(
            field("health_check.consecutive_failures"),
            "is 0: nothing may fail less",
        ));
    }
    self::check(field, "health_check.check", check)
}

pub(super) fn check(
    field: &dyn Fn(&str) -> String,
    name: &str,
    check: &v1::Check,
) -> Result<(), Wrong> {
    let port = match &check.kind {
        None => return Err(wrong(field(name), "says neither command, http nor tcp")),
        Some(Kind::Command(command)) if !command.uris.is_empty() => {
            return Err(wrong(field(name), "can't fetch: name its files in the task's command"));
        }
        Some(Kind::Command(command)) => {
            return command::check(&|part| field(&format!("{name}.{part}")), command, false);
        }
        Some(Kind::Http(http)) if http.path.contains(['\r', '\n', ' ', '\0']) => {
            return Err(wrong(field(name), format_args!("{:?} is no path", http.path)));
        }
        Some(Kind::Http(http)) => http.port,
        Some(Kind::Tcp(tcp)) => tcp.port,
    };
    match u16::try_from(port) {
        Ok(1..) => Ok(()),
        _ => Err(wrong(field(name), format_args!("{port} is not a port"))),
    }
}
