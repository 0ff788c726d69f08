//! Applies the limit on page cache to one lent parent. Lowering it reclaims, which may wait for a disk, so
//! all writes happen on another thread.

use crate::guard::gap::Gap;
use headroom_agent_cgroups::{CacheLimit, CacheUsage, CgroupError, Group, LimitValue};
use std::{io, sync::Arc};
use tokio::task::{JoinHandle, spawn_blocking};
use tracing::warn;

/// A new limit is written if it differs by more than this part of what is left below it,
const TOLERANCE: u64 = 8;
/// and by more than this.
const MIN_CHANGE_BYTES: u64 = 4 << 20;

pub(super) struct LentGroup {
    files: Arc<CacheLimit>,
    writing: Option<JoinHandle<()>>,
    pub(super) gap: Gap,
}

impl LentGroup {
    pub(super) fn open(group: &Group) -> Result<Self, CgroupError> {
        let group =
            Self { files: Arc::new(CacheLimit::open(group)?), writing: None, gap: Gap::default() };
        // An earlier agent may have stopped in the middle of a trim.
        if !group.files.can_stay() {
            group.clear();
        }
        Ok(group)
    }

    /// Nothing, if the cgroup is gone.
    pub(super) fn usage(&self) -> CacheUsage {
        self.files.usage().unwrap_or_default()
    }

    /// Lets the group have this much page cache. `None`: any amount.
    pub(super) fn limit(&mut self, usage: &CacheUsage, cache_bytes: Option<u64>) {
        if self.writing.as_ref().is_some_and(|writing| !writing.is_finished()) {
            return;
        }
        if cache_bytes.is_none() {
            self.gap.clear();
        }
        if !self.files.can_stay() {
            if let Some(allowed) = cache_bytes.filter(|allowed| usage.cache_bytes > *allowed) {
                self.write(move |files| files.trim(allowed));
            }
            return;
        }
        let Ok(value) = self.files.value() else { return };

        let wanted = cache_bytes.map(|allowed| usage.other_bytes + allowed);
        let unused = cache_bytes.unwrap_or_default().saturating_sub(usage.cache_bytes);
        let tolerance = (unused / TOLERANCE).max(MIN_CHANGE_BYTES);
        match (value, wanted.filter(|wanted| *wanted < self.files.ceiling_bytes(value))) {
            (LimitValue::Own(bytes), Some(wanted)) if bytes.abs_diff(wanted) <= tolerance => {}
            (_, Some(wanted)) => self.write(move |files| files.set(LimitValue::Own(wanted))),
            (LimitValue::Own(_), None) => self.clear(),
            (LimitValue::Foreign(_), None) => {}
        }
    }

    fn write(&mut self, change: impl FnOnce(&CacheLimit) -> io::Result<()> + Send + 'static) {
        let files = Arc::clone(&self.files);
        let gap = self.gap.clone();
        self.writing = Some(spawn_blocking(move || match change(&files) {
            // On v1 it fails if the pages are dirty. The next check tries again.
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {}
            result => {
                _ = gap
                    .record("the page cache of lent tasks has no limit, so no more is lent", result)
            }
        }));
    }

    pub(super) fn clear(&self) {
        if let Err(error) = self.files.clear() {
            warn!("cannot clear the memory limit of {}: {error}", self.files.dir().display());
        }
    }
}
