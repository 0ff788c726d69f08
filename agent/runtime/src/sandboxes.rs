//! Removes the sandboxes of ended tasks when they are old, and cached files that exceed the cache's
//! size. This happens on a separate thread.
//!
//! Running tasks are recognised by their checkpoint files, so tasks that an earlier agent has
//! started are treated like any other.

mod clock_jump;
pub mod gc;

pub use gc::{Collected, MIN_AGE, collect, max_age};

use crate::{
    caches::eviction::{self, CacheTrimmer, InUse},
    containers::{Layout, free_and_floor, is_below_floor},
    inputs,
    sandbox::spare,
};
use clock_jump::Moment;
use headroom_agent_core::retention::{Retention, Scan};
use headroom_agent_state::checkpoint;
use std::{
    collections::BTreeSet,
    fs,
    time::{Duration, Instant, SystemTime},
};
use tokio::{
    sync::mpsc,
    time::{MissedTickBehavior, interval},
};
use tracing::{info, warn};

/// Pause between two collections, as in Mesos.
const PAUSE: Duration = Duration::from_secs(60);
/// Frameworks of deleted jobs that wait for the thread, or for a container to end. The sandboxes of others expire.
pub const MAX_DELETED: usize = 10_000;

/// The operator's limits for old sandboxes and cached files.
#[derive(Debug)]
pub struct CollectorSettings {
    pub layout: Layout,
    /// How long the sandbox of a finished task stays on an empty disk.
    pub delay: Duration,
    pub headroom_percent: u64,
    pub fetcher_cache_bytes: u64,
    pub floor_bytes: Option<u64>,
    pub lends_only: bool,
    /// The bounds of the caches of images and Python environments.
    pub cache_bounds: headroom_agent_core::cache::Bounds,
}

/// Removes old sandboxes and cached files, with the operator's limits.
#[derive(Debug)]
pub struct SandboxCollector {
    settings: CollectorSettings,
    /// Frameworks of deleted jobs that still have a container.
    deleted: BTreeSet<String>,
    caches: CacheTrimmer,
    last_scan: Option<(Instant, Scan)>,
}

impl SandboxCollector {
    #[must_use]
    pub fn new(settings: CollectorSettings) -> Self {
        let caches = CacheTrimmer::new(settings.layout.clone(), settings.cache_bounds);
        Self { settings, deleted: BTreeSet::new(), caches, last_scan: None }
    }

    /// Collects periodically, forever. `deletions`: the frameworks of deleted jobs.
    pub async fn run(mut self, mut deletions: mpsc::Receiver<String>) {
        let mut rounds = interval(PAUSE);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = rounds.tick() => self.collect(),
                Some(framework) = deletions.recv() => {
                    if !gc::remove_framework(&self.settings.layout, &framework) && self.deleted.len() < MAX_DELETED {
                        self.deleted.insert(framework);
                    }
                }
            }
        }
    }

    fn collect(&mut self) {
        let CollectorSettings {
            delay,
            headroom_percent,
            fetcher_cache_bytes,
            floor_bytes,
            lends_only,
            ..
        } = self.settings;
        self.deleted.retain(|framework| !gc::remove_framework(&self.settings.layout, framework));
        self.follow_clock();
        if let Some((free, floor)) = free_and_floor(self.settings.layout.state(), floor_bytes) {
            eviction::free(&self.settings.layout, floor.minus(free), InUse::Stays);
        }
        self.caches.trim();
        spare::trim(&self.settings.layout.spare_inputs());
        let is_below_floor = is_below_floor(self.settings.layout.state(), floor_bytes);
        let max_age = max_age(self.settings.layout.state(), delay, headroom_percent);
        let retention = Retention { scratch: max_age, results: delay, is_below_floor, lends_only };
        self.scan_if_due(retention, Instant::now());
        let is_disk_full = max_age == MIN_AGE && delay > MIN_AGE;
        inputs::trim(&self.settings.layout, if is_disk_full { 0 } else { fetcher_cache_bytes });
        let users = fs::read_dir(self.settings.layout.cache()).into_iter().flatten().flatten();
        let users: Vec<_> = users.map(|user| user.path()).collect();
        if let Err(error) = headroom_agent_fetcher::make_room(&users, fetcher_cache_bytes) {
            warn!("cannot clean up the cache of fetched files: {error}");
        }
    }

    fn scan_if_due(&mut self, retention: Retention, now: Instant) {
        if self.last_scan.is_some_and(|(at, scan)| !scan.is_outdated(now - at, retention)) {
            return;
        }
        let collected = collect(&self.settings.layout, retention, SystemTime::now());
        for error in &collected.faults {
            warn!("cannot remove a sandbox: {error}");
        }
        if collected.removed > 0 {
            info!(
                removed = collected.removed,
                "removed sandboxes older than {} s",
                retention.scratch.as_secs()
            );
        }
        let kept_sandboxes =
            u32::try_from(collected.visited - collected.removed).unwrap_or(u32::MAX);
        self.last_scan = Some((now, Scan { retention, kept_sandboxes }));
    }

    /// Sandboxes keep their ages when the wall clock leaps.
    fn follow_clock(&self) {
        let path = self.settings.layout.meta().join("clock.json");
        let now = Moment::now();
        let before = checkpoint::load::<Moment>(&path).ok().flatten();
        let leap_ms = before.map_or(0, |before| now.leap_since(&before));
        if leap_ms != 0 {
            let hours = leap_ms / 3_600_000;
            warn!("the clock jumped by {hours} h, or the node was off; sandboxes keep their ages");
            gc::shift(&self.settings.layout, leap_ms, SystemTime::now());
        }
        if let Err(error) = checkpoint::save_volatile(&path, &now) {
            warn!("a clock jump may go unnoticed: {error}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kept_sandboxes_postpone_the_next_scan() {
        let state = tempfile::tempdir().unwrap();
        let layout = Layout::new(state.path());
        let mut collector = SandboxCollector::new(CollectorSettings {
            layout: layout.clone(),
            delay: Duration::from_secs(7 * 86_400),
            headroom_percent: 10,
            fetcher_cache_bytes: 0,
            floor_bytes: None,
            lends_only: false,
            cache_bounds: headroom_agent_core::cache::Bounds { images_bytes: 0, packages_bytes: 0 },
        });
        let retention = Retention {
            scratch: collector.settings.delay,
            results: collector.settings.delay,
            is_below_floor: false,
            lends_only: false,
        };
        let sandbox = |task: u32| layout.runs("A1", "F1", &task.to_string()).join("c1");
        (0..20).for_each(|task| fs::create_dir_all(sandbox(task)).unwrap());
        let start = Instant::now();
        collector.scan_if_due(retention, start);

        fs::File::open(sandbox(0)).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        collector.scan_if_due(retention, start + Duration::from_secs(1));
        assert!(sandbox(0).exists());
        collector.scan_if_due(retention, start + Duration::from_secs(2));
        assert!(!sandbox(0).exists() && sandbox(1).exists());
    }
}
