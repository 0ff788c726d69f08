//! What can go wrong between us and Docker.

use std::error::Error as _;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bollard::errors::Error;

/// A failed request to Docker.
#[derive(Debug, thiserror::Error)]
pub enum DockerError {
    /// Nobody answers.
    #[error(
        "Docker does not answer at {}: {reason}; is it running? The agent's setting \
         `docker_socket` says where it listens",
        socket.display()
    )]
    Away {
        /// Where it should listen.
        socket: PathBuf,
        /// What the system said.
        reason: String,
    },
    /// It answered, and would not.
    #[error("Docker cannot {what}: {words}")]
    Refused {
        /// What was asked for.
        what: String,
        /// Docker's message.
        words: String,
    },
    /// This user may not open its socket.
    #[error("permission denied on Docker's socket {}; run the agent as root", socket.display())]
    Denied {
        /// Where it listens.
        socket: PathBuf,
    },
    /// It would put containers where we can't limit them.
    #[error(
        "Docker uses the cgroup driver {driver:?}, with which containers have no limits; set \
         \"native.cgroupdriver\" to \"systemd\" or \"cgroupfs\" in its daemon.json and restart it"
    )]
    CgroupDriver {
        /// The driver.
        driver: String,
    },
    /// Its driver needs a slice, and the agent's cgroups are plain directories.
    #[error(
        "Docker uses the cgroup driver \"systemd\", which needs cgroup v2 and an agent that runs as root with \
         the default `cgroup_parent` or one such as \"tasks.slice\"; change that, or write \
         {{\"exec-opts\": [\"native.cgroupdriver=cgroupfs\"]}} into Docker's daemon.json and restart it"
    )]
    NoSlices,
    /// It cannot enter the agent's cgroups.
    #[error(
        "the Docker or Podman on the socket is rootless, so its containers cannot run in their task's cgroup; \
         set the agent's `docker_socket` to a daemon that runs as root"
    )]
    Rootless,
    /// systemd was not reached, or refused.
    #[error(
        "systemd did not start the task's slice {slice} within {} s, and Docker needs it; check \
         `systemctl status dbus` and the agent's log",
        waited.as_secs()
    )]
    SliceTimeout {
        /// The unit.
        slice: String,
        /// For how long it was awaited.
        waited: Duration,
    },
}

impl DockerError {
    /// Sorts a failure: an answer of Docker's, or none.
    pub(super) fn of(socket: &Path, what: &str, error: &Error) -> DockerError {
        match error {
            Error::DockerResponseServerError { message: words, .. }
            | Error::DockerStreamError { error: words } => {
                DockerError::Refused { what: what.to_owned(), words: words.trim().to_owned() }
            }
            Error::JsonDataError { message, .. } => {
                let words = format!("its answer is not understood: {message}");
                DockerError::Refused { what: what.to_owned(), words }
            }
            Error::RequestTimeoutError => away(socket, "it took too long"),
            Error::SocketNotFoundError(_) => away(socket, "there is no such socket"),
            other => match system(other) {
                Some(source) if source.kind() == io::ErrorKind::PermissionDenied => {
                    DockerError::Denied { socket: socket.to_owned() }
                }
                Some(source) => away(socket, &source.to_string()),
                None => away(socket, &other.to_string()),
            },
        }
    }
}

pub(super) fn away(socket: &Path, reason: &str) -> DockerError {
    DockerError::Away { socket: socket.to_owned(), reason: reason.to_owned() }
}

/// What the system said, however deep it is wrapped.
fn system(error: &Error) -> Option<&io::Error> {
    let mut source = error.source();
    while let Some(inner) = source {
        if let Some(io) = inner.downcast_ref::<io::Error>() {
            return Some(io);
        }
        source = inner.source();
    }
    None
}

/// Whether Docker says that there is no such thing.
pub(super) fn is_missing(error: &Error) -> bool {
    matches!(error, Error::DockerResponseServerError { status_code: 404, .. })
}

pub(super) fn refused(what: &str, words: &str) -> DockerError {
    DockerError::Refused { what: what.to_owned(), words: words.to_owned() }
}
