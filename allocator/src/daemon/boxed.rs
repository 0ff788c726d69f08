//! The allocator as a future in a box. An `async fn` would be compiled again in each program that calls it.

use crate::daemon::{leader::Running, serve_error::ServeError, server};
use headroom_allocator_service::config::Config;
use std::pin::Pin;

/// A future in a box.
pub type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Runs an allocator until `shutdown` completes. With a registry on an ensemble, it is one of
/// several: a standby, or the leader.
///
/// # Errors
/// The allocator cannot start, or fails.
#[inline(never)]
pub fn serve(
    config: Config,
    shutdown: Boxed<'static, ()>,
) -> Boxed<'static, Result<(), ServeError>> {
    Box::pin(server::serve(config, shutdown))
}

/// Starts the only allocator of a cluster and returns when it listens. While the disk is full, it
/// waits.
///
/// # Errors
/// The configuration is wrong, the state directory is in use or damaged, the address is in use.
#[inline(never)]
pub fn start(config: &Config) -> Boxed<'_, Result<Running, ServeError>> {
    Box::pin(server::start(config))
}
