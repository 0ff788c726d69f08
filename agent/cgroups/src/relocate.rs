//! Moves running processes from one cgroup to another.

use std::collections::BTreeSet;
use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::group::{read_procs, subtree};
use super::{CgroupError, Group, control_file};

/// Processes can fork while they are moved. A child starts in its parent's current cgroup, so a few
/// rounds suffice.
const TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(1);
/// Maximum number of remaining processes that an error lists.
const NAMED: usize = 16;
/// A fork copies the OOM score before the child appears in the cgroup. This gives it time to finish.
const FORK_WAIT: Duration = Duration::from_millis(25);
/// Reached only if processes keep setting the old score themselves.
const MAX_SCORE_ROUNDS: usize = 8;

impl Group {
    /// Moves every process of the cgroup and its descendants to `to`, in every hierarchy. Repeats
    /// this until none remains.
    ///
    /// Child cgroups that a task has created stay behind, empty.
    pub(super) fn move_all(&self, to: &Group) -> Result<(), CgroupError> {
        let started = Instant::now();
        loop {
            self.move_round(to)?;
            let pids = self.procs()?;
            if pids.is_empty() {
                return Ok(());
            }
            if started.elapsed() >= TIMEOUT {
                return Err(CgroupError::NotMoved {
                    group: self.name().to_owned(),
                    to: to.name().to_owned(),
                    pids: pids.into_iter().take(NAMED).collect(),
                });
            }
            sleep(PAUSE);
        }
    }

    fn move_round(&self, to: &Group) -> Result<(), CgroupError> {
        for (from, into) in self.distinct_dirs().iter().zip(to.procs_files()) {
            let mut pids = BTreeSet::new();
            for group in subtree(from)? {
                read_procs(&group, &mut pids)?;
            }
            for pid in pids {
                match control_file::write(&into, &pid.to_string()) {
                    // The process has ended meanwhile.
                    Err(e) if e.errno() == Some(libc::ESRCH) => {}
                    moved => moved?,
                }
            }
        }
        Ok(())
    }

    /// Changes the OOM score of every process that has the score `from`. Processes that chose
    /// another score keep it.
    ///
    /// A child that is forked during a round has the old score, so rounds are repeated until one
    /// changes nothing.
    pub(super) fn change_oom_score(&self, from: i32, to: i32) -> Result<(), CgroupError> {
        for _ in 0..MAX_SCORE_ROUNDS {
            let mut changed = false;
            for pid in self.procs()? {
                changed |= change_oom_score_of(pid, from, to)?;
            }
            if !changed {
                break;
            }
            sleep(FORK_WAIT);
        }
        Ok(())
    }
}

/// Returns whether the process had the score `from`. It may have exited.
fn change_oom_score_of(pid: i32, from: i32, to: i32) -> Result<bool, CgroupError> {
    let file = format!("/proc/{pid}/oom_score_adj");
    let score = fs::read_to_string(&file).ok().and_then(|text| text.trim().parse().ok());
    if score != Some(from) {
        return Ok(false);
    }
    match fs::write(&file, to.to_string()) {
        Err(e) if e.raw_os_error() != Some(libc::ESRCH) && fs::exists(&file).unwrap_or(true) => {
            Err(CgroupError::file(file.as_ref(), "write", e))
        }
        _ => Ok(true),
    }
}
