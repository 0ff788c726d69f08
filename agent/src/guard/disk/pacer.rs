//! Carries out [`headroom_agent_core::guard::disk::pace`] for one disk. It has a thread while lent tasks use it.

use super::{
    tasks::{Frozen, LentTask},
    windows::LentCounters,
};
use crate::guard::gap::Gap;
use headroom_agent_core::guard::disk::{Rate, pace::Pace};
use headroom_agent_measure::probe::{Device, IoTotals};
use headroom_linux::{clock::now, mutex::lock};
use headroom_types::time::Time;
use std::{
    fs::File,
    path::PathBuf,
    sync::{Arc, Mutex},
    thread::{self, JoinHandle, sleep},
    time::Duration,
};

/// The counters are polled this often after a thaw, and ever less often while no pause is due.
const MIN_POLL: Duration = Duration::from_micros(200);
const MAX_POLL: Duration = Duration::from_millis(10);
/// A new task can begin at full speed at any time.
const NEW_TASK_POLL: Duration = Duration::from_millis(1);
/// After the longest freeze tasks run for this long in any case, so that signals and health checks get through.
const MIN_THAW: Duration = Duration::from_millis(40);
/// The time that the requests of a slice get to complete.
const SLICE_DRAIN: Duration = Duration::from_micros(500);
/// I/O that nobody has polled for this long is not charged: the throttle has held it.
const MAX_POLL_GAP: Duration = Duration::from_secs(5);
/// Writes without a cgroup count as lent for this long after the agent has written a file back.
const WRITEBACK_TIME: Duration = Duration::from_millis(500);
/// Time constant of the share that operators see.
const FROZEN_AVERAGE: Duration = Duration::from_secs(5);

/// What holds until the next window.
pub(super) struct Orders {
    pub(super) limit: Rate,
    pub(super) is_paused: bool,
    pub(super) backoff_until: Time,
    pub(super) users: Vec<Arc<LentTask>>,
    pub(super) owns_writeback: bool,
}

#[derive(Default)]
struct State {
    /// `None`: the limit is gone.
    orders: Option<Arc<Orders>>,
    pace: Pace,
    counters: LentCounters,
    polled: Time,
    written_back: Time,
    next_flush: Time,
    /// Since the last window.
    frozen: Duration,
    frozen_until: Time,
}

impl State {
    /// Counts the time since `began`, unless another thread has.
    fn count_freeze(&mut self, began: Time) {
        let now = now();
        self.frozen += now.since(began.max(self.frozen_until));
        self.frozen_until = now;
    }
}

/// What the threads that cause I/O on the disk share.
pub(super) struct PacedDisk {
    device: Device,
    totals: IoTotals,
    state_dir: PathBuf,
    state: Mutex<State>,
    /// Open while the disk is flushed often. The inner `None`: it needs no flush.
    write_cache: Mutex<Option<Option<File>>>,
    /// Only one piece is written back at a time.
    writing: Mutex<()>,
    gap: Gap,
}

/// Dropping it lifts the limit.
pub(super) struct Pacer {
    disk: Arc<PacedDisk>,
    thread: Option<JoinHandle<()>>,
    frozen_share: f64,
}

impl Pacer {
    pub(super) fn new(device: Device, totals: IoTotals, state_dir: PathBuf) -> Self {
        let disk = PacedDisk {
            device,
            totals,
            state_dir,
            state: Mutex::default(),
            write_cache: Mutex::default(),
            writing: Mutex::default(),
            gap: Gap::default(),
        };
        Self { disk: Arc::new(disk), thread: None, frozen_share: 0.0 }
    }

    pub(super) fn disk(&self) -> Arc<PacedDisk> {
        Arc::clone(&self.disk)
    }

    pub(super) fn gap(&self) -> &Gap {
        &self.disk.gap
    }

    pub(super) fn order(&mut self, orders: Orders) {
        let has_users = !orders.users.is_empty();
        lock(&self.disk.state).orders = Some(Arc::new(orders));
        if has_users && self.thread.as_ref().is_none_or(JoinHandle::is_finished) {
            let disk = self.disk();
            let thread =
                thread::Builder::new().name("headroom-pace".into()).spawn(move || disk.pace());
            self.thread = self.disk.gap.record("lent I/O comes in bursts", thread);
        }
    }

    pub(super) fn take_overshoot(&self, tasks: usize) -> bool {
        lock(&self.disk.state).pace.take_overshoot(tasks)
    }

    /// Call it once after each window.
    pub(super) fn frozen_share(&mut self, window: Duration) -> f64 {
        let frozen = std::mem::take(&mut lock(&self.disk.state).frozen);
        self.frozen_share = (FROZEN_AVERAGE.mul_f64(self.frozen_share) + frozen)
            .div_duration_f64(FROZEN_AVERAGE + window);
        self.frozen_share.min(1.0)
    }
}

impl Drop for Pacer {
    fn drop(&mut self) {
        lock(&self.disk.state).orders = None;
    }
}

impl PacedDisk {
    fn orders(&self) -> Option<Arc<Orders>> {
        lock(&self.state).orders.clone()
    }

    pub(super) fn users(&self) -> Vec<Arc<LentTask>> {
        self.orders().map(|orders| orders.users.clone()).unwrap_or_default()
    }

    fn pace(&self) {
        let mut poll = MIN_POLL;
        let mut slice = None;
        while let Some(orders) = self.orders().filter(|orders| !orders.users.is_empty()) {
            // Tasks whose files are being written back are frozen already.
            let is_needed = orders.users.iter().any(|task| !lock(&task.dirty).is_draining);
            let end_of_slice = slice.take().map(|_| now() + SLICE_DRAIN);
            if is_needed && let Some(until) = end_of_slice.or_else(|| self.charge(&orders)) {
                let began = now();
                let frozen: Vec<_> = orders.users.iter().map(LentTask::freeze).collect();
                let deadline = frozen.iter().map(Frozen::deadline).min().unwrap_or(until);
                self.wait(until, deadline);
                let mut state = lock(&self.state);
                state.count_freeze(began);
                slice = state.pace.thaw(orders.users.len());
                poll = if now() < deadline { slice.unwrap_or(MIN_POLL) } else { MIN_THAW };
            } else {
                let has_new_task = orders.users.iter().any(|task| task.is_new(now()));
                let max_poll = if has_new_task { NEW_TASK_POLL } else { MAX_POLL };
                poll = (poll + poll / 4).clamp(MIN_POLL, max_poll);
                if poll == max_poll {
                    self.flush_if_due();
                }
            }
            sleep(poll);
        }
        lock(&self.write_cache).take();
    }

    /// Runs `write` when the limit allows it. `None`: the limit is gone, or the deadline has passed.
    pub(super) fn write_back<T>(&self, deadline: Time, write: impl FnOnce() -> T) -> Option<T> {
        let began = now();
        while now() < deadline {
            let writing = lock(&self.writing);
            lock(&self.state).written_back = now();
            let Some(until) = self.charge(&*self.orders()?) else {
                self.flush_if_due();
                let written = write();
                lock(&self.state).count_freeze(began);
                drop(writing);
                // Clean pieces do not block, and an owner may wait for this CPU.
                thread::yield_now();
                return Some(written);
            };
            // Other tasks have other deadlines.
            drop(writing);
            self.wait(until, deadline);
        }
        lock(&self.state).count_freeze(began);
        None
    }

    /// Adds the I/O since the last call. Returns until when lent tasks must wait.
    fn charge(&self, orders: &Orders) -> Option<Time> {
        let mut state = lock(&self.state);
        let now = now();
        let owns_writeback =
            orders.owns_writeback || now.since(state.written_back) < WRITEBACK_TIME;
        let totals = self.totals.read().filter(|(_, io)| io.device == self.device);
        let moved = state.counters.take(totals, |_| owns_writeback).remove(&self.device);
        if now.since(std::mem::replace(&mut state.polled, now)) < MAX_POLL_GAP {
            state.pace.charge(now, moved.unwrap_or_default(), orders.limit);
        }
        let backoff = Some(orders.backoff_until).filter(|until| now < *until);
        state.pace.pause(now, orders.users.len()).max(backoff).or(orders.is_paused.then_some(now))
    }

    /// Also waits for the end of a pause.
    fn wait(&self, until: Time, deadline: Time) {
        self.flush_if_due();
        sleep(until.min(deadline).since(now()));
        // The requests that were in flight have completed meanwhile.
        let pause = self.orders().and_then(|orders| self.charge(&orders));
        let until = pause.unwrap_or_else(|| lock(&self.state).pace.due());
        self.flush_if_due();
        sleep(until.min(deadline).since(now()));
        while now() < deadline && self.orders().is_some_and(|orders| orders.is_paused) {
            sleep(MAX_POLL);
        }
    }

    fn flush_if_due(&self) {
        let began = now();
        {
            let mut state = lock(&self.state);
            if began < state.next_flush || !state.pace.take_flush() {
                return;
            }
        }
        let consequence = "lent writes pile up in a disk's cache, which cannot be flushed";
        let open = || {
            self.gap.record(consequence, self.device.open_write_cache(&self.state_dir)).flatten()
        };
        if let Some(disk) = lock(&self.write_cache).get_or_insert_with(open) {
            self.gap.record(consequence, disk.sync_data());
        }
        // A disk whose flushes are slow spends at most half of its time on them.
        lock(&self.state).next_flush = now() + now().since(began);
    }
}
