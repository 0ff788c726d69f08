//! The settings of a service's container, in plain types.

use serde::Serialize;
use std::{collections::BTreeMap, path::PathBuf};

/// Settings that the container runtime gets as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Container {
    pub name: Option<String>,
    pub hostname: Option<String>,
    pub domainname: Option<String>,
    pub user: Option<String>,
    pub group_add: Vec<String>,
    pub working_dir: Option<String>,
    pub platform: Option<String>,
    pub pull_policy: Option<String>,
    pub runtime: Option<String>,
    pub labels: BTreeMap<String, String>,
    pub stop_signal: Option<String>,
    pub stop_grace_period_ms: Option<u64>,
    pub post_start: Vec<Hook>,
    pub logging: Option<Logging>,
    pub init: bool,
    pub tty: bool,
    pub stdin_open: bool,
    pub privileged: bool,
    pub read_only: bool,
    pub cap_add: Vec<String>,
    pub cap_drop: Vec<String>,
    /// Without the seccomp profile.
    pub security_opt: Vec<String>,
    pub seccomp_profile: Option<PathBuf>,
    pub devices: Vec<Device>,
    pub device_cgroup_rules: Vec<String>,
    pub sysctls: BTreeMap<String, String>,
    pub storage_opt: BTreeMap<String, String>,
    /// Namespaces, such as `host` or `service:NAME`.
    pub ipc: Option<String>,
    pub pid: Option<String>,
    pub uts: Option<String>,
    pub userns_mode: Option<String>,
    pub cgroup: Option<String>,
    pub shm_bytes: Option<u64>,
    /// Memory and swap together. -1: swap has no limit.
    pub memswap_bytes: Option<i64>,
    pub pids_limit: Option<u32>,
    /// At most Docker's default of 1024.
    pub cpu_shares: Option<u32>,
    pub oom_score_adj: Option<i32>,
    pub ulimits: BTreeMap<String, Ulimit>,
    /// Each is `NAME:ADDRESS` or `NAME=ADDRESS`.
    pub extra_hosts: Vec<String>,
    pub dns: Vec<String>,
    pub dns_search: Vec<String>,
    pub dns_opt: Vec<String>,
    /// Such as `80`, `53/udp` or `8000-8010`.
    pub expose: Vec<String>,
    /// By alias: the service or container that this container finds under it.
    pub links: BTreeMap<String, String>,
}

/// A command that runs in the container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Hook {
    pub command: Vec<String>,
    pub user: Option<String>,
    pub working_dir: Option<String>,
    pub privileged: bool,
    pub environment: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Logging {
    /// `None`: the daemon's default.
    pub driver: Option<String>,
    pub options: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Device {
    /// A path of the host, or a CDI name such as `nvidia.com/gpu=all`.
    pub source: String,
    pub target: String,
    /// Some of `rwm`.
    pub permissions: String,
}

/// -1 is no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Ulimit {
    pub soft: i64,
    pub hard: i64,
}
