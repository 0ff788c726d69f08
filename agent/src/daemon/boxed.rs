//! The agent as a future in a box. An `async fn` would be compiled again in each program that calls it.

use crate::{
    config::Config,
    daemon::{self, DaemonError},
};
use std::pin::Pin;

/// A future in a box.
pub type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// As [`daemon::run`].
#[inline(never)]
pub fn run(config: Config, stop: Boxed<()>) -> Boxed<Result<(), DaemonError>> {
    Box::pin(daemon::run(config, stop))
}
