//! Has supervisors kill lent tasks at the end of the lending hours, if no agent has done so.
//!
//! The agent keeps that time as the modification time of an empty file, which works on a full disk.

use super::SupervisorHandle;
use crate::containers::{Layout, SupervisorSpec, state_files::SPEC_FILE};
use headroom_agent_cgroups::Class;
use headroom_agent_core::{local_lending::Restriction, status_update::Kill};
use headroom_agent_state::checkpoint;
use headroom_linux::log_line;
use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

/// The settings can change, and the clock can be set.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// An agent that runs kills them first. It does so early enough for this.
const AGENTS_TURN: Duration = Duration::from_millis(400);

impl Layout {
    fn hours_end(&self) -> PathBuf {
        self.meta().join("lending-hours-end")
    }

    /// `None`: the node lends at all hours.
    pub fn set_hours_end(&self, end: Option<SystemTime>) {
        let path = self.hours_end();
        let new = path.with_extension("new");
        let set =
            |end| File::create(&new)?.set_modified(end).and_then(|()| fs::rename(&new, &path));
        // An outdated time would kill tasks within the hours.
        if end.is_none_or(|end| set(end).is_err()) {
            let _ = fs::remove_file(&path);
        }
    }
}

/// Kills the lent container with the state files in `dir` if that is due. Returns the time until the next call.
pub fn enforce_hours_end(dir: &Path) -> Duration {
    let end =
        Layout::of_container(dir).and_then(|it| it.hours_end().metadata().ok()?.modified().ok());
    match end.map(|end| (end + AGENTS_TURN).duration_since(SystemTime::now())) {
        Some(Ok(left)) => return left.min(CHECK_INTERVAL),
        Some(Err(_)) if is_lent(dir) => {
            let why = Restriction::OutsideHours.kill_reason().unwrap_or_default();
            let kill = Kill::immediate_preemption(why);
            if let Err(error) = SupervisorHandle::open(dir).and_then(|it| it.kill_for(&kill)) {
                log_line!("cannot kill the task at the end of the lending hours: {error}");
            }
        }
        _ => {}
    }
    CHECK_INTERVAL
}

/// It may have been promoted since its start.
fn is_lent(dir: &Path) -> bool {
    let launch = checkpoint::load::<SupervisorSpec>(&dir.join(SPEC_FILE)).ok().flatten();
    launch.is_some_and(|it| it.spec.class == Class::Revocable)
}
