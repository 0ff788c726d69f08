//! Removes the sandboxes of ended tasks when they are old, and cached files that exceed the cache's
//! size. This happens on a separate thread.
//!
//! Running tasks are recognised by their checkpoint files, so tasks that an earlier agent has
//! started are treated like any other.

mod clock_jump;
mod gc;

pub use gc::{Collected, MIN_AGE, collect, max_age};

use crate::{
    config::Config,
    runtime::{
        caches::eviction::{self, CacheTrimmer, InUse},
        containers::{Layout, free_and_floor},
        inputs,
    },
    sandbox::{fetcher, spare},
    state::checkpoint,
};
use clock_jump::Moment;
use headroom_agent_core::retention::Retention;
use std::{
    fs,
    time::{Duration, SystemTime},
};
use tokio::time::{MissedTickBehavior, interval};
use tracing::{info, warn};

/// Pause between two collections, as in Mesos.
const PAUSE: Duration = Duration::from_secs(60);

/// Removes old sandboxes and cached files, with the operator's limits.
#[derive(Debug)]
pub struct SandboxCollector {
    layout: Layout,
    delay: Duration,
    headroom_percent: u64,
    cache_bytes: u64,
    floor_bytes: Option<u64>,
    caches: CacheTrimmer,
}

impl SandboxCollector {
    #[must_use]
    pub fn new(config: &Config) -> Self {
        Self {
            layout: config.layout(),
            delay: Duration::from_secs(config.gc_delay_s),
            headroom_percent: config.gc_disk_headroom_percent,
            cache_bytes: config.fetch().cache_bytes,
            floor_bytes: config.disk_floor_bytes(),
            caches: CacheTrimmer::new(config.layout(), config.cache_bounds()),
        }
    }

    /// Collects periodically, forever.
    pub async fn run(mut self) {
        gc::close_to_groups(&self.layout);
        let mut rounds = interval(PAUSE);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            rounds.tick().await;
            self.collect();
        }
    }

    fn collect(&mut self) {
        self.follow_clock();
        if let Some((free, floor)) = free_and_floor(self.layout.state(), self.floor_bytes) {
            eviction::free(&self.layout, floor.minus(free), InUse::Stays);
        }
        self.caches.trim();
        spare::trim(&self.layout.spare_inputs());
        let max_age = max_age(self.layout.state(), self.delay, self.headroom_percent);
        let collected = collect(
            &self.layout,
            Retention { scratch: max_age, results: self.delay },
            SystemTime::now(),
        );
        for error in &collected.faults {
            warn!("cannot remove a sandbox: {error}");
        }
        if collected.removed > 0 {
            info!(
                removed = collected.removed,
                "removed sandboxes older than {} s",
                max_age.as_secs()
            );
        }
        self.layout.drop_old_links();
        let is_disk_full = max_age == MIN_AGE && self.delay > MIN_AGE;
        inputs::trim(&self.layout, if is_disk_full { 0 } else { self.cache_bytes });
        let users = fs::read_dir(self.layout.cache()).into_iter().flatten().flatten();
        let users: Vec<_> = users.map(|user| user.path()).collect();
        if let Err(error) = fetcher::make_room(&users, self.cache_bytes) {
            warn!("cannot clean up the cache of fetched files: {error}");
        }
    }

    /// Sandboxes keep their ages when the wall clock leaps.
    fn follow_clock(&self) {
        let (path, now) = (self.layout.meta().join("clock.json"), Moment::now());
        let before = checkpoint::load::<Moment>(&path).ok().flatten();
        let leap_ms = before.map_or(0, |before| now.leap_since(&before));
        if leap_ms != 0 {
            let hours = leap_ms / 3_600_000;
            warn!("the clock jumped by {hours} h, or the node was off; sandboxes keep their ages");
            gc::shift(&self.layout, leap_ms, SystemTime::now());
        }
        if let Err(error) = checkpoint::save_volatile(&path, &now) {
            warn!("a clock jump may go unnoticed: {error}");
        }
    }
}
