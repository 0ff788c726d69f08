//! One copy of the cluster's tables for all who look at the web UI.
//!
//! The deciding thread makes a copy, which takes it some milliseconds in a large cluster. So copies
//! are shared, and the larger the cluster, the rarer they are.

use headroom_allocator_service::{
    driver::{CallError, Driver},
    state::view::View,
};
use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// So many agents and tasks are copied a second: a hundredth of a core.
const ENTRIES_A_SECOND: f64 = 50_000.0;

#[derive(Clone, Debug)]
pub(super) struct Snapshots {
    driver: Driver,
    step: Duration,
    last: Arc<Mutex<Option<Snapshot>>>,
}

#[derive(Clone, Debug)]
struct Snapshot {
    view: Arc<View>,
    taken: Instant,
}

impl Snapshots {
    pub(super) fn new(driver: Driver, step: Duration) -> Self {
        Self { driver, step, last: Arc::default() }
    }

    /// The time from one copy to the next.
    pub(super) fn pace(&self, view: &View) -> Duration {
        let entries = view.state.agents.len() + view.state.tasks.by_handle.len();
        self.step.max(Duration::from_secs_f64(entries as f64 / ENTRIES_A_SECOND))
    }

    /// The newest copy, or a new one if that is old.
    ///
    /// # Errors
    /// As [`Driver::view`].
    pub(super) async fn shared(&self) -> Result<Arc<View>, CallError> {
        let last = self.lock().clone();
        match last.filter(|last| last.taken.elapsed() <= self.pace(&last.view)) {
            Some(last) => Ok(last.view),
            None => self.anew().await,
        }
    }

    /// A new copy.
    ///
    /// # Errors
    /// As [`Driver::view`].
    pub(super) async fn anew(&self) -> Result<Arc<View>, CallError> {
        let view = self.driver.view().await?;
        let taken = Instant::now();
        *self.lock() = Some(Snapshot { view: Arc::clone(&view), taken });
        let (last, rest) = (Arc::clone(&self.last), self.pace(&view) * 2);
        // While somebody holds a copy, every task that changes is copied once more.
        tokio::spawn(async move {
            sleep(rest).await;
            let mut last = last.lock().unwrap_or_else(PoisonError::into_inner);
            if last.as_ref().is_some_and(|last| last.taken == taken) {
                *last = None;
            }
        });
        Ok(view)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Snapshot>> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
