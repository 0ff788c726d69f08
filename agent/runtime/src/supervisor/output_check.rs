//! Examines the sandbox of a job's task after its exit: which outputs are missing, and whether a full disk may have cut
//! anything short. The allocator's verdict rests on that.

use crate::containers::{Layout, SupervisorSpec, time_file::is_disk_full};
use headroom_agent_core::exit::{Exit, Outcome};
use headroom_archive::{Listing, Selection};
use headroom_server::clock::since_1970;
use std::{
    path::Path,
    time::{Duration, SystemTime},
};

/// The disk may have stayed full for this long after the agent last found it so.
const POLL_MARGIN: Duration = Duration::from_secs(2);

/// Whether unchanged input files have to be removed before [`examine`], because a glob must not match them.
pub fn needs_inputs_removed(launch: &SupervisorSpec, exit: &Exit) -> bool {
    let mut required = launch.spec.job.iter().flat_map(|job| &job.required_outputs);
    has_exited_with_0(exit) && required.any(|output| !output.glob.is_empty())
}

fn has_exited_with_0(exit: &Exit) -> bool {
    exit.outcome == Outcome::Exited(0) && !exit.kill_requested
}

/// `dir` has the state files of the container.
pub fn examine(dir: &Path, launch: &SupervisorSpec, exit: &mut Exit) {
    let Some((job, layout)) = launch.spec.job.as_ref().zip(Layout::of_container(dir)) else {
        return;
    };
    let full_until = full_until(&layout, exit);
    if !has_exited_with_0(exit) {
        exit.observed.disk_was_full = full_until.is_some();
        return;
    }
    if job.outputs.is_empty() {
        return;
    }
    // An output that cannot be examined now fails its upload, and so reaches no other job.
    let Ok(root) = layout.archive_root(&launch.sandbox) else { return };
    for (position, output) in (0..).zip(&job.required_outputs) {
        if Listing::has_result(&root, output).is_ok_and(|has_result| !has_result) {
            exit.observed.missing_outputs.push(position);
        }
    }
    if let Some(until) = full_until {
        let existed_then = |pattern: &String| {
            let listing = Listing::of_result(&root, &Selection::of_pattern(pattern));
            listing.is_ok_and(|it| it.has_file_created_by(SystemTime::UNIX_EPOCH + until))
        };
        exit.observed.disk_was_full =
            !exit.observed.missing_outputs.is_empty() || job.outputs.iter().any(existed_then);
    }
}

/// The last time of the task's run at which the disk may have been full, since 1970.
fn full_until(layout: &Layout, exit: &Exit) -> Option<Duration> {
    if is_disk_full(layout.state()) {
        return Some(since_1970());
    }
    let last_full = layout.last_full_disk().get()?;
    (last_full >= Duration::from_millis(exit.started_unix_ms)).then_some(last_full + POLL_MARGIN)
}
