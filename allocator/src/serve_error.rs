//! Why the allocator ends.

use crate::{
    config::ConfigError, driver::CallError, registry::RegistryError,
    rights::rule_files::FileProblem,
};
use headroom_allocator_core::machine::Refusal;
use headroom_client::discovery::{EnsembleUrl, NoSession};
use std::{io, net::SocketAddr};
use thiserror::Error;

/// The reason why the allocator cannot start or has failed.
#[derive(Debug, Error)]
pub enum ServeError {
    /// The configuration has an invalid value.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A file of Mesos with principals or rules can't be used.
    #[error(transparent)]
    Rules(#[from] FileProblem),
    /// The cluster's key can't be used.
    #[error(transparent)]
    Key(#[from] headroom_tls::KeyError),
    /// A new cluster could not be closed.
    #[error("cannot close the new cluster: {0}")]
    NotClosed(CallError),
    /// The operator's own certificate can't be used.
    #[error(transparent)]
    Certificate(#[from] headroom_tls::CertificateError),
    /// Encrypted connections can't be accepted.
    #[error("cannot encrypt connections: {0}")]
    Tls(#[from] rustls::Error),
    /// The registry cannot be opened or read.
    #[error(transparent)]
    Registry(#[from] RegistryError),
    /// Another process listens on the address.
    #[error("{0} is in use; stop what listens there (`ss -ltnp`), or set another `listen` address")]
    AddressInUse(SocketAddr),
    /// Listening failed for another reason.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The configured address.
        address: SocketAddr,
        /// The operating system's error.
        source: io::Error,
    },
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
    /// The gRPC reflection service refused the descriptors of the API.
    #[error("gRPC reflection: {0}")]
    Reflection(#[from] tonic_reflection::server::Error),
    /// The server failed while it was running.
    #[error("serving {address}: {source}")]
    Transport {
        /// The server's address.
        address: SocketAddr,
        /// The server's error.
        source: tonic::transport::Error,
    },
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
    OldEnsemble {
        /// The ensemble.
        url: EnsembleUrl,
        /// What it lacks.
        source: NoSession,
    },
    /// The core's thread ended unexpectedly. The log has the reason.
    #[error("the core has stopped; start the allocator again, it recovers from the registry")]
    CoreEnded,
}
