//! What keeps working while the disk of the state directory is full.

use super::Driver;
use crate::state::spare_space::{ReleasedSpace, SpareSpace};
use std::time::Duration;
use tokio::time::timeout;

/// After a failure, the registry is tried again once a step.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(10);

impl Driver {
    pub fn with_spare_space(self, spare_space: SpareSpace) -> Self {
        Self { spare_space: Some(spare_space), ..self }
    }

    /// Why no job starts a task now. `None`: the last commit has succeeded.
    pub fn why_read_only(&self) -> Option<String> {
        let status = self.status.borrow();
        if !status.is_read_only {
            return None;
        }
        let trouble = status.trouble.as_ref()?;
        Some(format!("the allocator starts no task until it can write its registry: {trouble}"))
    }

    /// Frees the spare space if the disk is full, for as long as the result lives.
    pub async fn release_spare_space(&self) -> Option<ReleasedSpace> {
        let spare_space = self.spare_space.as_ref()?;
        let is_read_only = self.status.borrow().is_read_only;
        if is_read_only || spare_space.is_needed() {
            Some(spare_space.release().await)
        } else {
            None
        }
    }

    /// As [`Self::release_spare_space`], and waits until the registry takes records again. It is for calls that cancel
    /// or delete, which are how people free the disk.
    pub async fn make_space_for_removal(&self) -> Option<ReleasedSpace> {
        let released = self.release_spare_space().await?;
        let mut status = self.status.clone();
        // If the registry stays read-only, the call is refused with the reason.
        let _ = timeout(RECOVERY_TIMEOUT, status.wait_for(|status| !status.is_read_only)).await;
        Some(released)
    }
}
