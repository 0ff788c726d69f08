//! Kills every process of a cgroup, however fast it forks.

use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::naming::supervisors_beside;
use super::{CgroupError, Controller, Group, control_file};

const FIRST_PAUSE: Duration = Duration::from_millis(1);
const LONGEST_PAUSE: Duration = Duration::from_millis(50);
/// Maximum number of surviving processes that an error lists.
const SURVIVORS_NAMED: usize = 16;

impl Group {
    /// Sends `signal` once to every process of the cgroup.
    pub fn signal_all(&self, signal: Signal) -> Result<usize, CgroupError> {
        let pids = self.procs()?;
        for pid in &pids {
            // The process may have ended meanwhile.
            let _ = kill(Pid::from_raw(*pid), signal);
        }
        Ok(pids.len())
    }

    /// Kills processes until the cgroup is empty, for at most `timeout`.
    pub fn kill_all(&self, timeout: Duration) -> Result<(), CgroupError> {
        let started = Instant::now();
        let mut pause = FIRST_PAUSE;
        loop {
            self.kill_once()?;
            let pids = self.procs()?;
            if pids.is_empty() {
                return Ok(());
            }
            if started.elapsed() >= timeout {
                return Err(CgroupError::NotEmpty {
                    group: self.name().to_owned(),
                    pids: pids.into_iter().take(SURVIVORS_NAMED).collect(),
                    waited_ms: started.elapsed().as_millis() as u64,
                });
            }
            sleep(pause);
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }

    /// Kills all processes once. `cgroup.kill` (Linux 5.14) does this without a race. Older kernels
    /// freeze the cgroup first, so that it cannot fork meanwhile.
    pub fn kill_once(&self) -> Result<(), CgroupError> {
        if let Some(dir) = self.dir(Controller::Unified)
            && kill_v2(&dir.path)?
        {
            // Processes that left the v2 cgroup can still be in the v1 cgroups.
            self.signal_all(Signal::SIGKILL)?;
            return Ok(());
        }
        // Freezing is optional: without a freezer, the signals are sent all the same.
        let frozen = self.freeze();
        let signalled = self.signal_all(Signal::SIGKILL);
        if frozen.is_ok() {
            self.thaw()?;
            self.flee_frozen_ancestor()?;
        }
        signalled.map(|_| ())
    }

    /// Moves killed processes out of a frozen parent cgroup, because a v1 freezer keeps even those
    /// from ending. They go to the supervisors' cgroup, which is never frozen.
    fn flee_frozen_ancestor(&self) -> Result<(), CgroupError> {
        let Some(dir) = self.dir(Controller::Freezer).filter(|dir| !dir.v2) else { return Ok(()) };
        if control_file::read_u64(&dir.path.join("freezer.parent_freezing"))? == 0 {
            return Ok(());
        }
        let refuge = |class: &Path| Some(supervisors_beside(class)?.join("cgroup.procs"));
        // A container's cgroup can be inside another container's.
        let mut classes = dir.path.ancestors().skip(1).take(2);
        let Some(refuge) = classes.find_map(|class| refuge(class).filter(|it| it.exists())) else {
            return Ok(());
        };
        for pid in self.procs()? {
            match control_file::write(&refuge, &pid.to_string()) {
                Err(e) if e.errno() != Some(libc::ESRCH) => return Err(e),
                _ => {}
            }
        }
        Ok(())
    }
}

/// Returns whether the kernel supports `cgroup.kill`.
fn kill_v2(dir: &Path) -> Result<bool, CgroupError> {
    let file = dir.join("cgroup.kill");
    match control_file::write(&file, "1") {
        Ok(()) => Ok(true),
        Err(e) if matches!(e.errno(), Some(libc::ENOENT | libc::EOPNOTSUPP)) => Ok(false),
        Err(e) => Err(e),
    }
}
