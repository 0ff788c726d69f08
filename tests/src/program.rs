//! A program that others run on the node, in a cgroup as systemd makes one for a service.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use crate::{cgroups::mount_points, guard, wait::wait_until};

/// The program ends, and its cgroups are removed, when this is dropped.
#[derive(Debug)]
pub struct Program {
    child: Child,
    groups: Vec<PathBuf>,
}

impl Program {
    /// Starts it as the service `name`.
    ///
    /// # Panics
    /// It can't be started.
    #[must_use]
    pub fn start(name: &str, command: &[&str]) -> Self {
        let group = |mount: PathBuf| mount.join(format!("{name}.service"));
        let groups: Vec<_> = mount_points().into_iter().map(group).collect();
        // A hierarchy that can't have groups has none of the agent's either.
        let groups = groups.into_iter().filter(|group| create(group)).collect();
        let child = Command::new(command[0]).args(&command[1..]).stdin(Stdio::null()).spawn();
        let program = Self { child: child.expect("started"), groups };
        for group in &program.groups {
            let _ = fs::write(group.join("cgroup.procs"), program.child.id().to_string());
        }
        program
    }

    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }
}

/// Replaces the empty cgroup of an earlier run that was killed together with its guard.
fn create(group: &Path) -> bool {
    let _ = fs::remove_dir(group);
    assert!(!group.exists(), "{} is in use: does this test run twice?", group.display());
    let is_created = fs::create_dir(group).is_ok();
    if is_created {
        guard::add_cgroup(group);
    }
    is_created
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        wait_until("the program's cgroups go", || {
            self.groups.retain(|group| fs::remove_dir(group).is_err());
            self.groups.is_empty()
        });
    }
}
