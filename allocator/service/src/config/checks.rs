//! Whether all values of the configuration can be used.

use super::history;
use super::{
    Config, ConfigError, SESSION_RANGE, STEP_RANGE, TIMEOUT_RANGE, webhook::MAX_WEBHOOKS,
    weight_milli, wrong,
};
use headroom_types::role_names::is_role_name;
use std::time::Duration;

impl Config {
    /// Checks all values.
    ///
    /// # Errors
    /// The first invalid value.
    pub fn check(&self) -> Result<(), ConfigError> {
        check_range("step", self.step, STEP_RANGE)?;
        check_range("session_timeout", self.session_timeout, SESSION_RANGE)?;
        check_range("offer_timeout", self.offer_timeout, TIMEOUT_RANGE)?;
        check_range("agent_timeout", self.agent_timeout, TIMEOUT_RANGE)?;
        check_range("agent_loss_window", self.agent_loss_window, TIMEOUT_RANGE)?;
        self.check_store()?;
        check_share("agent_loss_limit", self.agent_loss_limit)?;
        if self.state_dir.as_os_str().is_empty() {
            return Err(wrong("state_dir", "is empty; name a directory"));
        }
        let completed = self.completed;
        for (key, value) in [
            ("completed.frameworks", completed.frameworks),
            ("completed.tasks_per_framework", completed.tasks_per_framework),
        ] {
            if value > history::MAX_ENDED_TASKS {
                return Err(wrong(
                    key,
                    format!("{value} exceeds the maximum of {}", history::MAX_ENDED_TASKS),
                ));
            }
        }
        if self.tls.certificate.is_some() != self.tls.key.is_some() {
            return Err(wrong("tls", "needs both `certificate` and `key`, or neither"));
        }
        check_share("lending.cpu_margin", self.lending.cpu_margin)?;
        check_share("lending.memory_margin", self.lending.memory_margin)?;
        self.check_roles()?;
        for (name, grant) in &self.grants {
            grant.check().map_err(|problem| wrong(&format!("grants.{name:?}"), problem))?;
        }
        if self.webhooks.len() > MAX_WEBHOOKS {
            return Err(wrong("webhooks", format!("there are more than {MAX_WEBHOOKS}")));
        }
        for (name, webhook) in &self.webhooks {
            webhook.check(name).map_err(|problem| wrong(&format!("webhooks.{name:?}"), problem))?;
        }
        headroom_server::log::check_level(&self.log.level)
            .map_err(|problem| wrong("log.level", problem))
    }

    fn check_store(&self) -> Result<(), ConfigError> {
        // A job's record is kept for no longer.
        let longest = Duration::from_secs(30 * 86_400);
        check_range("store_retention", self.store_retention, (Duration::from_secs(1), longest))?;
        let is_http = |url: &String| url.starts_with("http://") || url.starts_with("https://");
        match (&self.store, &self.store_endpoint) {
            (None, Some(_)) => Err(wrong("store_endpoint", "has no effect without `store`")),
            (_, Some(url)) if !is_http(url) => {
                Err(wrong("store_endpoint", "must begin with http:// or https://"))
            }
            _ => Ok(()),
        }
    }

    fn check_roles(&self) -> Result<(), ConfigError> {
        for (name, role) in &self.roles {
            if !is_role_name(name) {
                return Err(wrong(&format!("roles.{name:?}"), "is not a valid role name"));
            }
            weight_milli(role.weight)
                .map_err(|problem| wrong(&format!("roles.{name}.weight"), problem))?;
            role.quota().map_err(|problem| wrong(&format!("roles.{name}"), problem))?;
        }
        Ok(())
    }
}

fn check_range(key: &str, value: Duration, range: (Duration, Duration)) -> Result<(), ConfigError> {
    if (range.0..=range.1).contains(&value) {
        return Ok(());
    }
    let [value, least, most] = [value, range.0, range.1].map(humantime::format_duration);
    Err(wrong(key, format!("{value} is not between {least} and {most}")))
}

fn check_share(key: &str, value: f64) -> Result<(), ConfigError> {
    if (0.0..=1.0).contains(&value) {
        return Ok(());
    }
    Err(wrong(key, format!("{value} is not between 0 and 1")))
}
