//! Tasks that start at the times of a schedule.

use crate::{
    context::{Event, Now},
    job::Job,
    schedule::Schedule,
};
use headroom_types::time::Time;
use std::{sync::Arc, time::Duration};

/// The system's clock may be set meanwhile.
const MAX_SLEEP: Duration = Duration::from_secs(60);

/// Begins the runs whose time has come, and returns when to call this again. Times that have passed count once. A run
/// never starts beside the one before.
pub(crate) fn plan(job: &mut Job, now: Now) -> Option<Time> {
    let spec = Arc::clone(job.spec());
    let mut sleep = None;
    for (first, one) in spec.groups().filter(|(_, one)| one.is_scheduled()) {
        let schedule = Schedule::new(&one.schedule, &one.time_zone).ok();
        let next_ms = schedule.and_then(|schedule| schedule.next_ms(now.unix_ms));
        for position in first..first + one.count() {
            let task = job.tasks.get(position);
            if task.outcome().is_some() {
                continue;
            }
            let mut cron = task.cron.unwrap_or_default();
            if cron.next_ms.is_some_and(|ms| ms <= now.unix_ms) && !job.header().is_paused {
                if cron.is_in_run {
                    job.events.push(Event::Missed { has_started: task.is_active() });
                }
                cron.has_missed = cron.is_in_run;
                cron.is_in_run = true;
            }
            cron.next_ms = next_ms;
            job.tasks.update(position, |task| task.cron = Some(cron));
        }
        let until_next =
            next_ms.map_or(MAX_SLEEP, |ms| Duration::from_millis(ms.saturating_sub(now.unix_ms)));
        sleep = Some(sleep.unwrap_or(MAX_SLEEP).min(until_next));
    }
    sleep.map(|sleep| now.time + sleep)
}
