//! The thread that kills lent tasks which exceed their disk request or take the node's last free space.
//!
//! It sleeps while no lent task runs. Otherwise it polls free space, which is cheap, and scans the tasks' files
//! only if they have a request or space is short. It keeps nothing that the next agent would need.

use super::finished::Finished;
use crate::{config::Config, tasks::Message};
use headroom_agent_cgroups::ContainerCgroup;
use headroom_agent_core::{
    disk_space::{
        MIN_POLL_PAUSE, Space, cleanup_level, has_grown, poll_pause, scan_pause, victims,
    },
    failure::FailureCause,
    status_update::Kill,
};
use headroom_agent_runtime::{
    caches::eviction::{self, InUse},
    containers::{Layout, batch::Sandboxes, free_and_floor, is_remote},
    sandbox::usage::{UNMEASURABLE, Usage, writable_layer},
};
use headroom_linux::{priority::enter_idle_io_class, removal::remove_tree};
use headroom_types::task_status::{Eviction, Reason};
use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::mpsc::{Receiver, Sender, channel},
    thread,
    time::{Duration, Instant},
};
use tokio::sync::mpsc::WeakSender;
use tracing::warn;

/// Tasks that are not isolated, and Docker containers, can fill these.
const COMMON_DIRS: [&str; 3] = ["/tmp", "/var/tmp", "/var/lib/docker"];
/// How long the space of a killed task counts as about to be free.
const MAX_RELEASE_TIME: Duration = Duration::from_secs(10);
/// The same after its files are deleted: file systems free blocks in the background.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// What a fast writer fills in the shortest pause between two polls.
const NEAR_BYTES: u64 = 1 << 30;

/// A running lent task.
#[derive(Debug)]
pub(super) struct Watched {
    pub(super) sandbox: PathBuf,
    pub(super) batch: Option<Sandboxes>,
    pub(super) other_dirs: Vec<PathBuf>,
    /// Its checkpoint directory, and the outputs that are saved with that.
    pub(super) checkpoint_paths: Vec<PathBuf>,
    pub(super) cgroup: Option<ContainerCgroup>,
    /// Others of its group may still use its sandbox when it has exited.
    pub(super) is_in_group: bool,
    pub(super) is_docker: bool,
    pub(super) limit_bytes: Option<u64>,
}

impl Watched {
    /// The sandboxes of a batch's finished tasks hold results, and do not count.
    fn current_sandbox(&self) -> Option<&PathBuf> {
        self.batch.as_ref().map_or(Some(&self.sandbox), Sandboxes::current)
    }

    /// Deletes what the task has left in its sandbox, except for its output. Its checkpoint goes after the upload.
    fn empty(&self, layout: &Layout) {
        let Some(sandbox) = self.current_sandbox() else { return };
        layout.mark_evicted(&sandbox.file_name().unwrap_or_default().to_string_lossy());
        if let Err(error) = layout.remove_scratch(sandbox, &self.checkpoint_paths, remove_tree) {
            warn!("cannot empty {}: {error}", sandbox.display());
        }
    }

    fn into_sandboxes(self) -> Vec<PathBuf> {
        match self.batch {
            _ if self.is_in_group => Vec::new(),
            Some(batch) => batch.into_all(),
            None => vec![self.sandbox],
        }
    }

    fn usage(&self) -> Usage {
        let dirs: Vec<_> =
            self.current_sandbox().into_iter().chain(&self.other_dirs).cloned().collect();
        Usage::of(&dirs, self.cgroup.as_ref(), self.is_docker)
    }
}

/// Each task has a few of these in its life, so the number of tasks bounds their queue.
#[derive(Debug)]
pub(super) enum Change {
    Watch(u64, Box<Watched>),
    Promoted(u64),
    /// Whether a kill has cut it short. Otherwise its files are its results.
    Exited(u64, bool),
}

/// The state of one file system.
struct FileSystem<'a> {
    path: &'a Path,
    free: Space,
    floor: Space,
}

struct Watcher {
    layout: Layout,
    /// One for each file system, by device.
    paths: BTreeMap<u64, PathBuf>,
    /// Whether `paths` has the file system on which the latest Docker container writes its layer.
    has_layer: bool,
    floor_bytes: Option<u64>,
    inbox: WeakSender<Message>,
    tasks: BTreeMap<u64, Box<Watched>>,
    /// Preempted tasks, whose files are deleted when they have exited.
    preempted: BTreeMap<u64, Box<Watched>>,
    finished: Finished,
    /// One task could take the disk to its floor, so each exit is handled at once.
    is_near_floor: bool,
    /// No task is preempted until then, because space is being released.
    releasing_until: Instant,
    scanned: Instant,
    scan_cost: Duration,
    /// With less free space on all file systems together, a task may have exceeded its request.
    urgent_below_bytes: u64,
    /// The shortfall of all file systems that the last scan found no task for.
    accepted_shortfall: Space,
}

/// Starts the thread, which exits when the sender is dropped.
pub(super) fn start(config: &Config, inbox: WeakSender<Message>) -> io::Result<Sender<Change>> {
    let (changes, queue) = channel();
    let others = COMMON_DIRS.iter().map(PathBuf::from).chain(config.writable_paths.clone());
    let (others, state_dir): (Vec<_>, _) = (others.collect(), config.state_dir.clone());
    let floor_bytes = config.disk_floor_bytes();
    let layout = config.layout();
    thread::Builder::new().name("headroom-space".into()).spawn(move || {
        enter_idle_io_class();
        let paths = others.into_iter().filter(|path| !is_remote(path)).chain([state_dir]);
        let paths = paths.filter_map(|path| Some((fs::metadata(&path).ok()?.dev(), path)));
        let (now, (tasks, preempted, scan_cost)) = (Instant::now(), Default::default());
        let watcher = Watcher {
            layout,
            paths: paths.collect(),
            has_layer: true,
            floor_bytes,
            inbox,
            tasks,
            preempted,
            finished: Finished::default(),
            is_near_floor: true,
            releasing_until: now,
            scanned: now,
            scan_cost,
            urgent_below_bytes: 0,
            accepted_shortfall: Space::default(),
        };
        watcher.run(&queue);
    })?;
    Ok(changes)
}

impl Watcher {
    fn run(mut self, queue: &Receiver<Change>) {
        let mut pause = MIN_POLL_PAUSE;
        let mut has_more_to_clean = false;
        loop {
            if self.tasks.is_empty() && !has_more_to_clean {
                let Ok(change) = queue.recv() else { return };
                self.apply(change);
            } else if let Ok(change) = queue.recv_timeout(pause) {
                self.apply(change);
                if !self.is_near_floor {
                    thread::sleep(MIN_POLL_PAUSE);
                }
            }
            queue.try_iter().for_each(|change| self.apply(change));
            if self.inbox.strong_count() == 0 {
                return;
            }
            has_more_to_clean = self.finished.clean_up(&self.layout, self.floor_bytes);
            if !self.tasks.is_empty() {
                pause = self.poll();
            }
        }
    }

    fn apply(&mut self, change: Change) {
        match change {
            Change::Watch(handle, task) if !self.preempted.contains_key(&handle) => {
                if task.limit_bytes.is_some() {
                    self.urgent_below_bytes = u64::MAX;
                }
                self.has_layer &= !task.is_docker;
                self.tasks.insert(handle, task);
            }
            Change::Watch(..) => {}
            Change::Promoted(handle) => {
                self.tasks.remove(&handle);
                self.preempted.remove(&handle);
            }
            Change::Exited(handle, was_killed) => {
                if let Some(task) = self.tasks.remove(&handle) {
                    self.finished.add(task.into_sandboxes());
                }
                if let Some(task) = self.preempted.remove(&handle) {
                    if was_killed {
                        task.empty(&self.layout);
                    }
                    self.finished.add(task.into_sandboxes());
                    self.releasing_until = Instant::now() + SETTLE_TIME;
                }
            }
        }
    }

    /// Docker's `data-root` and containerd's store can be on any disk.
    fn watch_layer(&mut self) -> Option<()> {
        let containers = self.tasks.values().rev().filter(|task| task.is_docker);
        let pid = containers.filter_map(|task| task.cgroup.as_ref()?.procs().ok()?.pop()).next()?;
        // The layer's own directory goes with its container.
        let store = writable_layer(pid)?.ancestors().nth(2)?.to_owned();
        self.paths.entry(fs::metadata(&store).ok()?.dev()).or_insert(store);
        Some(())
    }

    /// Returns the time until the next poll.
    fn poll(&mut self) -> Duration {
        self.has_layer = self.has_layer || self.watch_layer().is_some();
        let paths = std::mem::take(&mut self.paths);
        let measure = |(device, path)| Some((device, FileSystem::of(path, self.floor_bytes)?));
        let all = paths.iter().map(|(device, path)| (*device, path.as_path()));
        let all: BTreeMap<_, _> = all.filter_map(measure).collect();
        let shortfall = all.values().map(FileSystem::shortfall).fold(Space::default(), Space::plus);
        let is_near =
            |one: &FileSystem<'_>| one.free.minus(cleanup_level(one.floor)).bytes < NEAR_BYTES;
        self.is_near_floor = all.values().any(is_near);
        let is_short = shortfall != Space::default() && self.releasing_until <= Instant::now();
        if !is_short {
            self.accepted_shortfall = Space::default();
        }
        let is_worse = is_short && has_grown(shortfall, self.accepted_shortfall);
        let free_bytes = all.values().map(|one| one.free.bytes).fold(0, u64::saturating_add);
        let is_urgent = is_worse || free_bytes < self.urgent_below_bytes;
        if self.scanned.elapsed() >= scan_pause(self.scan_cost, is_urgent) {
            let usages = self.scan(is_short);
            let slack_bytes = self.enforce_requests(&usages);
            self.urgent_below_bytes = free_bytes.saturating_sub(slack_bytes);
            self.accepted_shortfall = shortfall;
            for (device, one) in all.iter().filter(|_| is_short) {
                self.enforce_floor(*device, one, &usages);
            }
        }
        let slack_bytes = free_bytes.saturating_sub(self.urgent_below_bytes);
        let pauses = all.values().map(|one| poll_pause(one.free.minus(one.floor), slack_bytes));
        let pause = pauses.min().unwrap_or(MIN_POLL_PAUSE);
        drop(all);
        self.paths = paths;
        pause
    }

    /// Measures the tasks with a request, or all.
    fn scan(&mut self, is_short: bool) -> Vec<(u64, Usage)> {
        let started = Instant::now();
        let tasks = self.tasks.iter().filter(|(_, task)| is_short || task.limit_bytes.is_some());
        let usages = tasks.map(|(handle, task)| (*handle, task.usage())).collect();
        (self.scanned, self.scan_cost) = (Instant::now(), started.elapsed());
        usages
    }

    /// Returns the fewest bytes that a task has left.
    fn enforce_requests(&mut self, usages: &[(u64, Usage)]) -> u64 {
        let mut slack_bytes = u64::MAX;
        for (handle, Usage { own_bytes, .. }) in usages {
            let Some(limit_bytes) = self.tasks.get(handle).and_then(|task| task.limit_bytes) else {
                continue;
            };
            if let Some(left) = limit_bytes.checked_sub(*own_bytes) {
                slack_bytes = slack_bytes.min(left);
                continue;
            }
            let (used, limit) = (size(*own_bytes), size(limit_bytes));
            let why = format!("it exceeded its disk request of {limit}: it used {used}");
            let cause = Some(FailureCause::DiskLimit);
            self.kill(*handle, Kill { cause, ..Kill::new(Reason::CommandFailed, &why) });
        }
        slack_bytes
    }

    fn enforce_floor(&mut self, device: u64, disk: &FileSystem<'_>, usages: &[(u64, Usage)]) {
        let held = usages.iter().filter(|(handle, _)| self.tasks.contains_key(handle));
        let held =
            held.filter_map(|(handle, usage)| Some((*handle, *usage.by_device.get(&device)?)));
        let held: Vec<_> = held.collect();
        let mut shortfall = disk.shortfall();
        if disk.path == self.layout.state() {
            let freed = eviction::free(&self.layout, shortfall, InUse::Goes);
            shortfall = shortfall.minus(freed);
            if freed != Space::default() {
                self.releasing_until = self.releasing_until.max(Instant::now() + SETTLE_TIME);
            }
        }
        let chosen = victims(shortfall, &held);
        for (handle, space) in held.iter().filter(|(handle, _)| chosen.contains(handle)) {
            let why = format!(
                "the node's disk at {} had only {} and {} inodes free, and the task held {} in {} \
                 files; those in its sandbox are deleted, except for its output and its checkpoint",
                disk.path.display(),
                size(disk.free.bytes),
                disk.free.inodes,
                size(space.bytes),
                space.inodes,
            );
            let is_known = space.bytes != UNMEASURABLE.bytes;
            let eviction = is_known.then_some(Eviction::DiskSpace {
                held_mib: space.bytes >> 20,
                held_inodes: space.inodes.try_into().unwrap_or(u32::MAX),
            });
            let task = self.kill(*handle, Kill { eviction, ..Kill::new(Reason::Preempted, &why) });
            self.preempted.extend(task.map(|task| (*handle, task)));
            self.releasing_until = Instant::now() + MAX_RELEASE_TIME;
        }
    }

    /// Without a grace period, in which the task would go on writing.
    fn kill(&mut self, handle: u64, kill: Kill) -> Option<Box<Watched>> {
        let kill = Kill { grace_ms: Some(0), ..kill };
        self.inbox.upgrade()?.blocking_send(Message::KillIfLent(handle, kill)).ok()?;
        self.tasks.remove(&handle)
    }
}

impl<'a> FileSystem<'a> {
    fn of(path: &'a Path, floor_bytes: Option<u64>) -> Option<Self> {
        free_and_floor(path, floor_bytes).map(|(free, floor)| Self { path, free, floor })
    }

    const fn shortfall(&self) -> Space {
        self.floor.minus(self.free)
    }
}

fn size(bytes: u64) -> String {
    if bytes == UNMEASURABLE.bytes {
        return "an unknown amount (its directories are nested too deeply)".to_owned();
    }
    format!("{} MiB", bytes.div_ceil(1 << 20))
}
