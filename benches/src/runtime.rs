//! Runtimes for the benchmarks' own threads.

use crate::error::BenchError;
use std::{ops::Deref, pin::Pin};
use tokio::runtime::Builder;

pub(crate) struct Runtime(tokio::runtime::Runtime);

pub(crate) fn start(builder: &mut Builder) -> Result<Runtime, BenchError> {
    builder.build().map(Runtime).map_err(BenchError::io("cannot start", "a runtime"))
}

impl Runtime {
    /// Waits for a future. Behind a pointer, or it is compiled again for each kind of tokio's
    /// schedulers.
    pub(crate) fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        let future: Pin<Box<dyn Future<Output = T> + '_>> = Box::pin(future);
        self.0.block_on(future)
    }
}

impl Deref for Runtime {
    type Target = tokio::runtime::Runtime;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}
