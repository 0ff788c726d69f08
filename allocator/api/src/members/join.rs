//! A guest with an invitation becomes a node, another allocator, or a person.

use super::AccessService;
use headroom_allocator_core::{
    access::{AccessChange, Credential, Guest, Holder, Joining},
    agent_status::Standing,
};
use headroom_allocator_service::access::now_s;
use headroom_client::discovery::EnsembleUrl;
use headroom_proto::v1;
use headroom_server::{callers::canonical, connections::Peer, log::AUDIT};
use headroom_tls::Fingerprint;
use headroom_types::ids::AgentId;
use std::net::SocketAddr;
use tonic::{Request, Status};
use tracing::info;

impl AccessService {
    pub(super) async fn let_in(
        &self,
        request: Request<v1::JoinRequest>,
    ) -> Result<v1::JoinResponse, Status> {
        let peer = request.extensions().get::<Peer>();
        let proven = peer.and_then(|peer| Some((peer.caller().key()?.to_owned(), peer.server())));
        let unproven = "only who proves a key can become a member: use `headroom join`";
        let (key, reached) = proven.ok_or_else(|| Status::permission_denied(unproven))?;
        let v1::JoinRequest { secret, hostname, agent_id, instance } = request.into_inner();
        let invitation = Fingerprint::of(secret.as_bytes()).to_string();
        let agent: Option<AgentId> = agent_id.parse().ok();
        let access = self.driver.access();
        let invited = access.find(&invitation, 0);
        // The answer to its first attempt may have been lost.
        let known = access.find(&key, 0).filter(|_| invited.is_none());
        let guest = match (invited.map(|it| &it.holder), known.map(|it| &it.holder)) {
            (Some(Holder::Guest { guest, .. }), _) => Some(guest.clone()),
            (_, Some(Holder::Person { name })) => Some(Guest::Person(name.clone())),
            _ => None,
        };
        if (invited.is_some() || known.is_some()) && self.is_gone(agent).await? {
            // The invitation stays, for the new state directory that this machine needs.
            return Ok(v1::JoinResponse { is_gone: true, ..self.welcome(None, reached) });
        }
        if known.is_none_or(Credential::is_of_gone_agent) {
            let (agent, now_s) = (agent.map(|agent| (agent, instance)), now_s());
            let (key, hostname) = (key.clone(), hostname.clone());
            let joining = Joining { invitation, key, hostname, agent, until_s: None, now_s };
            self.change(AccessChange::Join(Box::new(joining))).await?;
        }
        info!(target: AUDIT, hostname, key, "a guest has joined");
        Ok(self.welcome(guest, reached))
    }

    /// What a new member needs. `reached`: the address to which it has connected.
    fn welcome(&self, guest: Option<Guest>, reached: SocketAddr) -> v1::JoinResponse {
        let allocators = self.published().unwrap_or_else(|| canonical(reached).to_string());
        let mut joined = v1::JoinResponse { allocators, ..v1::JoinResponse::default() };
        match guest {
            Some(Guest::Allocator) => {
                joined.cluster_key = self.socket.tls.authority().cluster().pem();
                joined.registry =
                    self.registry.as_ref().map(EnsembleUrl::reveal).unwrap_or_default();
            }
            Some(Guest::Person(name)) => joined.name = name,
            Some(Guest::Node) | None => {}
        }
        joined
    }

    async fn is_gone(&self, agent: Option<AgentId>) -> Result<bool, Status> {
        let gone = self.driver.query(move |machine, _| {
            agent.is_some_and(|agent| machine.state().absent.get(&agent) == Some(&Standing::Gone))
        });
        Ok(gone.await?)
    }
}
