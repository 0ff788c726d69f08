//! Becomes another allocator of a cluster: gets its key by an invitation, over a connection on which the
//! cluster has proved it. From then on the state directory has all that later starts need. What may fail:
//!
//! | what fails | what happens |
//! |---|---|
//! | the leader, before the invitation is used | the line works at the next leader |
//! | the answer, or this program before it has stored it | a new line is needed; the first one is used up |
//! | a second machine, which pastes the same line | it is refused, and changes nothing |

use headroom_allocator_service::{
    config::{Config, REGISTRY_URL},
    state::registry::{CLUSTER_KEY, MEMBERS_PORT},
};
use headroom_client::discovery::{Allocators, EnsembleUrl, root_cause};
use headroom_proto::v1::{JoinRequest, JoinResponse, access_client::AccessClient};
use headroom_server::{ownership::keep_owner, route::own_ip_towards};
use headroom_tls::{BadInvitation, Guest, Invitation, Key, KeyError, Trust, replace_private};
use std::{
    fs,
    io::{self, Read as _},
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};
use thiserror::Error;
use tokio::net::lookup_host;
use tonic::transport::Endpoint;
use tracing::info;

/// More than an invitation has.
const MAX_INPUT: u64 = 64 << 10;
const TIMEOUT: Duration = Duration::from_secs(10);
/// Files of a cluster that this machine's allocator has led alone, or served with others.
const FORMER_REGISTRY: &str = "registry.redb";
const FORMER_CLUSTER: &str = "cluster";

/// This machine did not become an allocator of the cluster.
#[derive(Debug, Error)]
pub enum JoinError {
    #[error("cannot read the invitation: {0}")]
    Input(io::Error),
    #[error(transparent)]
    Invitation(#[from] BadInvitation),
    #[error("this invitation is for {0}; `headroom invite --allocator` makes one for an allocator")]
    OtherGuest(Guest),
    #[error("{0}")]
    Address(String),
    #[error("cannot encrypt the connection: {0}")]
    Tls(#[from] rustls::Error),
    #[error("no allocator answers at {address} ({cause})")]
    Unreachable { address: String, cause: String },
    #[error("the allocator refused it: {0}")]
    Refused(String),
    #[error(
        "{} has the key and the registry of another cluster; name a new directory: --state-dir DIR", .0.display()
    )]
    Occupied(PathBuf),
    #[error(
        "the cluster's registry is at {0}, which only the first allocator's machine reaches; start that one with \
         an address of the ensemble that all allocators reach, and make a new invitation"
    )]
    RegistryNotShared(EnsembleUrl),
    #[error(
        "the cluster names its registry without secrets and files, which is not enough here ({0}); make a new \
         invitation, and name the registry as the other allocators do: --registry file:///PATH"
    )]
    Registry(String),
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error("cannot write {}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
}

/// Reads an invitation from standard input, and stores the cluster's key and registry.
///
/// # Errors
/// The invitation does not count, or the answer can't be stored.
pub async fn join(config: &Config) -> Result<(), JoinError> {
    let mut text = String::new();
    io::stdin().take(MAX_INPUT).read_to_string(&mut text).map_err(JoinError::Input)?;
    let invitation: Invitation = text.parse()?;
    if invitation.guest != Guest::Allocator {
        return Err(JoinError::OtherGuest(invitation.guest));
    }
    let state_dir = &config.state_dir;
    let former = Key::load(&state_dir.join(CLUSTER_KEY))?;
    let is_other = former.is_some_and(|key| key.fingerprint() != invitation.cluster);
    if is_other && state_dir.join(FORMER_REGISTRY).exists() {
        return Err(JoinError::Occupied(state_dir.clone()));
    }
    let places: Allocators = invitation.allocators.parse().map_err(JoinError::Address)?;
    let leader = lookup_host(places.place()).await.ok().and_then(|mut found| found.next());
    let joined = ask(&invitation, places).await?;
    let is_far = leader.is_some_and(|leader| !leader.ip().to_canonical().is_loopback());
    if config.registry.is_none() {
        let registry: EnsembleUrl = joined.registry.parse().map_err(JoinError::Registry)?;
        if is_far && registry.is_local() {
            return Err(JoinError::RegistryNotShared(registry));
        }
    }
    let port = members_port(config.listen, leader.filter(|_| is_far));
    let failed = |source| JoinError::File { path: state_dir.clone(), source };
    fs::create_dir_all(state_dir).map_err(failed)?;
    keep_owner(state_dir, || store(state_dir, &joined, is_other, port)).map_err(failed)??;
    info!("this machine has an allocator of the cluster; later starts need no invitation");
    Ok(())
}

/// Where later starts listen for other machines if they are given no such address. `leader`: on another machine.
fn members_port(listen: SocketAddr, leader: Option<SocketAddr>) -> Option<SocketAddr> {
    if !listen.ip().is_loopback() {
        return Some(listen);
    }
    Some(SocketAddr::new(own_ip_towards(leader?).ok()?, listen.port()))
}

async fn ask(invitation: &Invitation, places: Allocators) -> Result<JoinResponse, JoinError> {
    let places = places.trusting(Some(Trust::new(invitation.cluster, Key::new()?)?));
    let settings = |endpoint: Endpoint| endpoint.connect_timeout(TIMEOUT).timeout(TIMEOUT);
    let channel = places.connect(settings).await.map_err(|error| JoinError::Unreachable {
        address: places.to_string(),
        cause: root_cause(&error),
    })?;
    let secret = invitation.secret.reveal();
    let mut client = AccessClient::new(channel);
    let joined = client.join(JoinRequest { secret, ..JoinRequest::default() }).await;
    let joined = joined.map_err(|status| JoinError::Refused(status.message().to_owned()))?;
    Ok(joined.into_inner())
}

/// The key comes last: an allocator that has it needs the rest.
fn store(
    state_dir: &Path,
    joined: &JoinResponse,
    is_other: bool,
    members_port: Option<SocketAddr>,
) -> Result<(), JoinError> {
    if let Some(address) = members_port {
        write(&state_dir.join(MEMBERS_PORT), &address.to_string())?;
    }
    write(&state_dir.join(REGISTRY_URL), &joined.registry)?;
    if is_other {
        // It says that this allocator has served another cluster, which is over now.
        let _ = fs::remove_file(state_dir.join(FORMER_CLUSTER));
    }
    Ok(Key::from_pem(&joined.cluster_key)?.save(&state_dir.join(CLUSTER_KEY))?)
}

/// Only for the allocator's user: a registry's URL can have a password.
fn write(path: &Path, text: &str) -> Result<(), JoinError> {
    let written = replace_private(path, text.as_bytes());
    written.map_err(|source| JoinError::File { path: path.to_owned(), source })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_that_join_was_given_is_kept_for_later_starts() {
        let [given, local] = ["10.0.0.2:6000", "127.0.0.1:5050"].map(|text| text.parse().unwrap());
        assert_eq!([given, local].map(|listen| members_port(listen, None)), [Some(given), None]);
    }
}
