//! The store's work in the background. Each part has a loop of its own, so that a long one delays no other.

use super::{FileStore, health::SEPARATE_STORES, index::Medium, opener::Opener, ownership::Access};
use headroom_server::store as files;
use std::{
    sync::atomic::Ordering,
    time::{Duration, Instant},
};
use tokio::{
    task::{JoinSet, spawn_blocking},
    time::sleep,
};
use tracing::warn;

const TICK: Duration = Duration::from_secs(1);
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
const LISTING_INTERVAL: Duration = Duration::from_secs(3_600);
/// The same while files are lost, which an operator may put back.
const LISTING_INTERVAL_WITH_LOSSES: Duration = Duration::from_secs(300);
/// The pause after a whole listing is at least this many times as long as that took.
const LISTING_PAUSE_FACTOR: u32 = 10;
/// How often the owner of a bucket renews its lease.
const LEASE_INTERVAL: Duration = Duration::from_secs(60);
/// The same after new files. It is shorter than the time for which a clone spares a file that it does not know.
const LEASE_INTERVAL_AFTER_WRITES: Duration = Duration::from_secs(10);
/// Maximum number of files that move to the bucket at once.
const MAX_MOVES: usize = 16;

impl FileStore {
    /// Runs for as long as the allocator leads.
    pub async fn maintain(self, opener: Opener) {
        if self.has_separate_stores() {
            warn!("{SEPARATE_STORES}");
        }
        // Removes the temporary files that a killed allocator has left. No upload runs yet.
        let dir = self.dir.clone();
        let _ = spawn_blocking(move || drop(files::scan(&dir))).await;
        tokio::join!(
            self.keep_open(opener),
            self.keep_sweeping(),
            self.keep_purging(),
            self.keep_reporting(),
            self.keep_probing(),
            self.keep_moving(),
        );
    }

    async fn keep_open(&self, mut opener: Opener) {
        let mut renewed_at = Instant::now();
        let mut renewed_sequence = self.index().sequence();
        loop {
            let began = Instant::now();
            if opener.open(self).await.is_err() {
                sleep(2 * TICK).await;
                continue;
            }
            self.report_missing().await;
            let min_pause = began.elapsed() * LISTING_PAUSE_FACTOR;
            sleep(TICK).await;
            while began.elapsed() < self.listing_interval(min_pause) {
                let sequence = self.index().sequence();
                let interval = if sequence == renewed_sequence {
                    LEASE_INTERVAL
                } else {
                    LEASE_INTERVAL_AFTER_WRITES
                };
                if renewed_at.elapsed() >= interval {
                    renewed_at = Instant::now();
                    if opener.renew_lease(self).await.is_ok() {
                        renewed_sequence = sequence;
                    }
                }
                sleep(TICK).await;
            }
        }
    }

    fn listing_interval(&self, min_pause: Duration) -> Duration {
        if *self.access.borrow() == Access::Opening {
            return Duration::ZERO;
        }
        let interval = if self.medium().is_none() || self.suspects_losses.load(Ordering::Relaxed) {
            2 * TICK
        } else if self.index().lost_count() > 0 {
            LISTING_INTERVAL_WITH_LOSSES
        } else {
            LISTING_INTERVAL
        };
        interval.max(min_pause)
    }

    async fn keep_sweeping(&self) {
        loop {
            sleep(SWEEP_INTERVAL).await;
            if self.medium().is_some() {
                let _ = self.sweep(Instant::now()).await;
            }
        }
    }

    async fn keep_purging(&self) {
        loop {
            let pause = if self.purge().await.is_ok() { TICK } else { SWEEP_INTERVAL };
            sleep(pause).await;
        }
    }

    async fn keep_reporting(&self) {
        loop {
            sleep(TICK).await;
            if self.problem.borrow().is_none() {
                self.report_missing().await;
            }
        }
    }

    async fn keep_probing(&self) {
        loop {
            sleep(PROBE_INTERVAL).await;
            let _ = self.probe().await;
        }
    }

    /// The directory has files from before the cluster owned the bucket, or from a backup.
    async fn keep_moving(&self) {
        let mut access = self.access.subscribe();
        while access.wait_for(|access| matches!(access, Access::Owner(_))).await.is_ok() {
            let files = self.index().in_directory();
            let pause = if files.is_empty() { SWEEP_INTERVAL } else { PROBE_INTERVAL };
            let mut moves = JoinSet::new();
            for (id, bytes) in files {
                if moves.len() == MAX_MOVES {
                    moves.join_next().await;
                }
                if self.medium() != Some(Medium::Bucket) || self.problem.borrow().is_some() {
                    break;
                }
                moves.spawn(self.clone().move_to_bucket(id, bytes));
            }
            moves.join_all().await;
            sleep(pause).await;
        }
    }
}
