//! Has the sizes of running tasks follow their use.

use super::{JobController, launch::NO_ROOM_AFTER};
use crate::jobs::snapshot::SeenTask;
use headroom_allocator_core::command::{Command, Usage};
use headroom_jobs::sizing::Seen;
use std::time::Duration;

/// Sizes change often, and a lost one is soon learnt again.
const STORE_AFTER: Duration = Duration::from_secs(60);

impl JobController {
    pub(super) fn resize(&mut self, at: usize, task: &SeenTask) {
        let one = &mut self.job.tasks[at];
        let Some(info) = one.task.as_ref().filter(|_| task.runs && !one.outdated) else { return };
        let (used, peak) = (task.usage.usage, task.usage.forecast);
        let units = |milli: Option<u64>| milli.map(|milli| milli as f64 / 1e3);
        let seen = |held, used, peak, limit| {
            Some(Seen { held, used: units(used)?, peak: units(peak), limit })
        };
        let (cpus, mib) = (task.held.cpus(), task.held.memory_mib());
        let of_cpus = seen(cpus, used.cpus_milli, peak.cpus_milli, info.limit_cpus);
        let of_memory =
            seen(mib, used.memory_milli_mib, peak.memory_milli_mib, info.limit_memory_mib);
        let [cpu_size, memory_size] = &mut self.instances[at].sizes;
        let milli = |units: f64| (units * 1e3).round() as u64;
        let size = Usage {
            cpus_milli: of_cpus
                .filter(|_| one.cpus_follow_use)
                .and_then(|seen| cpu_size.cpus(self.now, seen).map(milli)),
            memory_milli_mib: of_memory
                .filter(|_| one.memory_follows_use)
                .and_then(|seen| memory_size.memory_mib(self.now, seen).map(milli)),
        };
        // What it has got, not what it wanted: a node has had room for that.
        let learned = (one.cpus_follow_use.then_some(cpus), one.memory_follows_use.then_some(mib));
        if learned != (one.learnt_cpus, one.learnt_memory_mib) {
            (one.learnt_cpus, one.learnt_memory_mib) = learned;
            self.resized_at.get_or_insert(self.now);
        }
        if size != Usage::default() {
            self.call(Command::Resize(self.caller, task.name.to_string(), size));
        }
    }

    /// A task that ran out of memory gets at most what the largest node has: with more it could never start.
    pub(super) fn limit_growth(&mut self, most_mib: f64) {
        let grown = self.job.tasks.iter_mut().filter_map(|one| one.memory_mib.as_mut());
        for mib in grown.filter(|mib| **mib > most_mib) {
            (*mib, self.has_changed) = (most_mib, true);
        }
    }

    /// Stores new sizes in time. A task that finds no room by its learnt size starts with its first guess.
    pub(super) fn remember_sizes(&mut self) {
        self.has_changed |= self.resized_at.is_some_and(|at| self.now >= at + STORE_AFTER);
        for at in 0..self.job.tasks.len() {
            if self.has_waited(at) >= NO_ROOM_AFTER {
                let one = &mut self.job.tasks[at];
                let forgotten = [one.learnt_cpus.take(), one.learnt_memory_mib.take()];
                self.has_changed |= forgotten != [None, None];
            }
        }
    }
}
