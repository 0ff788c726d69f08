//! The errors of a mechanism that still hold, for `headroom doctor` and `headroom why`.

use headroom_linux::mutex::lock;
use std::{
    collections::BTreeMap,
    fmt::Display,
    panic::Location,
    sync::{Arc, Mutex},
};
use tracing::warn;

/// Clones share the errors, so the thread that applies a limit can record them.
#[derive(Clone, Debug, Default)]
pub(super) struct Gap(Arc<Mutex<BTreeMap<&'static Location<'static>, String>>>);

impl Gap {
    /// `consequence`: what an error means for operators. It holds until the same call site records a success, and
    /// is logged once.
    #[track_caller]
    pub(super) fn record<T>(
        &self,
        consequence: &str,
        result: Result<T, impl Display>,
    ) -> Option<T> {
        let site = Location::caller();
        if let Err(error) = &result {
            let text = format!("{consequence}: {error}");
            if lock(&self.0).insert(site, text.clone()).is_none() {
                warn!("{text}");
            }
        } else {
            lock(&self.0).remove(site);
        }
        result.ok()
    }

    pub(super) fn clear(&self) {
        lock(&self.0).clear();
    }

    pub(super) fn get(&self) -> Option<String> {
        lock(&self.0).values().next().cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_step_that_failed_clears_its_error() {
        let gap = Gap::default();
        let write = |result| gap.record("no limit", result);
        write(Err("refused"));
        gap.record("no limit", Ok::<_, &str>("a thread has started"));
        assert_eq!(gap.get().as_deref(), Some("no limit: refused"));
        write(Ok(()));
        assert_eq!(gap.get(), None);
    }
}
