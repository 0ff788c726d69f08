//! Flags and variables, which override the configuration file.

use super::{Advertise, Config, find_address};
use clap::Args;
use headroom_allocator_core::lending::LendingMode;
use headroom_server::log::LogFormat;
use std::{net::SocketAddr, path::PathBuf, time::Duration};

/// Command-line flags and environment variables. They override the configuration file.
#[derive(Args, Clone, Debug, Default)]
pub struct Overrides {
    /// Settings file (TOML) [default: /etc/headroom/allocator.toml, if it exists]
    #[arg(long, env = "HEADROOM_CONFIG", value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Address and port for all services [default: 127.0.0.1:5050]
    #[arg(long, env = "HEADROOM_LISTEN", value_name = "ADDRESS", value_parser = find_address)]
    pub listen: Option<SocketAddr>,
    /// Create the cluster without authentication: anyone who reaches it is root on its nodes
    #[arg(long, env = "HEADROOM_OPEN")]
    pub open: bool,
    /// State directory [default: /var/lib/headroom/allocator]
    #[arg(long, env = "HEADROOM_STATE_DIR", value_name = "DIR")]
    pub state_dir: Option<PathBuf>,
    /// Keep the registry in this ZooKeeper ensemble, for several allocators: zk://HOST,HOST/PATH
    // A text: clap would repeat an invalid value, and its password.
    #[arg(long, env = "HEADROOM_REGISTRY", hide_env_values = true, value_name = "URL")]
    pub registry: Option<String>,
    /// Address at which other machines reach this allocator, as HOST:PORT [default: as --listen]
    #[arg(long, env = "HEADROOM_ADVERTISE", value_name = "ADDRESS")]
    pub advertise: Option<Advertise>,
    /// Mesos credentials file with the principals and secrets of frameworks [default: none]
    #[arg(long, env = "HEADROOM_CREDENTIALS", value_name = "FILE")]
    pub credentials: Option<PathBuf>,
    /// Mesos ACL file [default: none]
    #[arg(long, env = "HEADROOM_ACLS", value_name = "FILE")]
    pub acls: Option<PathBuf>,
    /// Length of a time step [default: 1s]
    #[arg(long, env = "HEADROOM_STEP", value_name = "TIME", value_parser = humantime::parse_duration)]
    pub step: Option<Duration>,
    /// Time until an offer expires [default: 30s]
    #[arg(long, env = "HEADROOM_OFFER_TIMEOUT", value_parser = humantime::parse_duration)]
    #[arg(value_name = "TIME")]
    pub offer_timeout: Option<Duration>,
    /// Time without contact until an agent is removed and its tasks are lost [default: 75s]
    #[arg(long, env = "HEADROOM_AGENT_TIMEOUT", value_parser = humantime::parse_duration)]
    #[arg(value_name = "TIME")]
    pub agent_timeout: Option<Duration>,
    /// Whether to lend idle resources: on, off, or shadow to see only what would be lent [default: on]
    #[arg(long, env = "HEADROOM_LENDING", value_name = "MODE")]
    pub lending: Option<LendingMode>,
    /// Share of each node's CPUs that is never lent, 0 to 1 [default: 0.05]
    #[arg(long, env = "HEADROOM_CPU_MARGIN", value_name = "SHARE")]
    pub cpu_margin: Option<f64>,
    /// Share of each node's memory that is never lent, 0 to 1 [default: 0.1]
    #[arg(long, env = "HEADROOM_MEMORY_MARGIN", value_name = "SHARE")]
    pub memory_margin: Option<f64>,
    /// Number of completed frameworks to keep [default: 50]
    #[arg(long, env = "HEADROOM_MAX_COMPLETED_FRAMEWORKS", value_name = "COUNT")]
    pub max_completed_frameworks: Option<usize>,
    /// Number of completed tasks to keep for each framework [default: 1000]
    #[arg(long, env = "HEADROOM_MAX_COMPLETED_TASKS_PER_FRAMEWORK", value_name = "COUNT")]
    pub max_completed_tasks_per_framework: Option<usize>,
    /// Format of the log [default: text]
    #[arg(long, env = "HEADROOM_LOG_FORMAT", value_enum, value_name = "FORMAT")]
    pub log_format: Option<LogFormat>,
    /// Minimum log level: error, warn, info, debug or trace; modules can differ [default: info]
    #[arg(long, visible_alias = "log", env = "HEADROOM_LOG", value_name = "LEVEL")]
    pub log_level: Option<String>,
    /// Append the log to this file [default: write to stderr]
    #[arg(long, env = "HEADROOM_LOG_FILE", value_name = "FILE")]
    pub log_file: Option<PathBuf>,
}

impl Config {
    pub(super) fn with(mut self, overrides: &Overrides) -> Self {
        fn set<T: Clone>(value: &mut T, given: Option<&T>) {
            if let Some(given) = given {
                value.clone_from(given);
            }
        }
        set(&mut self.listen, overrides.listen.as_ref());
        self.open |= overrides.open;
        set(&mut self.state_dir, overrides.state_dir.as_ref());
        self.advertise = overrides.advertise.clone().or(self.advertise);
        self.credentials = file(overrides.credentials.as_ref().or(self.credentials.as_ref()));
        self.acls = file(overrides.acls.as_ref().or(self.acls.as_ref()));
        set(&mut self.step, overrides.step.as_ref());
        set(&mut self.offer_timeout, overrides.offer_timeout.as_ref());
        set(&mut self.agent_timeout, overrides.agent_timeout.as_ref());
        set(&mut self.lending.mode, overrides.lending.as_ref());
        set(&mut self.lending.cpu_margin, overrides.cpu_margin.as_ref());
        set(&mut self.lending.memory_margin, overrides.memory_margin.as_ref());
        set(&mut self.completed.frameworks, overrides.max_completed_frameworks.as_ref());
        set(
            &mut self.completed.tasks_per_framework,
            overrides.max_completed_tasks_per_framework.as_ref(),
        );
        set(&mut self.log.format, overrides.log_format.as_ref());
        set(&mut self.log.level, overrides.log_level.as_ref());
        if overrides.log_file.is_some() {
            self.log.file.clone_from(&overrides.log_file);
        }
        self
    }
}

/// Mesos' own settings may have `file://` before the path. An empty variable names no file.
fn file(path: Option<&PathBuf>) -> Option<PathBuf> {
    let bare = |path: &PathBuf| Some(PathBuf::from(path.to_str()?.strip_prefix("file://")?));
    let path = path.map(|path| bare(path).unwrap_or_else(|| path.clone()));
    path.filter(|path| !path.as_os_str().is_empty())
}
