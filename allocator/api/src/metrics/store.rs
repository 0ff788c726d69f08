//! Metrics of the store, and of the uploads to it.

use super::{
    registry::Registry,
    series::{Metric, optional_gauges},
};
use crate::store::StoreMetrics;
use headroom_jobs::engine::UploadMetrics;

const STORE: [Metric<StoreMetrics>; 6] = [
    ("store_ok", "1 if the store can be read and written", |it| it.is_working.map(f64::from)),
    ("store_owned", "0 if another copy of the registry owns the store's bucket", |it| {
        it.is_owned.map(f64::from)
    }),
    ("store_bytes", "Size of the files in the store", |it| Some(it.bytes? as f64)),
    ("store_files", "Files in the store", |it| Some(it.files? as f64)),
    ("store_lost_files", "Files that jobs need and the store lacks", |it| {
        Some(it.lost_files? as f64)
    }),
    (
        "store_full_users",
        "Users whose results wait because their part of the store is full",
        |it| Some(it.full_users? as f64),
    ),
];

const UPLOADS: [Metric<UploadMetrics>; 4] = [
    ("store_waiting_results", "Tasks whose results only their node has", |it| {
        Some(it.waiting_results as f64)
    }),
    (
        "store_waiting_checkpoints",
        "Tasks whose next start waits for the upload of a checkpoint",
        |it| Some(it.waiting_checkpoints as f64),
    ),
    ("store_failing_checkpoints", "Tasks whose last checkpoint could not be saved", |it| {
        Some(it.failing_checkpoints as f64)
    }),
    (
        "store_oldest_checkpoint_age_seconds",
        "Longest time since a running task's last checkpoint",
        |it| Some(it.oldest_checkpoint_age_ms? as f64 / 1_000.0),
    ),
];

#[derive(Debug, Default)]
pub struct StoreActivity {
    pub files: StoreMetrics,
    pub uploads: Option<UploadMetrics>,
}

pub(super) fn register(registry: &mut Registry, activity: &StoreActivity) {
    optional_gauges(registry, &STORE, Some(&activity.files));
    optional_gauges(registry, &UPLOADS, activity.uploads.as_ref());
}
