//! The gRPC service about who is let in from other machines: `headroom.v1.Access`.
//!
//! Who makes a secret keeps it, and sends its fingerprint. So no secret is in an answer, the registry or
//! a log. Only the guest's own request has the invitation's secret, over a connection on which the
//! allocator has proved the cluster's key.

pub(crate) mod browser;
mod joining;
mod listing;
mod parting;
mod securing;
pub(crate) mod strangers;

pub(crate) use parting::part_with;

use crate::{
    agents::Directory,
    config::Config,
    driver::{CallError, Driver},
    peers::Peers,
    rights::Rights,
    socket::{PortError, Socket},
};
use headroom_core::{
    access::{AccessChange, Closing, Credential, Grant, Guest, Holder},
    command::Command,
    machine::Refusal,
};
use headroom_daemon::clock::since_1970;
use headroom_daemon::log::AUDIT;
use headroom_discovery::EnsembleUrl;
use headroom_proto::v1::{self, access_server::Access as Service};
use headroom_trust::Fingerprint;
use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};
use tonic::{Request, Response, Status};
use tracing::info;

/// How long an invitation counts.
const INVITATION: Duration = Duration::from_secs(15 * 60);

/// Implements `headroom.v1.Access`.
#[derive(Clone, Debug)]
pub(crate) struct AccessService {
    driver: Driver,
    directory: Directory,
    socket: Arc<Socket>,
    peers: Peers,
    registry: Option<EnsembleUrl>,
}

/// The time, in seconds since 1970.
pub(crate) fn now_s() -> u64 {
    since_1970().as_secs()
}

impl AccessService {
    pub(crate) fn new(
        config: &Config,
        driver: &Driver,
        directory: &Directory,
        socket: &Arc<Socket>,
        peers: &Peers,
    ) -> Self {
        Self {
            driver: driver.clone(),
            directory: directory.clone(),
            socket: Arc::clone(socket),
            peers: peers.clone(),
            registry: config.registry.clone(),
        }
    }

    async fn change(&self, change: AccessChange) -> Result<(), Status> {
        match self.driver.call(Command::Access(change)).await {
            Err(CallError::Refused(Refusal::InvitationOver { until_s, now_s })) => {
                let text = |seconds| {
                    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(seconds))
                };
                Err(Status::failed_precondition(format!(
                    "the invitation ended at {}, and it is {} here; `headroom invite` makes a new one",
                    text(until_s),
                    text(now_s)
                )))
            }
            answered => Ok(answered.map(drop)?),
        }
    }

    /// Where a member finds the allocators.
    fn allocators(&self, listen: &str) -> Result<String, Status> {
        let peers =
            self.peers.leader().into_iter().chain(self.peers.standbys().unwrap_or_default());
        let peers: Vec<_> = peers.map(|address| address.to_string()).collect();
        if self.registry.is_some() && !peers.is_empty() {
            return Ok(peers.join(","));
        }
        let wanted = match listen {
            "" => None,
            listen => Some(listen.parse().map_err(|_| {
                Status::invalid_argument(format!("{listen:?} is no address; write IP:PORT"))
            })?),
        };
        let address = self.socket.open_for_members(wanted);
        let unreachable = |error: PortError| Status::failed_precondition(error.to_string());
        Ok(address.map_err(unreachable)?.to_string())
    }

    /// An allocator that only its own machine reached has no callers from others that it could lose.
    async fn close_before_opening(&self) -> Result<(), Status> {
        if self.socket.reaches_others() || self.driver.access().is_closed() {
            return Ok(());
        }
        let cluster = self.socket.tls.authority().cluster().fingerprint().to_string();
        self.change(AccessChange::Close(Closing::Closed, cluster)).await?;
        // An agent with a reachable port learns of the change when it reconnects.
        let reaches =
            |place: &str| place.parse().is_ok_and(|at: SocketAddr| !at.ip().is_loopback());
        let agents = self.directory.snapshot().into_iter();
        let open: Vec<_> =
            agents.filter(|(_, known)| reaches(&known.address)).map(|(id, _)| id).collect();
        self.directory.tell_membership(&open, &v1::Membership::default());
        Ok(())
    }

    async fn grant(&self, name: &str, grant: Option<v1::Grant>) -> Result<(), Status> {
        let Some(grant) = grant else { return Ok(()) };
        self.change(AccessChange::Grant(name.to_owned(), Some(grant_in(grant)))).await
    }
}

fn grant_in(grant: v1::Grant) -> Grant {
    let v1::Grant { operator, viewer, docker, roles, users } = grant;
    Grant { operator, viewer, docker, roles, users }
}

/// Of a key or secret that the caller has made.
fn fingerprint_in(text: &str) -> Result<String, Status> {
    let fingerprint: Result<Fingerprint, _> = text.parse();
    let wrong = |error| Status::invalid_argument(format!("fingerprint: {error}"));
    Ok(fingerprint.map_err(wrong)?.to_string())
}

#[tonic::async_trait]
impl Service for AccessService {
    async fn join(
        &self,
        request: Request<v1::JoinRequest>,
    ) -> Result<Response<v1::JoinResponse>, Status> {
        self.let_in(request).await.map(Response::new)
    }

    async fn invite(
        &self,
        request: Request<v1::InviteRequest>,
    ) -> Result<Response<v1::InviteResponse>, Status> {
        let rights = Rights::of(&request)?;
        let request = request.into_inner();
        let fingerprint = fingerprint_in(&request.fingerprint)?;
        let guest = match request.guest() {
            v1::Guest::Node => Guest::Node,
            v1::Guest::Allocator if self.registry.is_none() => {
                return Err(Status::failed_precondition(
                    "this allocator keeps its registry alone; several need a ZooKeeper ensemble (docs/failover.md)",
                ));
            }
            v1::Guest::Allocator => Guest::Allocator,
            v1::Guest::Person => Guest::Person(request.name.clone()),
            v1::Guest::Unspecified => {
                return Err(Status::invalid_argument("guest: say who is invited"));
            }
        };
        self.close_before_opening().await?;
        let allocators = self.allocators(&request.listen)?;
        if let Guest::Person(name) = &guest {
            self.grant(name, request.grant).await?;
        }
        let since_s = now_s();
        let until_s = since_s + INVITATION.as_secs();
        let (holder, by) = (Holder::Guest { guest }, rights.who.to_string());
        let credential = Credential { holder, until_s: Some(until_s), by, since_s };
        self.change(AccessChange::Admit(vec![(fingerprint, credential)])).await?;
        info!(target: AUDIT, "an operator has made an invitation");
        let cluster = self.socket.tls.authority().cluster().fingerprint().to_string();
        Ok(Response::new(v1::InviteResponse { cluster, allocators, until_unix_s: until_s }))
    }

    async fn create_token(
        &self,
        request: Request<v1::CreateTokenRequest>,
    ) -> Result<Response<v1::CreateTokenResponse>, Status> {
        let rights = Rights::of(&request)?;
        let v1::CreateTokenRequest { name, fingerprint, key_fingerprint, grant } =
            request.into_inner();
        let fingerprints = [&fingerprint, &key_fingerprint];
        let named = fingerprints.into_iter().filter(|text| !text.is_empty());
        let fingerprints = named.map(|text| fingerprint_in(text)).collect::<Result<Vec<_>, _>>()?;
        self.grant(&name, grant).await?;
        let (holder, by) = (Holder::Token { name: name.clone() }, rights.who.to_string());
        let credential = Credential { holder, until_s: None, by, since_s: now_s() };
        let credentials = fingerprints.into_iter().map(|it| (it, credential.clone())).collect();
        self.change(AccessChange::Admit(credentials)).await?;
        info!(target: AUDIT, name, "an operator has made a token");
        Ok(Response::new(v1::CreateTokenResponse {}))
    }

    async fn revoke(
        &self,
        request: Request<v1::RevokeRequest>,
    ) -> Result<Response<v1::RevokeResponse>, Status> {
        let name = request.into_inner().name;
        if let Some(file) = self.socket.rules.file_of(&name) {
            return Err(Status::failed_precondition(format!(
                "{name} stands in {}: take it out there, and it counts no more within seconds",
                file.display()
            )));
        }
        let access = self.driver.access();
        let theirs = listing::fingerprints_of(&access, &name);
        if theirs.is_empty() && !access.grants.contains_key(&name) {
            return Err(Status::not_found(format!(
                "nobody named {name:?} has a key, token or right"
            )));
        }
        let credentials = u32::try_from(theirs.len()).unwrap_or(u32::MAX);
        self.change(AccessChange::Expel(theirs)).await?;
        if access.grants.contains_key(&name) {
            self.change(AccessChange::Grant(name.clone(), None)).await?;
        }
        info!(target: AUDIT, name, credentials, "an operator has revoked all that somebody had");
        Ok(Response::new(v1::RevokeResponse { credentials }))
    }

    async fn set_grant(
        &self,
        request: Request<v1::SetGrantRequest>,
    ) -> Result<Response<v1::SetGrantResponse>, Status> {
        let v1::SetGrantRequest { name, grant } = request.into_inner();
        self.change(AccessChange::Grant(name.clone(), grant.map(grant_in))).await?;
        info!(target: AUDIT, name, "an operator has changed somebody's rights");
        Ok(Response::new(v1::SetGrantResponse {}))
    }

    async fn get_access(
        &self,
        _: Request<v1::GetAccessRequest>,
    ) -> Result<Response<v1::AccessState>, Status> {
        let cluster = self.socket.tls.authority().cluster().fingerprint();
        let strangers = self.socket.strangers.list();
        Ok(Response::new(listing::state(&self.driver.access(), cluster, strangers, now_s())))
    }

    async fn secure(
        &self,
        request: Request<v1::SecureRequest>,
    ) -> Result<Response<v1::SecureResponse>, Status> {
        let rights = Rights::of(&request)?;
        let request = request.into_inner();
        let closing = match request.closing() {
            v1::Closing::Open => Closing::Open,
            v1::Closing::Warn => Closing::Warn,
            v1::Closing::Closed => Closing::Closed,
            v1::Closing::Unspecified => {
                return Err(Status::invalid_argument("closing: say whether to open or to close"));
            }
        };
        let answer = self.set_closing(&rights, closing, request.preview).await?;
        if !request.preview {
            info!(target: AUDIT, ?closing, "an operator has changed who is let in");
        }
        Ok(Response::new(answer))
    }

    async fn get_authority(
        &self,
        _: Request<v1::GetAuthorityRequest>,
    ) -> Result<Response<v1::Authority>, Status> {
        let pem = self.socket.tls.authority().pem();
        let pem = pem.map_err(|error| Status::internal(format!("the cluster's key: {error}")))?;
        Ok(Response::new(v1::Authority { pem }))
    }
}
