//! Sets the kernel's throttle of lent tasks, on a thread of its own: the first limit on a disk waits until
//! its queue is empty (`blk_throtl_init`).

use crate::guard::gap::Gap;
use headroom_agent_cgroups::{IoLimit, Slice};
use headroom_linux::mutex::lock;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{
        Arc, Mutex,
        mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

/// How often limits are checked: the operator or systemd may have written others, and on cgroup v1 a new cgroup
/// has none.
const REFRESH: Duration = Duration::from_secs(2);

/// By `MAJOR:MINOR`.
pub(super) type Limits = BTreeMap<String, IoLimit>;

pub(super) struct Throttle {
    wanted: Arc<Mutex<Limits>>,
    changed: SyncSender<()>,
    thread: JoinHandle<()>,
}

impl Throttle {
    /// The limits of an earlier agent stay until the first [`Self::set`].
    pub(super) fn start(parents: Vec<Slice>, gap: Gap) -> io::Result<Self> {
        let wanted = Arc::<Mutex<Limits>>::default();
        let (changed, changes) = sync_channel(1);
        let shared = Arc::clone(&wanted);
        let thread = thread::Builder::new().name("headroom-throttle".into());
        let thread = thread.spawn(move || run(&parents, &shared, &changes, &gap))?;
        Ok(Self { wanted, changed, thread })
    }

    /// Replaces all limits.
    pub(super) fn set(&self, limits: Limits) {
        *lock(&self.wanted) = limits;
        // If the channel is full, the thread has yet to read the limits.
        let _ = self.changed.try_send(());
    }

    /// Returns when the kernel has the last limits.
    pub(super) fn stop(self) {
        drop(self.changed);
        let _ = self.thread.join();
    }
}

fn run(parents: &[Slice], wanted: &Mutex<Limits>, changes: &Receiver<()>, gap: &Gap) {
    let left = parents.iter().flat_map(|parent| parent.io_limited_disks().unwrap_or_default());
    let mut limited: BTreeSet<String> = left.collect();
    let mut next = changes.recv().map_err(RecvTimeoutError::from);
    while next != Err(RecvTimeoutError::Disconnected) {
        let limits = lock(wanted).clone();
        limited.extend(limits.keys().cloned());
        let mut outcome = Ok(());
        limited.retain(|disk| {
            let set = parents
                .iter()
                .try_for_each(|parent| parent.set_io_limit(disk, limits.get(disk).copied()));
            let has_failed = set.map_err(|error| outcome = Err(error)).is_err();
            limits.contains_key(disk) || has_failed
        });
        gap.record(
            "the kernel does not throttle lent tasks, so only freezes keep them to their limit",
            outcome,
        );
        next = match limited.is_empty() {
            true => changes.recv().map_err(RecvTimeoutError::from),
            false => changes.recv_timeout(REFRESH),
        };
    }
}
