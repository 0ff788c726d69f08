//! Runs a puller, with a relay if it needs the store, and reads its reports.

use super::Pulls;
use crate::link::{
    helper::Helper,
    puller::{Failure, Order, Report, Work},
    store_relay,
};
use headroom_agent_cgroups::Class;
use headroom_agent_core::{
    failure::{FailureCause, StartFailure},
    full_disk,
};
use headroom_agent_docker::credentials;
use headroom_agent_fetcher::image::Login;
use headroom_agent_runtime::containers::user::NOBODY;
use headroom_client::Allocators;
use headroom_proto::v1 as wire;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socketpair};
use std::io;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};

const MAX_REPORT_BYTES: u64 = 64 << 10;
const MAX_MESSAGE_CHARS: usize = 600;
/// Enough for the layers of a few architectures.
const MAX_BLOBS: usize = 2_048;

/// One owner's files in the store.
pub(super) struct StoreAccess {
    pub(super) allocators: Allocators,
    pub(super) owner_key: String,
    /// Empty: only to read.
    pub(super) ticket: Vec<u8>,
}

/// As in [`Report`].
pub(super) struct Done {
    pub(super) text: String,
    pub(super) blobs: Vec<String>,
}

pub(super) const fn temporary(message: String) -> StartFailure {
    StartFailure { cause: Some(FailureCause::InputUnavailable), message }
}

pub(super) fn failure_of(error: &io::Error) -> StartFailure {
    StartFailure {
        cause: full_disk::cause(error),
        message: format!("cannot start the pull: {error}"),
    }
}

impl Pulls {
    /// The operator's `docker_config` does not count: anybody could pull with it.
    pub(super) fn order(
        &self,
        reference: &str,
        login: &str,
        work: Work,
    ) -> Result<Order, StartFailure> {
        let login =
            credentials::of_caller(reference, login, None)?.map(|it| match it.identitytoken {
                Some(token) if !token.is_empty() => Login::RefreshToken(token),
                _ => Login::Password {
                    user: it.username.unwrap_or_default(),
                    password: it.password.unwrap_or_default(),
                },
            });
        Ok(Order {
            reference: reference.to_owned(),
            login,
            user: Some(NOBODY.to_owned()),
            fetch: self.fetch.clone(),
            work,
        })
    }

    async fn relay_order(&self, store: &StoreAccess) -> Result<store_relay::Order, Failure> {
        let leader = store.allocators.leader().await.map_err(|error| Failure {
            is_store_problem: true,
            ..temporary(error.to_string()).into()
        })?;
        Ok(store_relay::Order {
            state_dir: self.layout.state().to_owned(),
            leader,
            is_alone: store.allocators.is_one(),
            owner_key: store.owner_key.clone(),
            ticket: store.ticket.clone(),
        })
    }

    pub(super) async fn run(
        &self,
        class: Class,
        order: &Order,
        store: Option<&StoreAccess>,
        progress: impl Fn(wire::PullProgress),
    ) -> Result<Done, Failure> {
        // Another node may have the space or the processes for it.
        let failed = |error| Failure { is_unreachable: true, ..failure_of(&error).into() };
        let (_relay, socket) = match store {
            Some(store) => {
                let flags = SockFlag::SOCK_CLOEXEC;
                let pair = socketpair(AddressFamily::Unix, SockType::SeqPacket, None, flags);
                let (one, other) = pair.map_err(|errno| failed(errno.into()))?;
                let order = self.relay_order(store).await?;
                let relay = self.helpers.start(Helper::Relay, class, &order, Some(one)).await;
                (Some(relay.map_err(failed)?), Some(other))
            }
            None => (None, None),
        };
        let (mut child, _running) =
            self.helpers.start(Helper::Puller, class, order, socket).await.map_err(failed)?;
        let output = child.stdout.take().ok_or_else(|| failed(io::ErrorKind::BrokenPipe.into()))?;
        let mut reports = BufReader::new(output);
        let mut blobs = Vec::new();
        loop {
            let mut line = String::new();
            let _ = (&mut reports).take(MAX_REPORT_BYTES).read_line(&mut line).await;
            match serde_json::from_str(&line) {
                Ok(Report::Progress { done_bytes, total_bytes }) => {
                    progress(wire::PullProgress { done_bytes, total_bytes });
                }
                Ok(Report::Blob(hash)) if blobs.len() < MAX_BLOBS => blobs.push(hash),
                Ok(Report::Blob(_)) => {}
                Ok(Report::Done(text)) => return Ok(Done { text, blobs }),
                Ok(Report::Failed(failure)) => {
                    // Parts of it are the registry's.
                    let StartFailure { cause, message } =
                        StartFailure::decode(&failure.start_failure);
                    let message = message.chars().filter(|it| !it.is_control());
                    let message = message.take(MAX_MESSAGE_CHARS).collect();
                    return Err(Failure {
                        start_failure: StartFailure { cause, message }.encode(),
                        ..failure
                    });
                }
                Err(_) => {
                    let problem = "its process was killed, most likely for lack of memory";
                    return Err(temporary(problem.to_owned()).into());
                }
            }
        }
    }
}
