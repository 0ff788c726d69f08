//! What the guard has learned, for the next agent.
//!
//! The file is not synced. If a power cut loses it, the guard learns again.

use super::gap::Gap;
use headroom_agent_core::guard::{cache::SavedCache, disk::SavedDisk};
use headroom_agent_state::checkpoint::{load_or_set_aside, save_volatile};
use headroom_types::time::Time;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::task::{JoinHandle, spawn_blocking};
use tracing::warn;

const FILE: &str = "guard.json";
const INTERVAL: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Learned {
    /// By their names.
    pub(super) disks: BTreeMap<String, SavedDisk>,
    pub(super) cache: SavedCache,
}

pub(super) struct StateFile {
    path: PathBuf,
    pub(super) saved: Learned,
    saved_at: Time,
    saving: Option<JoinHandle<()>>,
    pub(super) gap: Gap,
}

impl StateFile {
    pub(super) fn load(state_dir: &Path) -> Self {
        let path = state_dir.join(FILE);
        let saved = load_or_set_aside(&path)
            .inspect_err(|error| warn!("the guard starts without data: {error}"));
        Self {
            saved: saved.ok().flatten().unwrap_or_default(),
            path,
            saved_at: Time::ZERO,
            saving: None,
            gap: Gap::default(),
        }
    }

    /// Writes on another thread: once in the interval, and at once for a new disk.
    pub(super) fn save_if_due(&mut self, now: Time, learned: Learned) {
        let is_due = now.since(self.saved_at) >= INTERVAL
            || !learned.disks.keys().eq(self.saved.disks.keys());
        if is_due
            && learned != self.saved
            && self.saving.as_ref().is_none_or(JoinHandle::is_finished)
        {
            self.saved_at = now;
            self.saving = Some(spawn_blocking(self.writer(learned)));
        }
    }

    pub(super) async fn save(&mut self, learned: Learned) {
        if let Some(saving) = self.saving.take() {
            let _ = saving.await;
        }
        if learned != self.saved {
            self.writer(learned)();
        }
    }

    fn writer(&mut self, learned: Learned) -> impl FnOnce() + use<> {
        self.saved = learned.clone();
        let path = self.path.clone();
        let gap = self.gap.clone();
        move || {
            _ = gap.record(
                "a restart would lose what the guard has learned",
                save_volatile(&path, &learned),
            )
        }
    }
}
