//! Keeps systemd's view of the agent's slices equal to the cgroup files.
//!
//! Docker's `systemd` driver starts a container only in a slice, and systemd overwrites the limits of a slice with
//! its own values at each `daemon-reload`. So the agent writes the files as on any host, which takes effect at once,
//! and one thread tells systemd afterwards. Nobody in the agent waits for the bus.
//!
//! Units exist for the parent, both classes, the supervisors and each task in a Docker container. A task that is a
//! plain process gets a cgroup in its class without a unit, so its start needs no bus. systemd leaves such a cgroup
//! alone, but disables controllers that no unit beside it uses. So each slice has an empty *anchor* slice that uses all.
//!
//! | what fails | what follows |
//! |---|---|
//! | the bus is away or slow | processes start as usual; Docker tasks wait for their anchor, then fail; the thread retries |
//! | the agent dies before systemd knows a slice | the next agent reads the limits from the files |
//! | the agent dies before a slice is stopped | the next agent stops the slices whose cgroups are gone |
//! | systemd reloads | it writes the values that it was told; `memory.oom.group` has no property, and is written again |

mod bus;
mod limits;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use cgroups_rs::systemd::utils::expand_slice;
use headroom_linux::mutex::lock;
use tracing::{info, warn};

use super::{control_file, naming};
use bus::{Bus, BusError};
pub(super) use limits::Limits;

/// Time between two rounds, for retries and for changes that are not urgent.
const PERIOD: Duration = Duration::from_secs(5);
/// Slices that wait for the bus to be stopped. The next agent stops those beyond it.
const MAX_STOPS: usize = 10_000;
const FLUSH_PAUSE: Duration = Duration::from_millis(10);

/// The handle of the thread, which ends with the last clone.
#[derive(Clone, Debug)]
pub(super) struct Systemd {
    mount: PathBuf,
    wanted: Arc<Mutex<Wanted>>,
    wake: SyncSender<()>,
}

/// What systemd should know. Cgroups go by their names, so parents come before their children.
#[derive(Clone, Debug, Default)]
struct Wanted {
    slices: BTreeMap<String, Limits>,
    stops: BTreeSet<String>,
    /// The supervisors' cgroup and a process in it, until its scope is started.
    scope: Option<(String, u32)>,
}

impl Systemd {
    /// `mount`: that of cgroup v2.
    pub(super) fn start(mount: &Path) -> io::Result<Systemd> {
        let (wake, calls) = sync_channel(1);
        let systemd = Systemd { mount: mount.to_owned(), wanted: Arc::default(), wake };
        let (mount, wanted) = (mount.to_owned(), Arc::clone(&systemd.wanted));
        let worker = Worker { mount, wanted, sent: BTreeMap::new(), has_swept: false };
        let thread = thread::Builder::new().name("headroom-systemd".into());
        thread.spawn(move || worker.run(&calls)).map(|_| systemd)
    }

    /// Makes an existing cgroup a slice with the limits that `read` finds in its directory, unless it is one.
    pub(super) fn register(&self, cgroup: &str, read: fn(&Path) -> Limits) {
        let mut wanted = lock(&self.wanted);
        // Under the lock, or a change between the reading and the entry would be lost.
        wanted.slices.entry(cgroup.to_owned()).or_insert_with(|| read(&self.mount.join(cgroup)));
        wanted.stops.remove(cgroup);
        let _ = self.wake.try_send(());
    }

    /// Records what was written to the files of a cgroup, if it is a slice.
    pub(super) fn update(&self, cgroup: &str, change: impl FnOnce(&mut Limits)) {
        let mut wanted = lock(&self.wanted);
        let Some(limits) = wanted.slices.get_mut(cgroup) else { return };
        let before = *limits;
        change(limits);
        // The forecast moves `memory.low` all the time, and an older value does no harm.
        if (Limits { memory_low_bytes: before.memory_low_bytes, ..*limits }) != before {
            let _ = self.wake.try_send(());
        }
    }

    /// Makes the cgroup that holds the process `pid` a scope, unless it is one.
    pub(super) fn register_scope(&self, cgroup: &str, pid: u32) {
        lock(&self.wanted).scope = Some((cgroup.to_owned(), pid));
        let _ = self.wake.try_send(());
    }

    /// Whether a cgroup is a slice, of this agent or of an earlier one.
    pub(super) fn is_registered(&self, cgroup: &str) -> bool {
        lock(&self.wanted).slices.contains_key(cgroup)
            || self.mount.join(cgroup).join(naming::anchor(cgroup)).exists()
    }

    /// Stops a slice without processes, and those inside it.
    pub(super) fn unregister(&self, cgroup: &str) {
        let mut wanted = lock(&self.wanted);
        wanted.slices.retain(|name, _| !Path::new(name).starts_with(cgroup));
        wanted.scope.take_if(|(name, _)| Path::new(name).starts_with(cgroup));
        if wanted.stops.len() < MAX_STOPS {
            wanted.stops.insert(cgroup.to_owned());
        }
        let _ = self.wake.try_send(());
    }

    /// Waits until systemd has been asked to stop all unregistered slices, for at most `timeout`.
    pub(super) fn flush(&self, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        while !lock(&self.wanted).stops.is_empty() && Instant::now() < deadline {
            thread::sleep(FLUSH_PAUSE);
        }
    }
}

/// Asks systemd over the system bus whether it is there, for at most `timeout`.
///
/// # Errors
/// It does not answer, for this reason.
pub fn ping_systemd(timeout: Duration) -> Result<(), String> {
    let (answer, answered) = sync_channel(1);
    let ping = move || _ = answer.send(Bus::connect().and_then(|bus| bus.ping()));
    thread::Builder::new().spawn(ping).map_err(|error| error.to_string())?;
    match answered.recv_timeout(timeout) {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no answer on the system bus within {} s", timeout.as_secs())),
    }
}

struct Worker {
    mount: PathBuf,
    wanted: Arc<Mutex<Wanted>>,
    /// What systemd has confirmed.
    sent: BTreeMap<String, Limits>,
    has_swept: bool,
}

impl Worker {
    fn run(mut self, calls: &Receiver<()>) {
        let mut has_failed = false;
        while calls.recv_timeout(PERIOD) != Err(RecvTimeoutError::Disconnected) {
            let result = self.synchronize();
            match &result {
                Err(error) if !has_failed => warn!(
                    "cannot update the agent's slices in systemd: {error}; processes run as usual, but Docker \
                     containers cannot start until this works; check `systemctl status dbus`"
                ),
                Ok(()) if has_failed => info!("systemd knows the agent's slices again"),
                _ => {}
            }
            has_failed = result.is_err();
            self.restore_oom_groups();
        }
    }

    /// One round. An error of one unit does not hold up the others.
    fn synchronize(&mut self) -> Result<(), BusError> {
        let Wanted { slices, stops, scope } = lock(&self.wanted).clone();
        self.sent.retain(|cgroup, _| slices.contains_key(cgroup));
        if self.sent == slices && stops.is_empty() && scope.is_none() {
            return Ok(());
        }
        let bus = Bus::connect()?;
        bus.ping()?;
        let mut results = Vec::new();
        for cgroup in &stops {
            let stopped = bus.stop(cgroup);
            results.push(stopped.map(|()| _ = lock(&self.wanted).stops.remove(cgroup)));
        }
        for cgroup in slices.keys() {
            results.push(self.send(&bus, cgroup));
        }
        // A slice that systemd starts implicitly would be stopped at shutdown before the agent has ended its tasks.
        let is_in_slice = |cgroup: &str| self.sent.keys().any(|slice| cgroup.starts_with(slice));
        if let Some(scope) = scope.filter(|(cgroup, _)| is_in_slice(cgroup)) {
            results.push(bus.start_scope(&scope.0, scope.1));
            lock(&self.wanted).scope.take_if(|newest| *newest == scope);
        }
        if !self.has_swept {
            results.push(self.sweep(&bus, &slices));
        }
        results.into_iter().collect()
    }

    fn send(&mut self, bus: &Bus, cgroup: &str) -> Result<(), BusError> {
        // The newest values: earlier calls of this round may have taken long.
        let Some(limits) = lock(&self.wanted).slices.get(cgroup).copied() else { return Ok(()) };
        match self.sent.remove(cgroup) {
            Some(sent) if sent == limits => {}
            Some(_) => bus.update_slice(cgroup, &limits)?,
            None => bus.start_slice(cgroup, &limits)?,
        }
        self.sent.insert(cgroup.to_owned(), limits);
        Ok(())
    }

    /// Stops the slices whose cgroups an earlier agent removed without telling systemd.
    fn sweep(&mut self, bus: &Bus, slices: &BTreeMap<String, Limits>) -> Result<(), BusError> {
        for top in slices.keys().filter(|cgroup| !cgroup.contains('/')) {
            for unit in bus.slices_inside(top)? {
                let Ok(cgroup) = expand_slice(&unit) else { continue };
                let dir = self.mount.join(&cgroup);
                if !naming::is_anchor(&dir) && !dir.exists() {
                    bus.stop(&cgroup)?;
                }
            }
        }
        self.has_swept = true;
        Ok(())
    }

    /// systemd clears the file whenever it writes the limits of a slice.
    fn restore_oom_groups(&self) {
        let is_killed_whole =
            |limits: &Limits| limits.memory_max_bytes.is_some() && !limits.oom_kills_one_process;
        for (cgroup, _) in self.sent.iter().filter(|(_, limits)| is_killed_whole(limits)) {
            // The cgroup may have been removed meanwhile.
            let _ = control_file::write(&self.mount.join(cgroup).join("memory.oom.group"), "1");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Without the thread, so that nothing reaches the bus of the machine.
    fn detached() -> (Systemd, Receiver<()>) {
        let (wake, calls) = sync_channel(1);
        (Systemd { mount: "/nowhere".into(), wanted: Arc::default(), wake }, calls)
    }

    #[test]
    fn changes_of_slices_are_kept_and_only_urgent_ones_wake_the_thread() {
        let (systemd, calls) = detached();
        systemd.update("a.slice", |limits| limits.cpu_weight = Some(7));
        assert!(calls.try_recv().is_err() && !systemd.is_registered("a.slice"), "a plain process");
        systemd.register("a.slice", |_| Limits { pids_max: Some(9), ..Limits::default() });
        assert!(calls.try_recv().is_ok());
        systemd.update("a.slice", |limits| limits.memory_low_bytes = Some(1));
        assert!(calls.try_recv().is_err());
        systemd.update("a.slice", |limits| limits.memory_max_bytes = Some(2));
        assert!(calls.try_recv().is_ok());
        systemd.register("a.slice", |_| Limits::default());
        let kept = lock(&systemd.wanted).slices["a.slice"];
        assert_eq!(
            [kept.pids_max, kept.memory_low_bytes, kept.memory_max_bytes],
            [9, 1, 2].map(Some)
        );
    }

    #[test]
    fn a_stopped_slice_takes_those_inside_it_along() {
        let (systemd, _calls) = detached();
        for cgroup in ["a.slice", "a.slice/a-b.slice", "a_revocable.slice"] {
            systemd.register(cgroup, |_| Limits::default());
        }
        systemd.register_scope("a.slice/a-supervisors.scope", 7);
        systemd.unregister("a.slice");
        let wanted = lock(&systemd.wanted).clone();
        assert_eq!(wanted.slices.keys().collect::<Vec<_>>(), ["a_revocable.slice"]);
        assert!(wanted.scope.is_none() && wanted.stops.contains("a.slice"));
    }
}
