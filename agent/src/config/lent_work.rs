//! The settings that keep the work of others within bounds on this node.

use super::{Config, ConfigError, access::NodeAccess};
use crate::config::names::MAX_ATTRIBUTES;
use headroom_agent_core::lending_hours::Hours;
use headroom_agent_runtime::{containers::IsolationMode, network::MAX_POLICY_ENTRIES};
use headroom_client::discovery::Allocators;
use headroom_types::allowed_users::PREFIX;
use jiff::tz::TimeZone;
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    io,
    net::{SocketAddr, ToSocketAddrs as _, UdpSocket},
    ops::RangeInclusive,
    path::{Component, Path, PathBuf},
};

/// Each one is a mount in every isolated task.
const MAX_PATHS: usize = 256;
/// As useradd(8) allows, with room for a domain.
const MAX_USER_BYTES: usize = 128;
/// Systemd gives the agent 90 s to stop (deploy/systemd).
const MAX_SHUTDOWN_S: u64 = 75;
/// The kernel allocates a table of this size at once.
const MAX_SOCKETS: u32 = 1 << 20;
const MAX_PERIODS: usize = 256;

/// An entry of `owner_ports`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "toml::Value")]
pub struct PortRange(pub RangeInclusive<u16>);

#[derive(Debug, thiserror::Error)]
#[error("{0} is neither a port from 1 to 65535 nor a range such as \"8000-8099\"")]
pub struct NotAPort(toml::Value);

impl TryFrom<toml::Value> for PortRange {
    type Error = NotAPort;

    fn try_from(value: toml::Value) -> Result<Self, NotAPort> {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let (first, last) = text.split_once('-').unwrap_or((&text, &text));
        match [first, last].map(|port| port.trim().parse::<u16>()) {
            [Ok(first @ 1..), Ok(last)] if first <= last => Ok(Self(first..=last)),
            _ => Err(NotAPort(value)),
        }
    }
}

impl Config {
    /// Whether `isolation` is `"strict"`.
    #[must_use]
    pub const fn is_strict(&self) -> bool {
        matches!(self.isolation, IsolationMode::Strict)
    }

    /// Notes where the node's allocators are. Users of their machines are not local here, unless it is this one.
    #[must_use]
    pub fn with_allocators(self, allocators: &Allocators) -> Self {
        let is_local = allocators.is_one() && is_this_machine(&allocators.place());
        Self { has_remote_allocator: !is_local, ..self }
    }

    /// `None`: the node lends at all hours.
    ///
    /// # Errors
    /// The time zone is unknown.
    pub fn hours(&self) -> Result<Option<Hours>, ConfigError> {
        let Some(periods) = self.lending_hours.clone() else { return Ok(None) };
        let zone = match &self.lending_time_zone {
            None => TimeZone::system(),
            Some(name) => TimeZone::get(name).map_err(|_| ConfigError::Value {
                key: "lending_time_zone",
                reason: format!("{name:?} is not among those of `timedatectl list-timezones`"),
            })?,
        };
        Ok(Some(Hours { periods, zone }))
    }

    pub(super) fn validate_lent_work(&self) -> Result<(), ConfigError> {
        self.hours()?;
        self.check_bounds()
            .and_then(|()| self.check_strict())
            .and_then(|()| self.check_task_defaults())
            .and_then(|()| check_path_list("readable_paths", &self.readable_paths))
            .and_then(|()| check_paths(&self.hidden_paths, &self.writable_paths))
            .and_then(|()| check_access(&self.access(), &self.attributes))
            .map_err(|(key, reason)| ConfigError::Value { key, reason })
    }

    fn check_bounds(&self) -> Checked {
        const OFF: &str = "`headroom lending off` stops lending";
        if let Some(cpus) = self.lent_max_cpus.filter(|cpus| !(0.01..=1e4).contains(cpus)) {
            return Err(("lent_max_cpus", format!("{cpus} is not between 0.01 and 10000; {OFF}")));
        }
        if self.lent_pids_limit == Some(0) {
            return Err(("lent_pids_limit", format!("0 lets no lent task start; {OFF}")));
        }
        if let Some(limit) = self.lent_sockets_limit.filter(|it| !(1..=MAX_SOCKETS).contains(it)) {
            return Err((
                "lent_sockets_limit",
                format!("{limit} is not between 1 and {MAX_SOCKETS}"),
            ));
        }
        if self.lent_shutdown_s > MAX_SHUTDOWN_S {
            let reason = format!("{} is more than {MAX_SHUTDOWN_S}", self.lent_shutdown_s);
            return Err(("lent_shutdown_s", reason));
        }
        if self.lending_hours.as_ref().is_some_and(Vec::is_empty) {
            let reason = format!("the list is empty; remove it to lend at all hours; {OFF}");
            return Err(("lending_hours", reason));
        }
        for (key, count, max) in [
            ("allowed_host_ports", self.allowed_host_ports.len(), MAX_POLICY_ENTRIES),
            ("denied_networks", self.denied_networks.len(), MAX_POLICY_ENTRIES),
            ("allowed_networks", self.allowed_networks.len(), MAX_POLICY_ENTRIES),
            ("owner_ports", self.owner_ports.len(), MAX_POLICY_ENTRIES),
            ("lending_hours", self.lending_hours.as_ref().map_or(0, Vec::len), MAX_PERIODS),
        ] {
            if count > max {
                return Err((key, format!("{count} are set, at most {max} can be")));
            }
        }
        Ok(())
    }

    fn check_task_defaults(&self) -> Checked {
        let is_url = |text: &&String| text.starts_with("https://") || text.starts_with("http://");
        if let Some(mirror) = self.registry_mirror.as_ref().filter(|text| !is_url(text)) {
            return Err((
                "registry_mirror",
                format!("{mirror:?} must begin with https:// or http://"),
            ));
        }
        for (name, value) in &self.task_environment {
            if name.is_empty() || name.contains(['=', '\0']) || value.contains('\0') {
                return Err((
                    "task_environment",
                    format!("{name:?} is no variable; write NAME = \"VALUE\""),
                ));
            }
        }
        match &self.task_ca_file {
            Some(file) if !file.is_absolute() => {
                let reason = format!(
                    "{} is not a whole path such as /etc/ssl/certs/ca-certificates.crt",
                    file.display()
                );
                Err(("task_ca_file", reason))
            }
            _ => Ok(()),
        }
    }

    fn check_strict(&self) -> Checked {
        if self.is_strict() && self.allow_docker == Some(true) {
            let reason = "Docker containers can run as root, which isolation = \"strict\" forbids; remove one";
            return Err(("allow_docker", reason.into()));
        }
        Ok(())
    }
}

/// Whether `HOST:PORT` is an address of this machine. Sends nothing.
fn is_this_machine(place: &str) -> bool {
    let is_own = |address: SocketAddr| -> io::Result<bool> {
        let socket = UdpSocket::bind(if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })?;
        socket.connect(address)?;
        let source = socket.local_addr()?.ip();
        Ok(source == address.ip() || source.is_loopback())
    };
    place.to_socket_addrs().is_ok_and(|mut all| all.any(|one| is_own(one).unwrap_or(false)))
}

/// A setting's name, and what is wrong with it.
type Checked = Result<(), (&'static str, String)>;

fn check_path_list(key: &'static str, paths: &[PathBuf]) -> Checked {
    if paths.len() > MAX_PATHS {
        return Err((key, format!("{} are set, at most {MAX_PATHS} can be", paths.len())));
    }
    let is_plain = |path: &&PathBuf| {
        let climbs = path.components().any(|step| step == Component::ParentDir);
        path.is_absolute() && path.parent().is_some() && !climbs
    };
    match paths.iter().find(|path| !is_plain(path)) {
        Some(path) => {
            Err((key, format!("\"{}\" must be a whole path below /, without `..`", path.display())))
        }
        None => Ok(()),
    }
}

fn check_paths(hidden: &[PathBuf], writable: &[PathBuf]) -> Checked {
    check_path_list("hidden_paths", hidden)?;
    check_path_list("writable_paths", writable)?;
    for path in writable {
        let shown = path.display();
        if hidden.contains(path) {
            return Err(("writable_paths", format!("{shown} is in hidden_paths too; remove one")));
        }
        // It has the secrets by which local users' tasks avoid isolation.
        if Path::new("/var/tmp").starts_with(path) {
            let reason = format!("{shown} would open /var/tmp; name a directory below it");
            return Err(("writable_paths", reason));
        }
        // A task could replace the inner one by a link to anywhere.
        if let Some(outer) = writable.iter().find(|it| *it != path && path.starts_with(it)) {
            return Err((
                "writable_paths",
                format!("{shown} is in {}; remove one", outer.display()),
            ));
        }
    }
    Ok(())
}

fn check_access(access: &NodeAccess, attributes: &BTreeMap<String, String>) -> Checked {
    let is_odd = |c: char| c == ',' || c.is_control();
    let is_name = |user: &str| (1..=MAX_USER_BYTES).contains(&user.len()) && !user.contains(is_odd);
    if let Some(user) = access.listed().iter().find(|user| !is_name(user)) {
        let reason = format!("{user:?} is no user's name or number; write [\"alice\", \"bob\"]");
        return Err(("allowed_users", reason));
    }
    if let Some(name) = attributes.keys().find(|name| name.starts_with(PREFIX)) {
        return Err((
            "attributes",
            format!("the agent sets {name} by itself; choose another name"),
        ));
    }
    let own = access.attributes().len();
    if own > 0 && own + attributes.len() >= MAX_ATTRIBUTES {
        let reason =
            format!("the list and `attributes` need more than {MAX_ATTRIBUTES} attributes");
        return Err(("allowed_users", reason));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_is_this_machine() {
        assert!(is_this_machine("127.0.0.1:5050") && is_this_machine("127.0.1.1:5050"));
        assert!(!is_this_machine("no port"));
    }

    #[test]
    fn bad_settings_are_refused_by_name() {
        for (settings, error) in [
            ("hidden_paths = ['etc']", "hidden_paths: \"etc\" must be a whole path"),
            ("hidden_paths = ['/']", "hidden_paths: \"/\" must"),
            ("writable_paths = ['/a/../b']", "writable_paths: \"/a/../b\" must"),
            ("writable_paths = ['/a', '/a/b']", "writable_paths: /a/b is in /a"),
            ("writable_paths = ['/a']\nhidden_paths = ['/a']", "/a is in hidden_paths too"),
            ("writable_paths = ['/var']", "/var would open /var/tmp"),
            ("allowed_users = ['a,b']", "allowed_users: \"a,b\" is no user's name"),
            ("lent_pids_limit = 0", "lent_pids_limit: 0"),
            ("[attributes]\n'headroom.allow_root' = 'x'", "the agent sets headroom.allow_root"),
        ] {
            let config: Config = toml::from_str(settings).expect(settings);
            let found = config.validate().expect_err(settings).to_string();
            assert!(found.contains(error), "{found}");
        }
    }
}
