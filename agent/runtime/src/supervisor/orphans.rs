//! Kills the processes of killed supervisors on nodes without cgroups, where the agent can't find
//! them. The spawner is the next subreaper, so it becomes the parent of these processes.

use std::collections::BTreeSet;

use headroom_server::children;
use nix::errno::Errno;
use nix::sys::prctl::set_child_subreaper;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::WaitStatus;
use nix::unistd::Pid;

use super::spawner::KILLS_ORPHANS;

/// The supervisors that the spawner has forked, if it must kill orphans.
pub(super) struct Orphans(Option<BTreeSet<Pid>>);

impl Orphans {
    /// Reads the setting from this process's arguments.
    pub(super) fn watched() -> Result<Orphans, Errno> {
        if std::env::args_os().nth(2).is_none_or(|argument| argument != KILLS_ORPHANS) {
            return Ok(Orphans(None));
        }
        set_child_subreaper(true)?;
        Ok(Orphans(Some(BTreeSet::new())))
    }

    pub(super) fn note_start(&mut self, supervisor: Pid) {
        if let Some(supervisors) = &mut self.0 {
            supervisors.insert(supervisor);
        }
    }

    /// Handles the end of a child. It was either a supervisor, or an orphan whose own children are
    /// orphans now.
    pub(super) fn note_end(&mut self, child: Pid, status: WaitStatus) {
        let Some(supervisors) = &mut self.0 else { return };
        if supervisors.remove(&child) && matches!(status, WaitStatus::Exited(..)) {
            // The supervisor has ended its task itself.
            return;
        }
        let children = children::of(std::process::id() as i32).into_iter().map(Pid::from_raw);
        for orphan in children.filter(|child| !supervisors.contains(child)) {
            let _ = kill(orphan, Signal::SIGKILL);
        }
    }
}
