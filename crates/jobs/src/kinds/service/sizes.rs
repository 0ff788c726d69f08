//! Has the sizes of running tasks follow their use.

use super::NO_CAPACITY_AFTER;
use crate::{
    context::Context,
    job::Job,
    sizing::{Pace, Seen},
};
use headroom_allocator_core::command::Command;
use headroom_types::{report::Usage, task_status::TaskState};
use std::{sync::Arc, time::Duration};

/// Sizes change often, and a lost one is soon learned again.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) fn follow_use(job: &mut Job, cx: &mut Context<'_>) {
    let (spec, caller, now) = (Arc::clone(job.spec()), job.caller(cx), cx.now.time);
    if !spec.tasks.iter().any(|one| one.cpus_follow_use || one.memory_follows_use) {
        return;
    }
    for (handle, launch) in &mut job.launches {
        let task = cx
            .state()
            .tasks
            .by_handle
            .get(handle)
            .filter(|task| task.state == TaskState::Running && !task.revocable);
        let position =
            launch.positions.first().filter(|position| job.tasks.get(**position).stop.is_none());
        let Some((task, &position)) = task.zip(position) else { continue };
        let one = spec.task(position);
        let (held, used, peak) = (task.request.amounts, task.usage.usage, task.usage.forecast);
        let units = |milli: Option<u64>| milli.map(|milli| milli as f64 / 1e3);
        let seen = |held, used, peak, limit| {
            Some(Seen { held, used: units(used)?, peak: units(peak), limit })
        };
        let cpus = seen(held.cpus(), used.cpus_milli, peak.cpus_milli, one.limit_cpus);
        let memory = seen(
            held.memory_mib(),
            used.memory_milli_mib,
            peak.memory_milli_mib,
            one.limit_memory_mib,
        );
        let [cpu_size, memory_size] = &mut launch.sizes;
        let (time, milli) =
            (now.since(Default::default()), |units: f64| (units * 1e3).round() as u64);
        let size = Usage {
            cpus_milli: cpus
                .filter(|_| one.cpus_follow_use)
                .and_then(|it| cpu_size.cpus(time, it, Pace::SERVICE))
                .map(milli),
            memory_milli_mib: memory
                .filter(|_| one.memory_follows_use)
                .and_then(|it| memory_size.memory_mib(time, it, Pace::SERVICE))
                .map(milli),
        };
        if size != Usage::default() {
            cx.command(Command::Resize(caller, task.name.to_string(), size));
        }
        if now >= launch.sizes_saved + SAVE_INTERVAL {
            launch.sizes_saved = now;
            job.tasks.update(position, |task| task.learn_sizes(one, held));
        }
    }
    // A task that finds no capacity by its learned size starts with its first guess.
    let unplaced =
        job.tasks.waiting().filter(|position| job.has_waited(now, *position) >= NO_CAPACITY_AFTER);
    for position in unplaced.collect::<Vec<_>>() {
        job.tasks.update(position, |task| {
            if let Some(learned) = &mut task.learned {
                learned.cpus = None;
                learned.memory_mib = None;
            }
        });
    }
}
