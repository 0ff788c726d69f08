//! The gRPC service about who is let in from other machines: `headroom.v1.Access`.
//!
//! Who makes a secret keeps it, and sends its fingerprint. So no secret is in an answer, the registry or
//! a log. Only the guest's own request has the invitation's secret, over a connection on which the
//! allocator has proved the cluster's key.

mod disconnect;
mod invitations;
mod join;
mod listing;
mod name_conflicts;
mod revocation;
mod secure;
pub mod sign_in;

pub use disconnect::part_with;

use crate::agents::Directory;
use headroom_allocator_core::{
    access::{AccessChange, Closing, Credential, Holder},
    command::Command,
    machine::Refusal,
};
use headroom_allocator_service::{
    access::{listeners::Socket, now_s, rights::Rights},
    config::{Advertise, Config},
    driver::{CallError, Driver},
    state::peers::Peers,
};
use headroom_authorization::grant::Grant;
use headroom_client::discovery::EnsembleUrl;
use headroom_proto::v1::{self, access_server::Access as Service};
use headroom_server::log::AUDIT;
use headroom_tls::Fingerprint;
use name_conflicts::Kind;
use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};
use tonic::{Request, Response, Status};
use tracing::info;

/// Implements `headroom.v1.Access`.
#[derive(Clone, Debug)]
pub struct AccessService {
    driver: Driver,
    directory: Directory,
    socket: Arc<Socket>,
    peers: Peers,
    registry: Option<EnsembleUrl>,
    advertise: Option<Advertise>,
}

impl AccessService {
    pub fn new(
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
            advertise: config.advertise.clone(),
        }
    }

    async fn change(&self, change: AccessChange) -> Result<(), Status> {
        match self.driver.call(Command::Access(change)).await {
            Err(CallError::Refused(Refusal::InvitationOver { until_s, now_s })) => {
                let text = |seconds| {
                    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(seconds))
                };
                Err(Status::failed_precondition(format!(
                    "the invitation expired at {}, and it is {} here; `headroom invite` makes a new one",
                    text(until_s),
                    text(now_s)
                )))
            }
            answered => Ok(answered.map(drop)?),
        }
    }

    /// A credential that an operator creates now.
    fn credential(&self, rights: &Rights, holder: Holder) -> Credential {
        let (by, listen) = (rights.who.to_string(), self.socket.bound_for_members().to_string());
        Credential { holder, until_s: None, by, since_s: now_s(), listen }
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

    /// Sets the rights that come with a new token or a person's invitation. Rights go by name, so they must not
    /// change those of somebody else who has the name.
    async fn grant(&self, name: &str, grant: Option<v1::Grant>, kind: Kind) -> Result<(), Status> {
        let access = self.driver.access();
        let Some(grant) = grant.map(grant_in) else { return Ok(()) };
        if access.grants.get(name) == Some(&grant) {
            return Ok(());
        }
        let in_file = self.socket.rules.file_of(name);
        let in_file = in_file.map(|file| format!("a principal in {}", file.display()));
        if let Some(other) = in_file.or_else(|| name_conflicts::find(&access, name, kind, now_s()))
        {
            return Err(Status::already_exists(format!(
                "{name} is {other}, whose rights this would replace; choose another name, or set the rights \
                 of both with `headroom grant {name}` and repeat this without rights"
            )));
        }
        self.set_rights(name, Some(grant)).await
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
        self.create_invitation(&rights, request.into_inner()).await.map(Response::new)
    }

    async fn create_token(
        &self,
        request: Request<v1::CreateTokenRequest>,
    ) -> Result<Response<v1::CreateTokenResponse>, Status> {
        let rights = Rights::of(&request)?;
        let v1::CreateTokenRequest { name, fingerprint, key_fingerprint, grant, inherit } =
            request.into_inner();
        let fingerprints = [&fingerprint, &key_fingerprint];
        let named = fingerprints.into_iter().filter(|text| !text.is_empty());
        let fingerprints = named.map(|text| fingerprint_in(text)).collect::<Result<Vec<_>, _>>()?;
        if !inherit {
            self.check_no_inheritance(&name).await?;
        }
        self.grant(&name, grant, Kind::Token).await?;
        let mut credential = self.credential(&rights, Holder::Token { name: name.clone() });
        // Only name and time say which two fingerprints are one token, so no two tokens may share both.
        let access = self.driver.access();
        let earlier = access.credentials.values().filter(|known| known.holder == credential.holder);
        credential.since_s =
            earlier.map(|known| known.since_s + 1).fold(credential.since_s, u64::max);
        let credentials = fingerprints.into_iter().map(|it| (it, credential.clone())).collect();
        self.change(AccessChange::Admit(credentials)).await?;
        info!(target: AUDIT, name, "an operator has made a token");
        Ok(Response::new(v1::CreateTokenResponse {}))
    }

    async fn revoke(
        &self,
        request: Request<v1::RevokeRequest>,
    ) -> Result<Response<v1::RevokeResponse>, Status> {
        self.revoke_named(&request.into_inner().name).await.map(Response::new)
    }

    async fn set_grant(
        &self,
        request: Request<v1::SetGrantRequest>,
    ) -> Result<Response<v1::SetGrantResponse>, Status> {
        let v1::SetGrantRequest { name, grant } = request.into_inner();
        self.set_rights(&name, grant.map(grant_in)).await?;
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
