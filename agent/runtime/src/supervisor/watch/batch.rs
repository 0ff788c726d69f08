//! Runs the tasks of a batch one after the other, for as long as they succeed quickly.
//!
//! No task starts after [`BATCH_TIME`]. The container counts as starting until one has run for [`LONG`], and that is
//! its last. So when the agent reports that it runs, a kill cannot hit a later task. A preemption does not wait for
//! that: it hits the current task, and no further one starts.
//!
//! An isolated task gets new namespaces and temporary directories, unless the one before has left nothing in its own.

use super::Watch;
use crate::{
    containers::{
        Layout, SupervisorSpec,
        batch::{ResultWriter, TaskResult},
        needs_cleanup, private_dir,
        state_files::{KILL_FILE, STARTING_FILE},
    },
    supervisor::{confinement::Confinement, pipes::Pipes, processes::reap},
};
use headroom_agent_cgroups::{Class, MemoryPeak};
use headroom_agent_core::exit::{Exit, Outcome};
use headroom_proto::jobs::BATCH_TIME;
use headroom_server::clock::unix_ms;
use std::{
    fs::{self, File},
    io,
    time::{Duration, Instant, SystemTime},
};

const LONG: Duration = Duration::from_millis(500);
/// What tasks leave on a tmpfs would count against the memory limit of the next ones, so more than this ends a batch.
/// The kernel charges a cgroup in steps of this size anyway.
const MAX_LEFT_MEMORY_BYTES: u64 = 256 << 10;

impl Watch {
    /// The container's exit is that of the last task that has started.
    pub(in crate::supervisor) fn run_batch(mut self) -> Result<(), String> {
        let (tasks, until) =
            (std::mem::take(&mut self.launch.spec.batch), Instant::now() + BATCH_TIME);
        let container = self.launch.clone();
        let results = match ResultWriter::create(&self.dir, tasks.len()) {
            Ok(results) => results,
            Err(error) => {
                let reason = self.failed("the file for its results cannot be written", &error);
                return self.never_started(&reason);
            }
        };
        let Some(layout) = Layout::of_container(&self.dir) else {
            return self.never_started("its state directory is missing");
        };
        if container.spec.no_new_privs {
            Confinement::drop_capabilities_of_children();
        }
        let (peak, mut last) = (self.members.memory_peak(), None);
        let (mut cpu_before, mut wait_before) = (0, 0);
        for (position, one) in tasks.iter().enumerate() {
            self.starting_until = Some(Instant::now() + LONG);
            let mut result = TaskResult { started_ms: unix_ms(), ..TaskResult::default() };
            let _ = results.write(position, result);
            peak.iter().for_each(MemoryPeak::reset);
            let mut exit = self.run_one(
                &layout,
                container.of_batch_task(&layout, position, one),
                last.as_ref(),
            );
            let usage = &mut exit.usage;
            usage.memory_peak_bytes = peak.as_ref().and_then(MemoryPeak::bytes);
            usage.cpu_usage_ns = increase(usage.cpu_usage_ns, &mut cpu_before);
            usage.cpu_wait_ns = increase(usage.cpu_wait_ns, &mut wait_before);
            result.cpu_wait_ns = usage.cpu_wait_ns;
            result.cpu_ns = usage.cpu_usage_ns;
            result.peak_bytes = usage.peak_without_cache_bytes();
            // The container's counters and its exit have to be this task's own.
            let is_clean = exit.outcome == Outcome::Exited(0)
                && !exit.kill_requested
                && exit.usage.oom_kills.unwrap_or(0) == 0
                && exit.observed.is_empty()
                && !self.has_children;
            result.finished_ms = Some(exit.finished_unix_ms);
            let goes_on = is_clean
                && results.write(position, result).is_ok()
                && self.starting_until.is_some()
                && Instant::now() < until
                && !self.dir.join(KILL_FILE).exists()
                && !self.members.is_preempted(container.spec.class)
                && self
                    .members
                    .shared_memory_bytes()
                    .is_none_or(|left| left <= MAX_LEFT_MEMORY_BYTES)
                // The agent cleans up after a container's exit, and starts none below the floor.
                && (container.spec.class == Class::Guaranteed
                    || !needs_cleanup(layout.state(), container.disk_floor_bytes))
                && self.discard_private_dir(&layout);
            last = Some(exit);
            if !goes_on {
                break;
            }
        }
        self.kill_init();
        let Some(exit) = last else { return Ok(()) };
        self.remove_inputs(&exit);
        // The age of a sandbox counts from its task's exit.
        let _ = File::open(&self.launch.sandbox).and_then(|it| it.set_modified(SystemTime::now()));
        self.record(&exit)
    }

    fn run_one(&mut self, layout: &Layout, launch: SupervisorSpec, before: Option<&Exit>) -> Exit {
        let sandbox = layout.make_sandbox(&launch.spec, self.user.as_ref());
        if let Some(exit) = before {
            self.pass_inputs_on(exit, sandbox.as_deref().ok());
        }
        self.launch = launch;
        (self.main, self.outcome, self.shell_code) = (None, None, None);
        self.has_executed = false;
        match sandbox {
            Ok(sandbox) => {
                // An isolated task does not see the node's link, and gets one in its namespace.
                self.launch.home = match self.launch.spec.isolation {
                    Some(_) => Some(layout.short_way(&self.launch.spec.id)),
                    None => layout.make_short_way(&self.launch.spec.id, &sandbox).ok(),
                };
                if let Err(reason) = self.start().and_then(|_| self.run_unless_failed()) {
                    self.outcome = Some(Outcome::NotStarted(reason));
                }
            }
            Err(error) => {
                let reason = self.failed("its sandbox cannot be made", &error);
                self.outcome = Some(Outcome::NotStarted(reason));
            }
        }
        self.stop_monitoring();
        let exit = self.exit();
        if self.launch.spec.isolation.is_some() && self.init.is_none() {
            // Init may have needed a moment longer. What the task has left went with it.
            self.has_children = reap(&mut |_, _| {});
        }
        let of_node = self.launch.home.iter().filter(|_| self.launch.spec.isolation.is_none());
        of_node.for_each(|link| _ = fs::remove_file(link));
        exit
    }

    /// Returns whether the next task will find nothing in `/tmp` and `/var/tmp`.
    fn discard_private_dir(&self, layout: &Layout) -> bool {
        // Most tasks leave them empty, and need no remover.
        let is_removed = |entry: io::Result<fs::DirEntry>| {
            entry.is_ok_and(|it| {
                fs::remove_dir(it.path()).or_else(|_| fs::remove_file(it.path())).is_ok()
            })
        };
        self.launch.spec.isolation.is_none()
            || self.init.is_some()
            || fs::read_dir(private_dir(&self.dir)).is_ok_and(|mut all| all.all(is_removed))
            || layout.discard_private_dir(&self.launch.spec.id)
    }

    /// Lets the agent report the container as running once its task has run for long. A promotion may follow, which
    /// moves only what has joined the cgroup.
    pub(super) fn end_batch_time(&mut self) {
        if self.has_executed
            && self.starting_until.take_if(|until| *until <= Instant::now()).is_some()
        {
            self.pipes.iter().for_each(Pipes::keep);
            let _ = fs::remove_file(self.dir.join(STARTING_FILE));
        }
    }
}

/// What a counter of the cgroup has gained since the last call.
fn increase(total: Option<u64>, before: &mut u64) -> Option<u64> {
    total.map(|total| total.saturating_sub(std::mem::replace(before, total)))
}
