//! Starts the allocator: as the only one of its cluster, or as one of several.

use crate::daemon::{
    ensemble,
    leader::{Running, lead},
    serve_error::ServeError,
};
use headroom_allocator_service::{
    access::listeners::Socket,
    config::Config,
    migrate::MigrationSettings,
    state::{
        lease::Lease,
        peers::Peers,
        registry::{Begun, Embedded, OwnKey, RegistryError},
    },
};
use std::{pin::pin, sync::Arc, time::Duration};
use tracing::warn;

/// Interval of the attempts to open the registry while the disk is full.
const FULL_RETRY: Duration = Duration::from_secs(1);

/// See [`crate::serve`].
pub(crate) async fn serve(
    config: Config,
    shutdown: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    if let Some(url) = &config.registry {
        config.check()?;
        return ensemble::serve(&config, url, shutdown).await;
    }
    let mut shutdown = pin!(shutdown);
    let running = tokio::select! {
        running = start(&config) => running?,
        () = &mut shutdown => return Ok(()),
    };
    running.until(shutdown).await
}

/// See [`crate::start`].
pub(crate) async fn start(config: &Config) -> Result<Running, ServeError> {
    config.check()?;
    config.check_embedded()?;
    // Opening the registry begins an epoch. The port is taken first, so that a second allocator,
    // started by mistake, fails without beginning one.
    let socket = Arc::new(Socket::bind(config)?);
    let begun = open_registry(config, &socket.key()).await?;
    lead(config, &socket, begun, Lease::endless(), &Peers::default()).await
}

/// Opens the embedded registry and begins a new epoch. While the disk is full, it tries again.
async fn open_registry(config: &Config, key: &OwnKey) -> Result<Begun, RegistryError> {
    let settings = MigrationSettings::of(config);
    let mut has_told = false;
    loop {
        match Embedded::open(&config.state_dir).and_then(|store| Begun::new(store, key, &settings))
        {
            Err(full @ RegistryError::Full { .. }) => {
                if !std::mem::replace(&mut has_told, true) {
                    warn!("cannot start yet: {full}");
                }
                tokio::time::sleep(FULL_RETRY).await;
            }
            opened => return opened,
        }
    }
}
