//! Why the allocator ends.

use headroom_allocator_core::machine::Refusal;
use headroom_allocator_service::{
    access::listeners::ListenError, config::ConfigError, driver::CallError,
    state::registry::RegistryError,
};
use headroom_client::discovery::{EnsembleUrl, NoSession};
use std::io;
use thiserror::Error;

/// The reason why the allocator cannot start or has failed.
#[derive(Debug, Error)]
pub enum ServeError {
    /// The configuration has an invalid value.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// It cannot listen.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// A new cluster could not be closed.
    #[error("cannot close the new cluster: {0}")]
    NotClosed(CallError),
    /// The registry cannot be opened or read.
    #[error(transparent)]
    Registry(#[from] RegistryError),
    /// The core refused a role or a right of the configuration.
    #[error("{name}: {source}")]
    Setting {
        /// The setting's name.
        name: String,
        /// The core's reason.
        source: Refusal,
    },
    /// The core's thread could not be started.
    #[error("cannot start the core's thread: {0}")]
    Thread(io::Error),
    /// The ensemble refuses this allocator.
    #[error("{url}: {source}; check the credentials, `auth`, and the rights on that path")]
    Ensemble {
        /// The ensemble.
        url: EnsembleUrl,
        /// Its error.
        source: zookeeper_client::Error,
    },
    /// The ensemble lacks requests that the allocator needs.
    #[error("{url}: {source}")]
    UnusableEnsemble {
        /// The ensemble.
        url: EnsembleUrl,
        /// What it lacks.
        source: NoSession,
    },
    /// The core's thread ended unexpectedly. The log has the reason.
    #[error("the core has stopped; start the allocator again, it recovers from the registry")]
    CoreEnded,
}
