//! The agent's settings: a TOML file, the environment, flags. Later ones have priority.

mod access;
mod joined;
mod lent_work;
pub(crate) mod names;
pub mod reserved;

pub use access::NodeAccess;
pub use joined::JoinSettings;
pub use lent_work::PortRange;

use clap::{Args, ValueEnum};
use headroom_agent_cgroups::SwapPolicy;
use headroom_agent_core::{forecast, guard::Protection, lending_hours::Period};
use headroom_agent_fetcher::{Fetch, Proxies};
use headroom_agent_measure::probe::DEFAULT_SLOTS;
use headroom_agent_runtime::containers::docker;
use headroom_agent_runtime::{
    containers::{IsolationMode, Layout, output_files::Rotation},
    network::Subnet,
};
use headroom_client::discovery::{Allocators, settings_error};
use headroom_server::log::Log;
use headroom_types::reservation::Parts;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    collections::BTreeMap,
    fs,
    ops::RangeInclusive,
    path::{Path, PathBuf},
};
use thiserror::Error;

/// The settings file if none is named.
const DEFAULT_FILE: &str = "/etc/headroom/agent.toml";
/// Maximum number of GPUs that a node offers.
pub const MAX_GPUS: u32 = 1_024;
/// Allowed shares of forecasts that are too low.
const TARGETS: RangeInclusive<f64> = 1e-6..=0.5;
/// A forecast remembers a week.
const LONGEST_HORIZON_S: u64 = 7 * 86_400;
/// One slot of the digest's shorter ring.
const LONGEST_AVERAGE_S: u64 = 300;

/// A configuration is invalid.
#[derive(Debug, Error)]
pub enum ConfigError {
    /// The file can't be read.
    #[error("cannot read the configuration {}: {source}", path.display())]
    Read {
        path: PathBuf,
        /// What the system said.
        source: std::io::Error,
    },
    /// The file is invalid. The message names key and line.
    #[error("{}: {message}", path.display())]
    Parse {
        path: PathBuf,
        /// What is wrong, and where.
        message: String,
    },
    /// A value is out of range.
    #[error("{key}: {reason}")]
    Value {
        key: &'static str,
        /// What is wrong with it.
        reason: String,
    },
}

/// How cgroup files are read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum FileReader {
    /// Whichever is faster in a measurement at startup
    #[default]
    Auto,
    /// One io_uring submission for each batch.
    Uring,
    /// One pread for each file.
    Pread,
}

/// How an agent treats the tasks of the last one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Recover {
    /// Adopt the running tasks
    #[default]
    Adopt,
    /// Kill the running tasks
    Kill,
}

/// On or off.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Switch {
    /// On.
    #[default]
    On,
    /// Off.
    Off,
}

/// All settings, with their defaults.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Config {
    /// The allocator's URL, several with commas, or `"zk://a,b,c/headroom"`. Default: those of the agent's membership, or the one on this
    /// machine.
    pub allocator: Option<Allocators>,
    /// Address of the agent's HTTP server; empty: none. Default: port 5051 on loopback, or another
    /// port if that is in use.
    pub listen: Option<String>,
    /// State files, sandboxes and volumes.
    pub state_dir: PathBuf,
    /// The cgroup or systemd slice above all tasks. A start removes an earlier one that is empty.
    pub cgroup_parent: String,
    /// The node's name. Default: the system's.
    pub hostname: Option<String>,
    /// CPUs to offer. Default: all.
    pub cpus: Option<f64>,
    /// Memory to offer, in MiB. Default: all but 1 GiB, or half of a small node.
    pub memory_mib: Option<f64>,
    /// Disk to offer, in MiB. Default: all but 5 GiB, or half of a small disk.
    pub disk_mib: Option<f64>,
    /// GPUs to offer. Default: those that NVIDIA's library finds.
    pub gpus: Option<u32>,
    /// Offer no guaranteed resources, and lend what the node's other processes leave idle.
    pub lend_only: bool,
    /// Resources reserved for roles (`cpus(web):2;mem(web):1024`). Only this file changes such reservations.
    pub reserved: String,
    /// The node's region. Needs a zone.
    pub region: Option<String>,
    /// The node's zone within the region.
    pub zone: Option<String>,
    /// Attributes by which jobs and frameworks select nodes. The agent adds `arch`: `x86_64` or `aarch64`.
    pub attributes: BTreeMap<String, String>,
    /// How cgroup files are read: `"auto"`, `"pread"` or `"uring"`.
    pub file_reader: FileReader,
    /// Whether eBPF is used: `"on"` or `"off"`.
    pub ebpf: Switch,
    /// Maximum number of tasks and owners that eBPF measures. Owners get up to half, the busy ones first.
    pub ebpf_slots: u32,
    /// `"off"`: the agent never reclaims lent resources. For benchmarks only.
    pub reclaim: Switch,
    /// How much lent work is limited to protect owners: `"strict"`, `"balanced"` or `"cpu-only"`.
    pub protection: Protection,
    /// What a starting agent does with running tasks: `"adopt"` or `"kill"`.
    pub recover: Recover,
    /// Share of forecasts that may be too low.
    pub forecast_target: f64,
    /// How far ahead the agent forecasts CPU usage, and the memory of new tasks, in seconds.
    pub forecast_horizon_s: u64,
    /// How far ahead the agent forecasts memory usage, in seconds.
    pub forecast_memory_horizon_s: u64,
    /// A new task counts with its full CPU request for this many seconds.
    pub forecast_young_s: u64,
    /// CPU usage is averaged over this many seconds before the forecast, at most 300; 0: no average.
    pub forecast_average_s: u64,
    /// A new task counts with its full memory request for this many seconds.
    pub forecast_memory_young_s: u64,
    /// Maximum number of processes and threads of a task.
    pub pids_limit: u32,
    /// The same for all lent tasks together. Default: half of what the kernel allows the node.
    pub lent_pids_limit: Option<u32>,
    /// Free disk space below which the largest lent tasks are preempted, in MiB; 0: none. Default: 5 % of a
    /// file system, at most 5 GiB; beside a kubelet, 5 % above its eviction threshold.
    pub lent_disk_floor_mib: Option<u64>,
    /// The most CPUs that all lent tasks together may use, such as `0.4` on a machine with CPU credits. Default: all.
    pub lent_max_cpus: Option<f64>,
    /// With `lend_only`: the GPUs that lent tasks may use, by the UUIDs that `nvidia-smi -L` shows. Default: none.
    pub lent_gpus: Vec<String>,
    /// When the node lends, such as `["Mon-Fri 19:00-07:00", "Sat,Sun"]`. Default: always.
    pub lending_hours: Option<Vec<Period>>,
    /// The time zone of `lending_hours`, such as `"Europe/Berlin"`. Default: the system's.
    pub lending_time_zone: Option<String>,
    /// How long lent tasks may delay a shutdown of the machine to exit and save their checkpoints, in seconds; at most 75.
    pub lent_shutdown_s: u64,
    /// Ports that lent tasks cannot bind, besides those that owners have used: `[5432, "8000-8099"]`.
    pub owner_ports: Vec<PortRange>,
    /// Maximum number of TCP and UDP sockets that all lent tasks together open. Default: half of the ephemeral ports.
    pub lent_sockets_limit: Option<u32>,
    /// Whether isolated lent tasks may take the node's reserved huge pages.
    pub lent_huge_pages: bool,
    /// Whether core dumps of isolated lent tasks go to the node's crash handler.
    pub lent_core_dumps: bool,
    /// The most swap that all lent tasks together may use, in MiB.
    pub lent_swap_mib: u32,
    /// The most swap that a task may use, in percent of its memory limit.
    pub task_swap_percent: u32,
    /// Which lent tasks are isolated from the node. `"auto"`: those of other people, and with `lend_only` the same as
    /// `"on"`. `"on"`: also those of local users and of the operator. `"strict"`: all, without exceptions. `"off"`: none.
    pub isolation: IsolationMode,
    /// What isolated tasks don't see in system directories, in the two lists below and in a Slurm job's directories.
    pub hidden_paths: Vec<PathBuf>,
    /// What isolated tasks may read besides system directories, including devices.
    pub readable_paths: Vec<PathBuf>,
    /// Where isolated tasks may write, besides their own directories.
    pub writable_paths: Vec<PathBuf>,
    /// Whether an isolated Slurm job gets its submitter's home, if this node shares it with the submitter's machine.
    /// Default: yes, unless `isolation` is `"strict"`.
    pub share_homes: Option<bool>,
    /// Ports of the node that isolated tasks may connect to.
    pub allowed_host_ports: Vec<u16>,
    /// Networks that isolated tasks cannot reach, besides link-local ones and Docker's bridges.
    pub denied_networks: Vec<Subnet>,
    /// Exceptions from the denied networks.
    pub allowed_networks: Vec<Subnet>,
    /// The users that tasks may run as. `"*"` stands for the default. Default: all, but no system account on a node
    /// that only lends.
    pub allowed_users: Option<Vec<String>>,
    /// Whether tasks may run as root. `true` also allows the other system accounts. Default: yes, unless the node only
    /// lends.
    pub allow_root: Option<bool>,
    /// Whether tasks may run in Docker. Default: if they may run as every user, because Docker can.
    pub allow_docker: Option<bool>,
    /// Seconds within which an executor must register, also after a restart of the agent.
    pub executor_registration_timeout_s: u64,
    /// Where Docker listens.
    pub docker_socket: PathBuf,
    /// The `config.json` where `docker login` stores credentials for registries.
    pub docker_config: Option<PathBuf>,
    /// A task's `stdout` above this size, in MiB, becomes `stdout.1`. The same holds for `stderr`. 0: never.
    pub log_file_mib: u64,
    /// Number of files kept of each, including the current one.
    pub log_files: u32,
    /// Sandboxes of finished tasks are deleted after this many seconds. If the disk fills, all but declared results go
    /// earlier.
    pub gc_delay_s: u64,
    /// If less of the disk is free, in percent, they go after a minute.
    pub gc_disk_headroom_percent: u64,
    /// Size of the cache of fetched files, in MiB; 0: no cache. Each user has a separate one.
    pub fetch_cache_mib: u64,
    /// Maximum size of the files that a task fetches and unpacks, in MiB.
    pub fetch_task_mib: u64,
    /// A fetch fails if its source is silent for this many seconds.
    pub fetch_stall_s: u64,
    /// Space for the unpacked images of all users, and the most for one image, in MiB; 0: the node runs none. Docker's
    /// images do not count.
    pub image_cache_mib: u64,
    /// A mirror of Docker Hub, such as `"https://mirror.example.org"`. It gets no login, and what it lacks comes from
    /// Docker Hub.
    pub registry_mirror: Option<String>,
    /// Variables for all tasks without Docker, such as `{ https_proxy = "http://proxy:3128" }`. Those of a task and of
    /// its image come first.
    pub task_environment: BTreeMap<String, String>,
    /// A file with all certificate authorities that tasks without Docker should trust, also in their images.
    pub task_ca_file: Option<PathBuf>,
    /// Space for the packages that uv, pip and conda download, for each user, in MiB; 0: no cache.
    pub package_cache_mib: u64,
    /// The agent's own log.
    pub log: Log,
    /// Where the settings were read.
    #[serde(skip)]
    pub file: Option<PathBuf>,
    /// Whether its allocator is on another machine, or one of several. [`Config::with_allocators`] sets it.
    #[serde(skip)]
    pub has_remote_allocator: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            allocator: None,
            listen: None,
            state_dir: "/var/lib/headroom/agent".into(),
            cgroup_parent: headroom_agent_cgroups::DEFAULT_PARENT.into(),
            hostname: None,
            cpus: None,
            memory_mib: None,
            disk_mib: None,
            gpus: None,
            lend_only: false,
            reserved: String::new(),
            region: None,
            zone: None,
            attributes: BTreeMap::new(),
            file_reader: FileReader::default(),
            ebpf: Switch::On,
            ebpf_slots: DEFAULT_SLOTS,
            reclaim: Switch::On,
            protection: Protection::default(),
            recover: Recover::default(),
            forecast_target: forecast::Settings::DEFAULT.target,
            forecast_horizon_s: forecast::Settings::DEFAULT.horizon_s,
            forecast_memory_horizon_s: forecast::Settings::DEFAULT.memory_horizon_s,
            forecast_young_s: forecast::Settings::DEFAULT.young_s,
            forecast_average_s: forecast::Settings::DEFAULT.average_s,
            forecast_memory_young_s: forecast::Settings::DEFAULT.memory_young_s,
            pids_limit: 32_768,
            lent_pids_limit: None,
            lent_disk_floor_mib: None,
            lent_max_cpus: None,
            lent_gpus: Vec::new(),
            lending_hours: None,
            lending_time_zone: None,
            lent_shutdown_s: 30,
            owner_ports: Vec::new(),
            lent_sockets_limit: None,
            lent_huge_pages: false,
            lent_core_dumps: false,
            lent_swap_mib: 0,
            task_swap_percent: SwapPolicy::default().task_percent,
            isolation: IsolationMode::Auto,
            hidden_paths: Vec::new(),
            readable_paths: Vec::new(),
            writable_paths: Vec::new(),
            share_homes: None,
            allowed_host_ports: Vec::new(),
            denied_networks: Vec::new(),
            allowed_networks: Vec::new(),
            allowed_users: None,
            allow_root: None,
            allow_docker: None,
            executor_registration_timeout_s: 60,
            docker_socket: docker::DEFAULT_SOCKET.into(),
            docker_config: None,
            log_file_mib: 64,
            log_files: 5,
            gc_delay_s: 7 * 86_400,
            gc_disk_headroom_percent: 10,
            fetch_cache_mib: 2_048,
            fetch_task_mib: 16_384,
            fetch_stall_s: 60,
            image_cache_mib: 32_768,
            registry_mirror: None,
            task_environment: BTreeMap::new(),
            task_ca_file: None,
            package_cache_mib: 10_240,
            log: Log::default(),
            file: None,
            has_remote_allocator: false,
        }
    }
}

/// The flags; each is also an environment variable, and overrides the file. Those of `headroom join` are
/// stored ([`JoinSettings`]).
#[derive(Clone, Debug, Default, Args, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Flags {
    /// Settings file (TOML) [default: /etc/headroom/agent.toml, if it exists]
    #[arg(long, env = "HEADROOM_AGENT_CONFIG", value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Address of the HTTP server for sandboxes and metrics [default: 127.0.0.1:5051]; "": none
    #[arg(long, env = "HEADROOM_AGENT_LISTEN", value_name = "ADDRESS")]
    pub listen: Option<String>,
    /// Allocator address: one URL, several separated by commas, or zk://HOST,HOST/PATH [default: that of `headroom
    /// join`, else http://127.0.0.1:5050]
    #[arg(long, env = "HEADROOM_ALLOCATOR", hide_env_values = true, value_name = "URL")]
    #[serde(skip)]
    pub allocator: Option<Allocators>,
    /// State directory, which also holds the sandboxes [default: /var/lib/headroom/agent]
    #[arg(long, env = "HEADROOM_AGENT_STATE_DIR", value_name = "DIR")]
    #[serde(skip)]
    pub state_dir: Option<PathBuf>,
    /// Parent of the agent's cgroups [default: headroom]
    #[arg(long, env = "HEADROOM_CGROUP_PARENT", value_name = "NAME")]
    pub cgroup_parent: Option<String>,
    /// The node's name [default: the system's]
    #[arg(long, env = "HEADROOM_HOSTNAME", value_name = "NAME")]
    pub hostname: Option<String>,
    /// CPUs to offer [default: all]
    #[arg(long, env = "HEADROOM_CPUS", value_name = "COUNT")]
    pub cpus: Option<f64>,
    /// Memory to offer, in MiB [default: all but 1 GiB, or half of a small node]
    #[arg(long, env = "HEADROOM_MEMORY_MIB", value_name = "MIB")]
    pub memory_mib: Option<f64>,
    /// Disk to offer, in MiB [default: all but 5 GiB, or half of a small disk]
    #[arg(long, env = "HEADROOM_DISK_MIB", value_name = "MIB")]
    pub disk_mib: Option<f64>,
    /// GPUs to offer [default: those that NVIDIA's library finds]
    #[arg(long, env = "HEADROOM_GPUS", value_name = "COUNT")]
    pub gpus: Option<u32>,
    /// Offer no guaranteed resources; only lend what the node's other processes leave idle
    #[arg(long, env = "HEADROOM_LEND_ONLY")]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lend_only: bool,
    /// Isolation of lent tasks; strict also implies --lend-only [default: auto]
    #[arg(long, env = "HEADROOM_ISOLATION", value_name = "MODE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub isolation: Option<IsolationMode>,
    /// Resources reserved for roles: "cpus(web):2;mem(web):1024"
    #[arg(long, env = "HEADROOM_RESERVED", value_name = "RESOURCES")]
    pub reserved: Option<String>,
    /// The node's region
    #[arg(long, env = "HEADROOM_REGION", requires = "zone")]
    pub region: Option<String>,
    /// The node's zone within the region
    #[arg(long, env = "HEADROOM_ZONE", requires = "region")]
    pub zone: Option<String>,
    /// How cgroup files are read [default: auto]
    #[arg(long, env = "HEADROOM_FILE_READER", value_name = "WAY")]
    pub file_reader: Option<FileReader>,
    /// Measure with eBPF where the kernel allows it [default: on]
    #[arg(long, env = "HEADROOM_EBPF", value_name = "SWITCH")]
    pub ebpf: Option<Switch>,
    /// Reclaim lent resources under pressure; turn off only for benchmarks [default: on]
    #[arg(long, env = "HEADROOM_RECLAIM", value_name = "SWITCH")]
    pub reclaim: Option<Switch>,
    /// How much lent work is limited to protect the node's services: strict, balanced or cpu-only [default:
    /// balanced]
    #[arg(long, env = "HEADROOM_PROTECTION", value_name = "LEVEL")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protection: Option<Protection>,
    /// What to do with running tasks when the agent starts [default: adopt]
    #[arg(long, env = "HEADROOM_RECOVER", value_name = "CHOICE")]
    pub recover: Option<Recover>,
    /// Share of forecasts that may be too low [default: 0.01]
    #[arg(long, env = "HEADROOM_FORECAST_TARGET", value_name = "SHARE")]
    pub forecast_target: Option<f64>,
    /// How far ahead the agent forecasts CPU usage, in seconds [default: 600]
    #[arg(long, env = "HEADROOM_FORECAST_HORIZON_S", value_name = "SECONDS")]
    pub forecast_horizon_s: Option<u64>,
    /// How long a new task counts with its full CPU request, in seconds [default: 600]
    #[arg(long, env = "HEADROOM_FORECAST_YOUNG_S", value_name = "SECONDS")]
    pub forecast_young_s: Option<u64>,
    /// The socket of the node's Docker daemon [default: /var/run/docker.sock]
    #[arg(long, env = "HEADROOM_DOCKER_SOCKET", value_name = "FILE")]
    pub docker_socket: Option<PathBuf>,
}

impl Config {
    /// The operator's attributes, and those that the agent adds. An operator's own `arch` stays.
    pub(crate) fn node_attributes(&self) -> BTreeMap<String, String> {
        let mut all = self.attributes.clone();
        all.extend(self.access().attributes());
        // The last one is for Docker's.
        if all.len() + 1 < names::MAX_ATTRIBUTES {
            let name = headroom_proto::jobs::ARCH_ATTRIBUTE.to_owned();
            all.entry(name).or_insert_with(|| std::env::consts::ARCH.to_owned());
        }
        all
    }

    /// Reads the file that `flags` name, or the default one if it exists, and applies the flags of
    /// `headroom join`, then `flags`.
    ///
    /// # Errors
    /// The file can't be read, or a value is invalid.
    pub fn load(flags: &Flags) -> Result<Self, ConfigError> {
        Self::load_or(flags, Path::new(DEFAULT_FILE))
    }

    fn load_or(flags: &Flags, default_file: &Path) -> Result<Self, ConfigError> {
        let read = |file: Option<&PathBuf>| {
            let file = file.cloned().or_else(|| default_file.exists().then(|| default_file.into()));
            let config = file.as_deref().map_or_else(|| Ok(Self::default()), Self::read)?;
            Ok::<_, ConfigError>(Self { file, ..config })
        };
        let mut config = read(flags.config.as_ref())?;
        let state_dir = flags.state_dir.clone().unwrap_or_else(|| config.state_dir.clone());
        let settings = JoinSettings::of(&Layout::new(&state_dir).meta());
        let joined = settings.load()?;
        if flags.config.is_none() && joined.config.is_some() {
            let path = settings.path().to_owned();
            let named = |error| ConfigError::Parse { path, message: format!("config: {error}") };
            config = Self { state_dir, ..read(joined.config.as_ref()).map_err(named)? };
        }
        config.overlay(&joined);
        config.overlay(flags);
        config.lend_only |= config.is_strict();
        // Supervisors work in other directories.
        if let Ok(absolute) = std::path::absolute(&config.state_dir) {
            config.state_dir = absolute;
        }
        config.validate()?;
        Ok(config)
    }

    fn read<T: DeserializeOwned>(path: &Path) -> Result<T, ConfigError> {
        let text = fs::read_to_string(path)
            .map_err(|source| ConfigError::Read { path: path.to_owned(), source })?;
        // The error repeats the line.
        toml::from_str(&text).map_err(|error: toml::de::Error| ConfigError::Parse {
            path: path.to_owned(),
            message: settings_error(&error.to_string()),
        })
    }

    fn overlay(&mut self, flags: &Flags) {
        macro_rules! take {
            ($($field:ident),*) => {
                $(if let Some(value) = &flags.$field { self.$field = value.clone(); })*
            };
        }
        take!(state_dir, cgroup_parent, file_reader, ebpf, reclaim, recover, protection, isolation);
        take!(forecast_target, forecast_horizon_s, forecast_young_s, reserved, docker_socket);
        self.allocator = flags.allocator.clone().or(self.allocator.take());
        self.region = flags.region.clone().or(self.region.take());
        self.zone = flags.zone.clone().or(self.zone.take());
        self.listen = flags.listen.clone().or(self.listen.take());
        self.hostname = flags.hostname.clone().or(self.hostname.take());
        self.cpus = flags.cpus.or(self.cpus);
        self.memory_mib = flags.memory_mib.or(self.memory_mib);
        self.disk_mib = flags.disk_mib.or(self.disk_mib);
        self.gpus = flags.gpus.or(self.gpus);
        self.lend_only |= flags.lend_only;
    }

    /// Checks what a type can't.
    ///
    /// # Errors
    /// Names the setting.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let amounts =
            [("cpus", self.cpus), ("memory_mib", self.memory_mib), ("disk_mib", self.disk_mib)];
        for (key, amount) in amounts {
            if let Some(amount) = amount.filter(|amount| !(0.0..=1e9).contains(amount)) {
                let reason = format!("{amount} is not between 0 and 1e9");
                return Err(ConfigError::Value { key, reason });
            }
        }
        if let Some(gpus) = self.gpus.filter(|gpus| *gpus > MAX_GPUS) {
            let reason = format!("{gpus} are more than {MAX_GPUS}, which no node has");
            return Err(ConfigError::Value { key: "gpus", reason });
        }
        if self.region.is_some() != self.zone.is_some() {
            let reason = "a node stands in a region and a zone of it; set both".into();
            return Err(ConfigError::Value { key: "region", reason });
        }
        if self.lend_only && !self.reserved.is_empty() {
            let reason =
                "the node can't keep anything for a role, as it only lends (lend_only)".into();
            return Err(ConfigError::Value { key: "reserved", reason });
        }
        self.validate_names()?;
        self.validate_lent_work()?;
        self.reservations()?;
        self.validate_forecast()?;
        if self.gc_disk_headroom_percent > 100 {
            let reason = format!("{} percent are more than all", self.gc_disk_headroom_percent);
            return Err(ConfigError::Value { key: "gc_disk_headroom_percent", reason });
        }
        Ok(())
    }

    fn validate_names(&self) -> Result<(), ConfigError> {
        let wrong = |key| move |reason| ConfigError::Value { key, reason };
        if let Some(hostname) = &self.hostname {
            names::check_hostname(hostname).map_err(wrong("hostname"))?;
        }
        for (key, name) in [("region", &self.region), ("zone", &self.zone)] {
            name.as_deref().map_or(Ok(()), names::check_name).map_err(wrong(key))?;
        }
        names::check_attributes(&self.attributes).map_err(wrong("attributes"))
    }

    pub(crate) fn swap(&self) -> SwapPolicy {
        SwapPolicy {
            task_percent: self.task_swap_percent,
            lent_bytes: u64::from(self.lent_swap_mib) << 20,
        }
    }

    fn validate_forecast(&self) -> Result<(), ConfigError> {
        if !TARGETS.contains(&self.forecast_target) {
            let reason = format!("{} is not between 0.000001 and 0.5", self.forecast_target);
            return Err(ConfigError::Value { key: "forecast_target", reason });
        }
        let horizons = [
            ("forecast_horizon_s", self.forecast_horizon_s),
            ("forecast_memory_horizon_s", self.forecast_memory_horizon_s),
        ];
        if self.forecast_average_s > LONGEST_AVERAGE_S {
            let reason = format!("{} is more than 5 minutes", self.forecast_average_s);
            return Err(ConfigError::Value { key: "forecast_average_s", reason });
        }
        for (key, horizon_s) in horizons {
            if !(1..=LONGEST_HORIZON_S).contains(&horizon_s) {
                let reason = format!("{horizon_s} is not between 1 s and a week");
                return Err(ConfigError::Value { key, reason });
            }
        }
        Ok(())
    }

    /// What is reserved for roles.
    ///
    /// # Errors
    /// The text is not understood.
    pub fn reservations(&self) -> Result<Parts, ConfigError> {
        let wrong = |reason| ConfigError::Value { key: "reserved", reason };
        reserved::configured(&self.reserved).map_err(wrong)
    }

    /// Where containers and sandboxes are.
    #[must_use]
    pub fn layout(&self) -> Layout {
        Layout::new(&self.state_dir)
    }

    /// How much of tasks' output is kept.
    #[must_use]
    pub fn rotation(&self) -> Rotation {
        Rotation { bytes: self.log_file_mib.saturating_mul(1 << 20), files: self.log_files.max(1) }
    }

    /// How tasks' files are fetched.
    #[must_use]
    pub fn fetch(&self) -> Fetch {
        Fetch {
            cache: None,
            cache_bytes: self.fetch_cache_mib.saturating_mul(1 << 20),
            task_bytes: self.fetch_task_mib.saturating_mul(1 << 20),
            stall_ms: self.fetch_stall_s.saturating_mul(1_000),
            proxies: Proxies::of(|name| std::env::var(name).ok()),
            registry_mirror: self.registry_mirror.clone(),
            floor_bytes: self.lent_disk_floor_mib.map(|mib| mib.saturating_mul(1 << 20)),
            ..Fetch::default()
        }
    }

    pub(crate) const fn cache_bounds(&self) -> headroom_agent_core::cache::Bounds {
        headroom_agent_core::cache::Bounds {
            images_bytes: self.image_cache_mib.saturating_mul(1 << 20),
            packages_bytes: self.package_cache_mib.saturating_mul(1 << 20),
        }
    }

    /// How the node's peaks are predicted.
    #[must_use]
    pub const fn forecast(&self) -> forecast::Settings {
        forecast::Settings {
            target: self.forecast_target,
            horizon_s: self.forecast_horizon_s,
            memory_horizon_s: self.forecast_memory_horizon_s,
            young_s: self.forecast_young_s,
            memory_young_s: self.forecast_memory_young_s,
            average_s: self.forecast_average_s,
        }
    }
}

#[cfg(test)]
mod random_settings;
mod runtime;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_key_is_an_error_that_names_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("agent.toml");
        fs::write(&path, "cpus = 2.0\nmemory_mb = 5\n").unwrap();
        let flags = Flags { config: Some(path), ..Flags::default() };
        let error = Config::load(&flags).unwrap_err().to_string();
        assert!(error.contains("memory_mb") && error.contains("agent.toml"), "{error}");
    }

    #[test]
    fn flags_win_over_the_file_and_bad_values_are_named() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("agent.toml");
        fs::write(&path, "cpus = 2.0\nreclaim = \"off\"\n").unwrap();
        let found = Config::load_or(&Flags::default(), &path).unwrap();
        let missing = Config::load_or(&Flags::default(), &dir.path().join("none")).unwrap();
        assert_eq!((found.cpus, missing.cpus), (Some(2.0), None));
        let flags = Flags { config: Some(path), cpus: Some(3.0), ..Flags::default() };
        let config = Config::load(&flags).unwrap();
        assert_eq!((config.cpus, config.reclaim), (Some(3.0), Switch::Off));
        let error = Config { cpus: Some(f64::NAN), ..config }.validate().unwrap_err();
        assert_eq!(error.to_string(), "cpus: NaN is not between 0 and 1e9");
        let long = Config { forecast_average_s: 301, ..Config::default() }.validate().unwrap_err();
        assert!(long.to_string().contains("forecast_average_s: 301"), "{long}");
        let error = Config { forecast_target: 0.9, ..Config::default() }.validate().unwrap_err();
        assert!(error.to_string().contains("forecast_target: 0.9"), "{error}");
    }
}
