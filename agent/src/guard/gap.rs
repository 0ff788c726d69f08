//! The last error of a mechanism, for `headroom doctor` and `headroom why`.

use super::lock;
use std::{
    fmt::Display,
    sync::{Arc, Mutex},
};
use tracing::warn;

/// Clones share the error, so the thread that applies a limit can record it.
#[derive(Clone, Debug, Default)]
pub(super) struct Gap(Arc<Mutex<Option<String>>>);

impl Gap {
    /// `consequence`: what an error means for operators. Only the first error in a row is logged.
    pub(super) fn record<T>(
        &self,
        consequence: &str,
        result: Result<T, impl Display>,
    ) -> Option<T> {
        let text = result.as_ref().err().map(|error| format!("{consequence}: {error}"));
        let before = std::mem::replace(&mut *lock(&self.0), text.clone());
        if let Some(text) = text.filter(|_| before.is_none()) {
            warn!("{text}");
        }
        result.ok()
    }

    pub(super) fn clear(&self) {
        lock(&self.0).take();
    }

    pub(super) fn get(&self) -> Option<String> {
        lock(&self.0).clone()
    }
}
