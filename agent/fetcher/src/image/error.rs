//! Why an image cannot be pulled. The caller adds its name.

use headroom_agent_core::{failure::FailureCause, full_disk};
use std::{io, path::PathBuf, time::Duration};
use thiserror::Error;

#[derive(Debug, Error)]
pub enum ImageError {
    #[error(transparent)]
    Reference(#[from] headroom_proto::images::InvalidReference),
    #[error("{origin} does not answer: {problem}; check that the nodes reach it")]
    Unreachable { origin: String, problem: String },
    #[error(
        "TLS with {origin} fails: {problem}; the nodes must trust its certificate, and a registry without TLS needs \
         http:// before the image's name"
    )]
    Tls { origin: String, problem: String },
    #[error(
        "the certificate of {origin} is marked as an authority's; make it with `-addext basicConstraints=CA:false`"
    )]
    AuthorityAsServer { origin: String },
    #[error(
        "the node keeps lent work from {origin}; its operator can add to allowed_host_ports or allowed_networks"
    )]
    Filtered { origin: String },
    #[error("its download has stalled or broken off ({0}); try again")]
    Interrupted(String),
    #[error(
        "the registry answers {status}{reason}: it has no such image, or the image is private; check the name, or \
         `docker login`"
    )]
    NeedsLogin { status: u16, reason: String },
    #[error(
        "the registry answers {status}{reason}: it refuses your login for this image; check the name, and \
         `docker login` again"
    )]
    LoginRefused { status: u16, reason: String },
    #[error("the registry answers 404: it has no such image or tag; check the name")]
    NotFound,
    /// `limit`: so many pulls in so many seconds.
    #[error(
        "the registry answers 429: it limits the number of pulls{}; try again {}, `docker login`, or have the nodes \
         set registry_mirror",
        .limit.map(|(pulls, seconds)| format!(" to {pulls} in {} minutes", seconds / 60)).unwrap_or_default(),
        .retry_after.map_or("later".to_owned(), |pause| format!("in {} minutes", pause.as_secs().div_ceil(60)))
    )]
    RateLimited { limit: Option<(u64, u64)>, retry_after: Option<Duration> },
    #[error("the registry answers {status}{reason}; ask its operator")]
    Status { status: u16, reason: String },
    #[error("the cluster's store has failed: {0}")]
    Store(String),
    #[error("the registry wants your login at {0:?}, which has no TLS; ask its operator")]
    InsecureRealm(String),
    #[error("it is for {found}, and this node is {own}; build it with --platform {own}")]
    Platform { found: String, own: String },
    #[error(
        "a part has the digest sha256:{found} instead of sha256:{expected}; push or save the image again"
    )]
    Digest { expected: String, found: String },
    #[error("its description is not that of an OCI or Docker image: {0}")]
    Json(#[from] serde_json::Error),
    #[error("{0}")]
    Unsupported(&'static str),
    #[error("the archive has no {0:?}; make it with `docker save`, or in OCI layout")]
    NotInArchive(PathBuf),
    #[error("a layer has {path:?}, which {problem}; build the image again without it")]
    Entry { path: PathBuf, problem: &'static str },
    #[error("it unpacks to more than {} MiB, the node's image_cache_mib; use a smaller image", .0 >> 20)]
    TooLarge(u64),
    #[error("cannot unpack it: {0}")]
    Io(#[from] io::Error),
}

impl From<nix::Error> for ImageError {
    fn from(errno: nix::Error) -> Self {
        Self::Io(errno.into())
    }
}

impl ImageError {
    /// Whether another node may get further.
    pub const fn is_of_this_node(&self) -> bool {
        matches!(self, Self::Unreachable { .. } | Self::Tls { .. } | Self::Filtered { .. })
    }

    /// `Some`: a later try may succeed.
    pub fn cause(&self) -> Option<FailureCause> {
        match self {
            Self::Unreachable { .. }
            | Self::Interrupted(_)
            | Self::RateLimited { .. }
            | Self::Store(_)
            | Self::Status { status: 500.., .. } => Some(FailureCause::InputUnavailable),
            Self::Io(error) => full_disk::cause(error),
            _ => None,
        }
    }
}
