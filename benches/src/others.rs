//! Cgroups that others made, as on a node with many services.

use crate::error::BenchError;
use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Command},
};

/// How many services there are.
pub(crate) const SERVICES: usize = 200;
const CGROUPS: &str = "/sys/fs/cgroup";

/// Dropping it ends the processes and removes the cgroups.
pub(crate) struct Services {
    processes: Vec<Child>,
    groups: Vec<PathBuf>,
}

impl Services {
    /// Starts a sleeping process in each.
    pub(crate) fn start() -> Result<Self, BenchError> {
        let mounts = fs::read_dir(CGROUPS).map_err(BenchError::io("cannot read", CGROUPS))?;
        let mounts = mounts.flatten().map(|mount| mount.path()).chain([Path::new(CGROUPS).into()]);
        // Beside hierarchies of cgroup v1 is an ordinary directory.
        let mounts: Vec<_> = mounts.filter(|mount| mount.join("cgroup.procs").exists()).collect();
        let mut services = Self { processes: Vec::new(), groups: Vec::new() };
        for at in 0..SERVICES {
            let sleeper = Command::new("sleep").arg("100000").spawn();
            let sleeper = sleeper.map_err(BenchError::io("cannot start", "sleep"))?;
            let pid = sleeper.id().to_string();
            services.processes.push(sleeper);
            for group in mounts.iter().map(|mount| mount.join(format!("bench-{at}.service"))) {
                // A run that was killed leaves it behind, and the sleeper would stay outside.
                let _ = fs::remove_dir(&group);
                // Some hierarchies can't have groups.
                if fs::create_dir(&group).is_ok() {
                    let _ = fs::write(group.join("cgroup.procs"), &pid);
                    services.groups.push(group);
                }
            }
        }
        Ok(services)
    }
}

impl Drop for Services {
    fn drop(&mut self) {
        for process in &mut self.processes {
            let _ = process.kill();
            let _ = process.wait();
        }
        for group in &self.groups {
            let _ = fs::remove_dir(group);
        }
    }
}
