//! Creates invitations, and says where their guests find the allocators.

use super::{AccessService, fingerprint_in, name_conflicts::Kind};
use headroom_allocator_core::access::{AccessChange, Credential, Guest, Holder, Terms};
use headroom_allocator_service::{
    access::{now_s, rights::Rights},
    convert::access::credential_id,
};
use headroom_proto::v1;
use headroom_server::log::AUDIT;
use std::net::SocketAddr;
use tonic::Status;
use tracing::info;

/// How long an invitation is valid by default, and at most.
const DEFAULT_VALID_S: u64 = 15 * 60;
const MAX_VALID_S: u64 = 30 * 86_400;
/// Maximum number of machines that one invitation admits.
const MAX_INVITED: u32 = 10_000;

impl AccessService {
    pub(super) async fn create_invitation(
        &self,
        rights: &Rights,
        request: v1::InviteRequest,
    ) -> Result<v1::InviteResponse, Status> {
        let fingerprint = fingerprint_in(&request.fingerprint)?;
        let guest = self.guest_in(&request)?;
        let (terms, valid_s) = terms_in(&request, &guest)?;
        let listen = Some(&request.listen).filter(|listen| !listen.is_empty()).map(|listen| {
            let wrong = format!("{listen:?} is not an address; write IP:PORT");
            listen.parse().map_err(|_| Status::invalid_argument(wrong))
        });
        let listen = listen.transpose()?;
        if matches!(guest, Guest::Person(_)) && !request.inherit {
            self.check_no_inheritance(&request.name).await?;
        }
        self.close_before_opening().await?;
        let allocators = self.open_for_guests(listen)?;
        if let Guest::Person(name) = &guest {
            self.grant(name, request.grant, Kind::Person).await?;
        }
        let credential = self.credential(rights, Holder::Guest { guest, terms });
        let (id, until_unix_s) = (credential_id(&fingerprint), credential.since_s + valid_s);
        let credential = Credential { until_s: Some(until_unix_s), ..credential };
        self.change(AccessChange::Admit(vec![(fingerprint, credential)])).await?;
        info!(target: AUDIT, id, count = terms.count, valid_s, "an operator has made an invitation");
        let cluster = self.socket.tls.authority().cluster().fingerprint().to_string();
        Ok(v1::InviteResponse { cluster, allocators, until_unix_s, id })
    }

    fn guest_in(&self, request: &v1::InviteRequest) -> Result<Guest, Status> {
        match request.guest() {
            v1::Guest::Node => Ok(Guest::Node),
            v1::Guest::Allocator if self.registry.is_none() => Err(Status::failed_precondition(
                "this allocator keeps its registry alone; several need a ZooKeeper ensemble (docs/guides/high-availability.md)",
            )),
            v1::Guest::Allocator => Ok(Guest::Allocator),
            v1::Guest::Person => Ok(Guest::Person(request.name.clone())),
            v1::Guest::Unspecified => Err(Status::invalid_argument("guest: say who is invited")),
        }
    }

    /// The addresses of all allocators, if there are several, or the advertised one.
    pub(super) fn published(&self) -> Option<String> {
        let peers =
            self.peers.leader().into_iter().chain(self.peers.standbys().unwrap_or_default());
        let peers: Vec<_> = peers.map(|address| address.to_string()).collect();
        if self.registry.is_some() && !peers.is_empty() {
            return Some(peers.join(","));
        }
        let is_wildcard = |address: SocketAddr| address.ip().is_unspecified();
        self.advertise.as_ref().filter(|it| !is_wildcard(it.address)).map(|it| it.text.clone())
    }

    /// Opens the members' port if it is needed, and returns the addresses for an invitation.
    fn open_for_guests(&self, listen: Option<SocketAddr>) -> Result<String, Status> {
        let published = self.published();
        if let Some(all) = published.as_ref().filter(|_| self.registry.is_some()) {
            return match listen.filter(|listen| all.split(',').all(|it| it != listen.to_string())) {
                Some(listen) => Err(Status::failed_precondition(format!(
                    "the allocators are at {all}, not at {listen}; change `listen` or `advertise` in their settings"
                ))),
                None => Ok(all.clone()),
            };
        }
        let open = |address| self.socket.open_for_members(address, |old| self.has_members_at(old));
        // Behind NAT the advertised address is another machine's, and can't be bound.
        let advertised = self.advertise.as_ref().map(|advertise| advertise.address);
        let advertised = advertised.filter(|address| !address.ip().is_loopback());
        if listen.is_none() && advertised.is_some() && !self.socket.reaches_others() {
            let _ = open(advertised);
        }
        let address = open(listen).map(|()| match (published, listen) {
            (Some(published), _) => Ok(published),
            (None, Some(listen)) if listen.port() != 0 && !listen.ip().is_unspecified() => {
                Ok(listen.to_string())
            }
            (None, _) => self.socket.address_for_members().map(|address| address.to_string()),
        });
        address
            .and_then(|address| address)
            .map_err(|error| Status::failed_precondition(error.to_string()))
    }

    /// Whether a node or a person knows the allocator by this address. One whose address is unknown may.
    fn has_members_at(&self, address: SocketAddr) -> bool {
        self.driver.access().credentials.values().any(|credential| {
            matches!(credential.holder, Holder::Node { .. } | Holder::Person { .. })
                && credential.is_valid(now_s())
                && credential.listen.parse().map_or(true, |known: SocketAddr| {
                    known.port() == address.port()
                        && (known.ip() == address.ip() || address.ip().is_unspecified())
                })
        })
    }
}

/// The terms, and the seconds for which the invitation is valid.
fn terms_in(request: &v1::InviteRequest, guest: &Guest) -> Result<(Terms, u64), Status> {
    let v1::InviteRequest { count, valid_for_s, lend_only, .. } = *request;
    let problem = if count > MAX_INVITED {
        format!(
            "count: {count} is more than the {MAX_INVITED} machines that one invitation can admit"
        )
    } else if valid_for_s > MAX_VALID_S {
        format!("an invitation is valid for at most 30 days, not {valid_for_s} s")
    } else if *guest != Guest::Node && (count > 1 || lend_only) {
        "only an invitation for nodes can have a count, or be lend-only".to_owned()
    } else {
        let valid_s = if valid_for_s == 0 { DEFAULT_VALID_S } else { valid_for_s };
        return Ok((Terms { count: count.max(1), used: 0, lend_only }, valid_s));
    };
    Err(Status::invalid_argument(problem))
}
