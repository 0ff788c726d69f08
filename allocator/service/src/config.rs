//! The allocator's configuration. Command-line flags override `HEADROOM_*` variables, which
//! override the TOML file, which overrides the defaults.

mod checks;
pub mod history;
mod overrides;
mod role;
mod slurm;
mod store;
mod text;
mod webhook;

pub use overrides::Overrides;
pub use role::{RoleConfig, WEIGHT_RANGE, weight_milli};
pub use slurm::{Partition, SlurmAlias, SlurmAliases};
pub use store::StoreUrl;
pub use text::{Advertise, find_address};
pub use webhook::{WebhookConfig, WebhookFormat};

use headroom_allocator_core::{
    domain::Domain, lending::LendingMode, losses::LossLimit, machine::Settings,
};
use headroom_authorization::grant::{ALL, Grant};
use headroom_client::discovery::{EnsembleUrl, settings_error};
use headroom_server::log::Log;
use headroom_types::role_names::is_role_name;
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    fs, io,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    time::Duration,
};
use text::{address, duration, lending_mode};
use thiserror::Error;

/// The configuration file, if `--config` names no other. It may be missing.
pub const DEFAULT_FILE: &str = "/etc/headroom/allocator.toml";
/// The file with the registry that the cluster has named when this allocator joined it, in the state
/// directory.
pub const REGISTRY_URL: &str = "registry-url";
/// Allowed values of `step`.
pub const STEP_RANGE: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(60));
/// Allowed values of timeouts.
pub const TIMEOUT_RANGE: (Duration, Duration) =
    (Duration::from_millis(100), Duration::from_secs(7 * 24 * 3_600));
/// Allowed values of `session_timeout`.
pub const SESSION_RANGE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

/// The configuration is invalid.
#[derive(Debug, Error)]
pub enum ConfigError {
    #[error("cannot read the configuration file {path}: {source}")]
    Unreadable { path: PathBuf, source: io::Error },
    /// The file has invalid content. The message contains the key and the line.
    #[error("configuration file {path}: {message}")]
    Wrong { path: PathBuf, message: String },
    /// A value is invalid. It may come from a flag, a variable or the file.
    #[error("{key}: {problem}")]
    Value {
        /// The key as in the file: `lending.cpu_margin`.
        key: String,
        problem: String,
    },
}

/// The complete configuration.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Address and port for agents, frameworks, operators and metrics. Port 0: any free port.
    #[serde(deserialize_with = "address")]
    pub listen: SocketAddr,
    /// Everybody who reaches a new cluster is root on its nodes. Operators
    /// close such a cluster with `headroom secure`.
    pub open: bool,
    /// The embedded registry, finished tasks, the store, events and the lending report. Each allocator needs its own.
    pub state_dir: PathBuf,
    /// ZooKeeper ensemble with the registry of several allocators (`"zk://a,b,c/headroom"`), or
    /// `"file:///PATH"` of a file with that URL.
    pub registry: Option<EnsembleUrl>,
    /// Where input files, results and checkpoints are kept: `"s3://BUCKET/PREFIX"`. Default: in `state_dir`.
    pub store: Option<StoreUrl>,
    /// The address of the S3 server, such as `"https://s3.example.com"`. Default: that of AWS for `store_region`.
    pub store_endpoint: Option<String>,
    /// The bucket's region.
    pub store_region: String,
    /// A file with the lines `AWS_ACCESS_KEY_ID=...` and `AWS_SECRET_ACCESS_KEY=...`. Default: these variables.
    pub store_credentials: Option<PathBuf>,
    /// Takes over a store that is refused, or that another copy of the registry owns: the code from `headroom status`.
    pub store_adopt: Option<String>,
    /// How much of each user's results and checkpoints the store keeps, in MiB. Checkpoints may exceed it by a quarter.
    pub store_user_mib: u64,
    /// For how long the store keeps output, and a finished job's results: 1 s to 30 days.
    #[serde(deserialize_with = "duration")]
    pub store_retention: Duration,
    /// Address at which other machines reach this allocator, also in invitations. Default: `listen`.
    pub advertise: Option<Advertise>,
    /// A leader that the ensemble does not hear for this time is replaced: 1 s to 60 s.
    #[serde(deserialize_with = "duration")]
    pub session_timeout: Duration,
    /// Length of a time step: 10 ms to 60 s.
    #[serde(deserialize_with = "duration")]
    pub step: Duration,
    /// Time until an offer expires.
    #[serde(deserialize_with = "duration")]
    pub offer_timeout: Duration,
    /// Time without contact until an agent is removed and its tasks are lost.
    #[serde(deserialize_with = "duration")]
    pub agent_timeout: Duration,
    /// At most this part of all agents is declared lost within `agent_loss_window`, but always one:
    /// 0 to 1. The others wait.
    pub agent_loss_limit: f64,
    /// See `agent_loss_limit`.
    #[serde(deserialize_with = "duration")]
    pub agent_loss_window: Duration,
    /// The allocator's own fault domain, with `region` and `zone`. Agents in other regions are only for region-aware
    /// frameworks.
    pub domain: Option<Domain>,
    /// Docker's socket on this machine. Whoever may write to it may run tasks in containers.
    pub docker_socket: PathBuf,
    /// The certificate that tools see, if it is not one of the cluster's own.
    pub tls: Tls,
    /// How much to lend.
    pub lending: Lending,
    /// The partition of Slurm jobs that name none: `"lent"` or `"guaranteed"`. Default: `"lent"` if a node only lends.
    pub slurm_partition: Option<Partition>,
    /// Set by `headroom up --lend-only`, for jobs that are submitted before its node has connected.
    #[serde(skip)]
    pub first_node_only_lends: bool,
    /// Mesos' file with the secrets of principals. It is read again when it changes.
    pub credentials: Option<PathBuf>,
    /// Mesos' ACL file. It is read again when it changes.
    pub acls: Option<PathBuf>,
    /// Roles by name. A setting counts until an operator changes it.
    pub roles: BTreeMap<String, RoleConfig>,
    /// Rights by the name of a person, a token, or `user:NAME` of this machine. They count until an
    /// operator changes them.
    pub grants: BTreeMap<String, GrantConfig>,
    /// What the partitions, QOS, reservations and features in batch scripts from other sites stand for.
    pub slurm_aliases: SlurmAliases,
    /// Receivers of events, by a name of your choice.
    pub webhooks: BTreeMap<String, WebhookConfig>,
    /// How many ended frameworks and tasks to remember.
    pub completed: Completed,
    pub log: Log,
}

/// `[tls]`: PEM files, read again when they change.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Tls {
    /// The certificate chain that browsers and tools see. Default: the cluster's own.
    pub certificate: Option<PathBuf>,
    /// Its private key. Both PEM files are read again when they change.
    pub key: Option<PathBuf>,
}

/// `[lending]`
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Lending {
    /// Whether to lend idle resources of guaranteed tasks: `"on"`, `"off"`, or `"shadow"` to see only
    /// what would be lent. `enabled = true` or `false` is accepted too.
    #[serde(alias = "enabled", deserialize_with = "lending_mode")]
    pub mode: LendingMode,
    /// Share of each node's CPUs that is never lent: 0 to 1.
    pub cpu_margin: f64,
    /// Share of each node's memory that is never lent: 0 to 1.
    pub memory_margin: f64,
    /// Time after its start from which a lent task of a job holds only what it uses, so that the rest of its request is
    /// lent again.
    #[serde(deserialize_with = "duration")]
    pub idle_after: Duration,
    /// Whether lent tasks are preempted for users below their fair share, and for jobs that have waited for days.
    pub fair_preemption: bool,
}

impl Default for Config {
    fn default() -> Self {
        let settings = Settings::default();
        Self {
            listen: SocketAddr::from((Ipv4Addr::LOCALHOST, 5050)),
            open: false,
            state_dir: PathBuf::from("/var/lib/headroom/allocator"),
            registry: None,
            store: None,
            store_endpoint: None,
            store_region: "us-east-1".to_owned(),
            store_credentials: None,
            store_adopt: None,
            store_user_mib: 64 << 10,
            store_retention: Duration::from_secs(30 * 86_400),
            advertise: None,
            session_timeout: Duration::from_secs(10),
            step: settings.step,
            offer_timeout: settings.offer_timeout,
            agent_timeout: settings.agent_timeout,
            agent_loss_limit: settings.agent_losses.part_milli as f64 / 1_000.0,
            agent_loss_window: settings.agent_losses.window,
            domain: None,
            docker_socket: PathBuf::from("/var/run/docker.sock"),
            tls: Tls::default(),
            lending: Lending::default(),
            slurm_partition: None,
            slurm_aliases: SlurmAliases::default(),
            first_node_only_lends: false,
            credentials: None,
            acls: None,
            roles: BTreeMap::new(),
            grants: BTreeMap::new(),
            webhooks: BTreeMap::new(),
            completed: Completed::default(),
            log: Log::default(),
        }
    }
}

impl Default for Lending {
    fn default() -> Self {
        Self {
            mode: LendingMode::On,
            cpu_margin: 0.0,
            memory_margin: 0.10,
            idle_after: Settings::default().idle_after,
            fair_preemption: true,
        }
    }
}

impl Config {
    /// Reads the file, applies `overrides` and checks the result.
    ///
    /// # Errors
    /// The file is unreadable or has an unknown key, or a value is invalid.
    pub fn load(overrides: &Overrides) -> Result<Self, ConfigError> {
        let config = match &overrides.config {
            Some(path) => Self::read(path)?,
            None if Path::new(DEFAULT_FILE).exists() => Self::read(Path::new(DEFAULT_FILE))?,
            None => Self::default(),
        };
        let mut config = config.with(overrides);
        if let Some(url) = &overrides.registry {
            config.registry =
                Some(url.parse().map_err(|problem: String| wrong("registry", problem))?);
        }
        config.check()?;
        Ok(config)
    }

    fn read(path: &Path) -> Result<Self, ConfigError> {
        let text = fs::read_to_string(path)
            .map_err(|source| ConfigError::Unreadable { path: path.to_owned(), source })?;
        toml::from_str(&text).map_err(|error| ConfigError::Wrong {
            path: path.to_owned(),
            // The error repeats the line.
            message: settings_error(&error.to_string()),
        })
    }

    /// Adds the registry that the cluster has named when this allocator joined it.
    ///
    /// # Errors
    /// Its file is damaged.
    pub fn complete(&mut self) -> Result<(), ConfigError> {
        let path = self.state_dir.join(REGISTRY_URL);
        if self.registry.is_none()
            && let Ok(url) = fs::read_to_string(&path)
        {
            let damaged = |message| ConfigError::Wrong { path, message };
            self.registry = Some(url.trim().parse().map_err(damaged)?);
        }
        Ok(())
    }

    /// Checks that this is to be the only allocator of its cluster.
    ///
    /// # Errors
    /// It has a registry that several share.
    pub fn check_embedded(&self) -> Result<(), ConfigError> {
        match &self.registry {
            Some(url) => Err(wrong(
                "registry",
                format!("{url} is for several allocators; start each with `headroom allocator`"),
            )),
            None => Ok(()),
        }
    }

    /// Where the registry is, without credentials.
    #[must_use]
    pub fn registry_name(&self) -> String {
        match &self.registry {
            Some(url) => url.to_string(),
            None => self.state_dir.display().to_string(),
        }
    }

    /// The address at which clients and the other allocators reach this one.
    ///
    /// # Errors
    /// `listen` names no single address, and `advertise` is unset.
    pub fn advertised(&self, bound: SocketAddr) -> Result<SocketAddr, ConfigError> {
        let address = self.advertise.as_ref().map_or(bound, |advertise| advertise.address);
        if address.ip().is_unspecified() {
            let problem =
                format!("is missing; others cannot reach {address}: write \"10.0.0.1:5050\"");
            return Err(wrong("advertise", problem));
        }
        Ok(address)
    }

    /// The settings for the core.
    #[must_use]
    pub fn settings(&self) -> Settings {
        Settings {
            step: self.step,
            offer_timeout: self.offer_timeout,
            agent_timeout: self.agent_timeout,
            agent_losses: LossLimit {
                part_milli: (self.agent_loss_limit * 1_000.0).round() as u64,
                window: self.agent_loss_window,
            },
            idle_after: self.lending.idle_after,
            cpu_margin_milli: (self.lending.cpu_margin * 1_000.0).round() as u64,
            memory_margin_milli: (self.lending.memory_margin * 1_000.0).round() as u64,
            lending: self.lending.mode,
            fair_preemption: self.lending.fair_preemption,
            domain: self.domain.clone(),
        }
    }
}

fn wrong(key: &str, problem: impl Into<String>) -> ConfigError {
    ConfigError::Value { key: key.to_owned(), problem: problem.into() }
}

/// `[completed]`
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Completed {
    /// Number of completed frameworks to remember.
    pub frameworks: usize,
    /// Number of finished tasks to remember for each framework. The total never exceeds 50,000.
    pub tasks_per_framework: usize,
}

impl Default for Completed {
    fn default() -> Self {
        let history::Bounds { frameworks, tasks_a_framework } = history::DEFAULT_BOUNDS;
        Self { frameworks, tasks_per_framework: tasks_a_framework }
    }
}

impl Completed {
    pub const fn bounds(self) -> history::Bounds {
        let Self { frameworks, tasks_per_framework: tasks_a_framework } = self;
        history::Bounds { frameworks, tasks_a_framework }
    }
}

/// `[grants.<name>]`
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct GrantConfig {
    /// Allows everything.
    pub operator: bool,
    /// See the tasks and frameworks of others.
    pub viewer: bool,
    /// Run Docker containers. That equals root on the nodes.
    pub docker: bool,
    /// Run frameworks in these roles and those below them.
    pub roles: Vec<String>,
    /// Run tasks as these users; the first one if a task names none.
    pub users: Vec<String>,
}

impl GrantConfig {
    fn check(&self) -> Result<(), String> {
        let wrong = self.roles.iter().find(|role| *role != ALL && !is_role_name(role));
        match wrong {
            Some(role) => Err(format!("{role:?} in `roles` is not a valid role name")),
            None if self.users.iter().any(String::is_empty) => {
                Err("a name in `users` is empty; write one, or \"*\" for all users".to_owned())
            }
            None => Ok(()),
        }
    }

    pub fn grant(&self) -> Grant {
        let Self { operator, viewer, docker, roles, users } = self.clone();
        Grant { operator, viewer, docker, roles, users }
    }
}
