//! The part of a node's settings that says which tasks are isolated, and what they see.

use super::{ALWAYS_HIDDEN, Isolation, shows};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use std::{
    io,
    path::{Path, PathBuf},
};

/// Which lent tasks are isolated from the node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum IsolationMode {
    /// Those of other people; on a node that only lends, the same as on
    #[default]
    Auto,
    /// Also those of local users and of the operator
    On,
    /// None
    Off,
    /// All, without exceptions, and none runs as root
    Strict,
}

/// The fields are the settings of the same names in `agent.toml`.
#[derive(Clone, Debug)]
#[cfg_attr(test, derive(Default, Deserialize), serde(default))]
pub struct IsolationSettings {
    pub isolation: IsolationMode,
    pub lend_only: bool,
    /// This is no setting: the agent derives it from the allocator's address.
    pub has_remote_allocator: bool,
    pub state_dir: PathBuf,
    pub hidden_paths: Vec<PathBuf>,
    pub readable_paths: Vec<PathBuf>,
    pub writable_paths: Vec<PathBuf>,
    pub task_ca_file: Option<PathBuf>,
    pub share_homes: Option<bool>,
    pub lent_huge_pages: bool,
    pub lent_core_dumps: bool,
}

impl IsolationSettings {
    /// A sentence for each of `hidden_paths`, `readable_paths` and `writable_paths` that this process cannot find.
    #[must_use]
    pub fn path_problems(&self) -> Vec<String> {
        let problem = |path: &PathBuf| {
            let effect = match std::fs::metadata(path).err()?.kind() {
                io::ErrorKind::NotFound => "does not exist; tasks start without it".to_owned(),
                kind => format!(
                    "cannot be checked ({kind}); it applies only to tasks whose users can reach it"
                ),
            };
            Some(format!(
                "hidden_paths, readable_paths, writable_paths: {} {effect}",
                path.display()
            ))
        };
        let all = self.hidden_paths.iter().chain(&self.readable_paths).chain(&self.writable_paths);
        all.filter_map(problem).collect()
    }

    pub(super) fn isolation_of_tasks(&self) -> Isolation {
        let always = ALWAYS_HIDDEN.iter().map(PathBuf::from);
        let readable = self.readable_paths.iter().chain(&self.task_ca_file);
        Isolation {
            hidden_paths: always.chain(self.hidden_paths.iter().cloned()).collect(),
            writable_paths: self.writable_paths.clone(),
            readable_paths: Some(readable.cloned().collect()),
            denies_huge_pages: !self.lent_huge_pages,
            avoids_crash_handler: !self.lent_core_dumps,
            allows_debugger: self.isolation != IsolationMode::Strict,
            ..Isolation::default()
        }
    }

    /// Whether the file is in a place that isolated tasks see.
    #[must_use]
    pub fn shows_to_tasks(&self, path: &Path) -> bool {
        let mut isolation = self.isolation_of_tasks();
        isolation.hidden_paths.push(self.state_dir.clone());
        shows(isolation, path)
    }
}

#[cfg(test)]
impl IsolationSettings {
    /// Reads settings as `agent.toml` has them.
    pub(super) fn from_toml(text: &str) -> Self {
        let mut settings: Self = toml::from_str(text).expect("settings");
        if settings.state_dir.as_os_str().is_empty() {
            settings.state_dir = "/var/lib/headroom/agent".into();
        }
        settings
    }
}
