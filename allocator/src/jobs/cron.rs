//! The times at which scheduled tasks start.

use headroom_jobs::{
    job_state::JobProgress,
    schedule::{Schedule, ScheduleError},
};
use headroom_proto::v1::{Job, JobTask};
use std::time::Duration;

/// The system's clock may be set meanwhile.
pub(super) const LONGEST_PAUSE: Duration = Duration::from_secs(60);

pub(super) fn of(one: &JobTask) -> Result<Schedule, ScheduleError> {
    Schedule::new(&one.schedule, &one.time_zone)
}

/// Tells the course when its tasks start. A time that has passed counts once: nobody was there to start it.
/// Returns whether the job has changed.
pub(super) fn plan(job: &mut Job, progress: &mut JobProgress, now: Duration, now_ms: u64) -> bool {
    let mut has_changed = false;
    for at in progress.scheduled() {
        let one = &mut job.tasks[at];
        let next_ms = of(one).ok().and_then(|schedule| schedule.next_ms(now_ms));
        // A later time was planned by a clock that was ahead.
        if one.next_ms.is_none() || next_ms.is_some() && next_ms < one.next_ms {
            (one.next_ms, has_changed) = (next_ms, true);
        }
        if let Some(next_ms) = one.next_ms {
            progress.schedule(at, now + Duration::from_millis(next_ms.saturating_sub(now_ms)));
        }
    }
    has_changed
}

/// Notes that scheduled tasks start now. Returns whether the job has changed.
pub(super) fn begin(job: &mut Job, tasks: &[usize]) -> bool {
    let mut has_changed = false;
    for at in tasks {
        let one = &mut job.tasks[*at];
        if !one.schedule.is_empty() && one.next_ms != Some(0) {
            (one.next_ms, has_changed) = (Some(0), true);
        }
    }
    has_changed
}
