//! Watches the dirty pages of lent tasks while a disk has a limit, and has them written back before they pile up.
//!
//! It polls the lent parent. The tasks' own cgroups are read only when that has changed. A cgroup's counter can
//! stand still for 2 s, until the kernel's next regular flush of statistics. So when the machine's exact counter leaps,
//! it also asks the processes of the disks' users what they have written.

use super::{
    tasks::{DirtyState, LentTask},
    writeback::{self, Disks},
};
use crate::guard::gap::Gap;
use headroom_agent_cgroups::Slice;
use headroom_agent_core::guard::disk::pace::dirty_bound_bytes;
use headroom_linux::{
    clock::now,
    cpu_list,
    memory::{node_dirty_bytes, page_bytes},
    mutex::lock,
};
use headroom_types::time::Time;
use std::{
    sync::{Arc, Mutex, Weak},
    thread::{self, JoinHandle},
    time::Duration,
};

/// A task can dirty a gigabyte in a second, so one that writes is polled often.
const MIN_POLL: Duration = Duration::from_millis(2);
/// While lent tasks use a limited disk, and otherwise.
const BUSY_POLL: Duration = Duration::from_millis(8);
const IDLE_POLL: Duration = Duration::from_millis(50);
/// The pause after the tasks' own cgroups were read, for each of them.
const PAUSE_PER_TASK: Duration = Duration::from_micros(500);
/// A change of less than this part of the bound is ignored.
const NOISE_SHARE: u64 = 16;
const UNWATCHED: &str = "buffered writes of lent tasks come in bursts";

type Watched = Mutex<(Disks, Vec<Arc<LentTask>>)>;

pub(super) struct DirtyPages {
    parents: Vec<Slice>,
    watched: Arc<Watched>,
    thread: Option<JoinHandle<()>>,
    pub(super) gap: Gap,
}

impl DirtyPages {
    pub(super) fn new(parents: Vec<Slice>) -> Self {
        Self { parents, watched: Arc::default(), thread: None, gap: Gap::default() }
    }

    /// `disks`: those with a limit.
    pub(super) fn watch(&mut self, disks: Disks, tasks: Vec<Arc<LentTask>>, has_new_task: bool) {
        let is_needed = !disks.is_empty();
        *lock(&self.watched) = (disks, tasks);
        if is_needed && self.thread.as_ref().is_none_or(JoinHandle::is_finished) {
            let watcher = Watcher {
                parents: self.parents.clone(),
                watched: Arc::downgrade(&self.watched),
                bound_bytes: dirty_bound_bytes(cpu_list::online().len() as u64, page_bytes()),
                gap: self.gap.clone(),
            };
            let thread = thread::Builder::new().name("headroom-dirty".into());
            self.thread = self.gap.record(UNWATCHED, thread.spawn(move || watcher.run()));
        }
        self.thread.iter().filter(|_| has_new_task).for_each(|it| it.thread().unpark());
    }
}

/// The tasks whose next dirty pages may be for a limited disk.
fn possible_users(now: Time, disks: &Disks, tasks: &[Arc<LentTask>]) -> Vec<Arc<LentTask>> {
    let paced = disks.values().flat_map(|disk| disk.users());
    let known = paced.filter(|task| !task.dirties_unknown_disk(now));
    known.chain(tasks.iter().filter(|task| task.dirties_unknown_disk(now)).cloned()).collect()
}

struct Watcher {
    parents: Vec<Slice>,
    watched: Weak<Watched>,
    bound_bytes: u64,
    gap: Gap,
}

impl Watcher {
    fn run(&self) {
        let mut poll = MIN_POLL;
        let mut known_bytes = 0_u64;
        let mut lowest_of_node = u64::MAX;
        while let Some((disks, tasks)) = self.watched.upgrade().map(|it| lock(&it).clone())
            && !disks.is_empty()
        {
            let began = now();
            let bytes: Result<u64, _> = self.parents.iter().map(|it| it.dirty_bytes()).sum();
            let bytes = self.gap.record(UNWATCHED, bytes).unwrap_or_default();
            let users = possible_users(began, &disks, &tasks);
            poll = (poll + poll / 2).min(if users.is_empty() { IDLE_POLL } else { BUSY_POLL });
            let of_node = (!users.is_empty()).then(node_dirty_bytes).flatten().unwrap_or(u64::MAX);
            lowest_of_node = if users.is_empty() { u64::MAX } else { lowest_of_node.min(of_node) };
            if of_node - lowest_of_node > self.bound_bytes {
                let leap_bytes = of_node - std::mem::replace(&mut lowest_of_node, of_node);
                users.iter().for_each(|task| self.check_processes(task, &disks, leap_bytes));
                thread::sleep(PAUSE_PER_TASK * users.len() as u32);
            }
            if bytes.abs_diff(known_bytes) >= self.bound_bytes / NOISE_SHARE {
                known_bytes = bytes;
                if tasks.iter().filter(|task| self.check(task, &disks)).count() > 0 {
                    poll = MIN_POLL;
                }
                thread::sleep(PAUSE_PER_TASK * tasks.len() as u32);
            }
            let due = began + poll;
            thread::park_timeout(due.since(now()));
            // A task has started, or was thawed.
            if now() < due {
                poll = MIN_POLL;
            }
        }
    }

    /// Returns whether the task is adding dirty pages that may be for a limited disk.
    fn check(&self, task: &Arc<LentTask>, disks: &Disks) -> bool {
        let Ok(bytes) = task.group.dirty_bytes() else { return false };
        let mut dirty = lock(&task.dirty);
        let has_grown = bytes > dirty.bytes;
        if bytes.abs_diff(dirty.bytes) >= self.bound_bytes / NOISE_SHARE {
            dirty.bytes = bytes;
            dirty.changed = Some(now());
        }
        dirty.is_piled_up = bytes > 4 * self.bound_bytes;
        dirty.unreachable_bytes = dirty.unreachable_bytes.min(bytes);
        let threshold_bytes = dirty.threshold_bytes(self.bound_bytes);
        if bytes > threshold_bytes {
            self.drain(task, disks, &mut dirty, bytes);
        }
        has_grown
            && !dirty.is_draining
            && (!dirty.was_in_vain || threshold_bytes <= 2 * self.bound_bytes)
    }

    fn check_processes(&self, task: &Arc<LentTask>, disks: &Disks, leap_bytes: u64) {
        let total = task.written_bytes();
        let mut dirty = lock(&task.dirty);
        let bytes =
            total.abs_diff(std::mem::replace(&mut dirty.written_bytes, total)).min(leap_bytes);
        if bytes > self.bound_bytes / 2 && dirty.unreachable_bytes <= 2 * self.bound_bytes {
            dirty.changed = Some(now());
            self.drain(task, disks, &mut dirty, bytes);
        }
    }

    fn drain(&self, task: &Arc<LentTask>, disks: &Disks, dirty: &mut DirtyState, bytes: u64) {
        if dirty.is_draining {
            return;
        }
        let pass = writeback::Pass::new(task, disks, dirty, self.bound_bytes);
        let watcher = thread::current();
        let thread = thread::Builder::new().name("headroom-flush".into()).spawn(move || {
            pass.run(bytes);
            watcher.unpark();
        });
        dirty.is_draining = self.gap.record(UNWATCHED, thread).is_some();
    }
}
