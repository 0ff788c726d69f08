//! The group of one container.

use std::ops::Deref;
use std::time::Duration;

use super::cpu::Bandwidth;
use super::{CgroupError, Class, Group};

/// How long `kill_all` goes on before it reports survivors.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
const CPU_PERIOD_US: u64 = 100_000;

/// A container's group across all hierarchies.
#[derive(Clone, Debug)]
pub struct ContainerCgroup {
    group: Group,
    class: Class,
}

impl Deref for ContainerCgroup {
    type Target = Group;
    fn deref(&self) -> &Group {
        &self.group
    }
}

impl ContainerCgroup {
    pub(super) fn new(group: Group, class: Class) -> Self {
        ContainerCgroup { group, class }
    }

    /// A ceiling in CPUs, or none.
    pub fn set_cpu_limit(&self, cpus: Option<f64>) -> Result<(), CgroupError> {
        match self.group.set_bandwidth(cpus.map(|cpus| Bandwidth::new(cpus, CPU_PERIOD_US))) {
            // Cgroup v1 refuses a quota above that of the lent parent, which then holds for the task anyway.
            Err(error) if self.class == Class::Revocable && error.errno() == Some(libc::EINVAL) => {
                self.group.set_bandwidth(None)
            }
            result => result,
        }
    }

    /// Kills all its processes; an error names the survivors.
    pub fn kill_all(&self) -> Result<(), CgroupError> {
        self.group.kill_all(KILL_TIMEOUT)
    }

    /// Kills all processes of the group and removes it.
    pub fn clear(&self) -> Result<(), CgroupError> {
        // Mostly it is empty: then nothing has to be listed.
        if self.group.remove_empty() {
            return Ok(());
        }
        self.kill_all()?;
        self.remove()
    }

    /// Moves all its processes into another class while they run.
    pub fn move_all(&self, to: &ContainerCgroup) -> Result<(), CgroupError> {
        self.group.move_all(&to.group)?;
        // The old cgroup exists only after a promotion. Other tasks keep the class that they chose.
        if self.class == Class::Revocable && self.exists() {
            to.group.set_threads_io_class(false);
        }
        to.group.change_oom_score(self.class.oom_score(), to.class.oom_score())
    }
}
