//! Who calls: by the key or secret that somebody proves, or else by what the kernel says of their
//! connection.

use super::credentials::{Presented, presented};
use crate::access::rule_files::{Proof, Rules};
use axum::http::HeaderMap;
use headroom_allocator_core::access::{Access, Holder};
use headroom_authorization::{
    Denied, Named, Principal, User,
    acls::Acls,
    grant::{ALL, Grant},
};
use headroom_server::{connections::Peer, users};
use std::sync::Arc;
use tokio::task::spawn_blocking;

/// A caller.
pub(super) struct Recognised {
    pub(super) principal: Principal,
    /// For the records of what was done.
    pub(super) who: String,
    /// Whether `who` is a name that the caller has proved by a key or secret.
    pub(super) has_proved: bool,
    /// Whether a closed cluster would let it in, too.
    pub(super) is_lasting: bool,
    /// The caller, if it is a user of this machine whose rights can change: not root.
    pub(super) local_user: Option<String>,
}

pub(super) async fn recognise(
    peer: &Peer,
    headers: &HeaderMap,
    access: &Access,
    rules: &Rules,
    now_s: u64,
) -> Result<Recognised, Denied> {
    let caller = peer.caller();
    if caller.key().is_some_and(|key| *key == access.cluster) {
        return Ok(node(&access.cluster, "a standby"));
    }
    // Where everybody is an operator, nobody has less because of a key.
    let is_open = !caller.is_local() && !access.is_closed() && rules.acls.is_none();
    match prove(peer, headers, access, rules, now_s)? {
        Some((_, recognised)) if is_open => {
            return Ok(Recognised { principal: Principal::Operator, ..recognised });
        }
        Some((fingerprint, recognised)) => {
            peer.rests_on(&fingerprint);
            return Ok(recognised);
        }
        None => {}
    }
    let principal = caller.principal(access.is_closed() || rules.acls.is_some()).await;
    let principal = complete(principal, access, rules);
    let who = match &principal {
        Principal::User(user) => user.name.clone(),
        Principal::Operator if caller.is_on_this_machine() => "root".to_owned(),
        _ => peer.client().ip().to_canonical().to_string(),
    };
    let local_user = principal.own_user().map(|user| user.name.clone());
    let principal = match principal {
        Principal::User(user) if user.operates() => Principal::Operator,
        principal => principal,
    };
    let is_lasting = caller.is_on_this_machine();
    Ok(Recognised { principal, who, has_proved: false, is_lasting, local_user })
}

/// What the caller's key or secret proves, with its fingerprint.
fn prove(
    peer: &Peer,
    headers: &HeaderMap,
    access: &Access,
    rules: &Rules,
    now_s: u64,
) -> Result<Option<(String, Recognised)>, Denied> {
    let by_key = peer.caller().key().and_then(|key| by_fingerprint(access, key, None, now_s));
    if by_key.is_some() {
        return Ok(by_key);
    }
    let Some(presented) = presented(headers) else { return Ok(None) };
    match by_secret(peer, access, &presented, now_s)? {
        None => by_file(peer, access, rules, &presented),
        proven => Ok(proven),
    }
}

/// Adds what operators and Mesos' rules say of a caller without a proof.
pub(super) fn complete(principal: Principal, access: &Access, rules: &Rules) -> Principal {
    match principal {
        Principal::User(mut user) => {
            let named = [format!("user:{}", user.name), format!("user:{}", user.uid)];
            let granted = named.iter().find_map(|name| access.grants.get(name));
            user.grant = granted.cloned().unwrap_or_default();
            user.acls.clone_from(&rules.acls);
            Principal::User(user)
        }
        Principal::Nobody => anonymous(access, rules)
            .map_or(Principal::Nobody, |named| Principal::Named(Arc::new(named))),
        principal => principal,
    }
}

/// By the principals of Mesos' file.
fn by_file(
    peer: &Peer,
    access: &Access,
    rules: &Rules,
    presented: &Presented,
) -> Result<Option<(String, Recognised)>, Denied> {
    let Some(name) = &presented.name else { return Ok(None) };
    let fingerprint = match rules.prove(name, &presented.secret) {
        Proof::Unknown => return Ok(None),
        Proof::Wrong => return Err(Denied::WrongSecret(name.clone())),
        Proof::Right(fingerprint) => fingerprint,
    };
    let caller = peer.caller();
    if access.is_closed() && !caller.is_encrypted() && !caller.is_on_this_machine() {
        return Err(Denied::OverheardInFile(name.clone()));
    }
    let Named { grant, acls, .. } = of_file(name, access, rules);
    Ok(Some((fingerprint, known(name, grant, acls))))
}

fn of_file(name: &str, access: &Access, rules: &Rules) -> Named {
    let acls = rules.acls.clone();
    let grant = access.grants.get(name).cloned();
    let grant =
        grant.unwrap_or_else(|| if acls.is_some() { Grant::default() } else { framework() });
    Named { name: name.to_owned(), grant, acls, scope: None }
}

/// The present rights of a name that somebody proved earlier. `None`: it has none, or was revoked.
pub(super) fn by_name(name: &str, access: &Access, rules: &Rules) -> Option<Named> {
    if name.is_empty() {
        return anonymous(access, rules);
    }
    if rules.know(name) {
        return Some(of_file(name, access, rules));
    }
    let grant = access.grants.get(name)?.clone();
    Some(Named { name: name.to_owned(), grant, acls: None, scope: None })
}

/// A user who was deleted gets the number that no account can have.
pub(super) async fn local_user(name: &str) -> User {
    let (name, wanted) = (name.to_owned(), name.to_owned());
    // The database of users may be slow.
    let uid = spawn_blocking(move || users::uid_of(&wanted)).await.ok().flatten();
    User { uid: uid.unwrap_or(u32::MAX), name, ..User::default() }
}

/// On an open cluster, Mesos' rules have a say about callers without a principal.
fn anonymous(access: &Access, rules: &Rules) -> Option<Named> {
    let acls = rules.acls.clone();
    (!access.is_closed() && acls.is_some()).then(|| Named { acls, ..Named::default() })
}

/// What Mesos lets frameworks do if it has no rules.
fn framework() -> Grant {
    let all = || vec![ALL.to_owned()];
    Grant { operator: false, viewer: true, docker: true, roles: all(), users: all() }
}

fn known(name: &str, grant: Grant, acls: Option<Arc<Acls>>) -> Recognised {
    let principal = match grant.operator {
        true => Principal::Operator,
        false => {
            Principal::Named(Arc::new(Named { name: name.to_owned(), grant, acls, scope: None }))
        }
    };
    Recognised {
        principal,
        who: name.to_owned(),
        has_proved: true,
        is_lasting: true,
        local_user: None,
    }
}

fn node(fingerprint: &str, who: &str) -> Recognised {
    let (principal, who) = (Principal::Node(fingerprint.to_owned()), who.to_owned());
    Recognised { principal, who, has_proved: false, is_lasting: true, local_user: None }
}

fn by_secret(
    peer: &Peer,
    access: &Access,
    presented: &Presented,
    now_s: u64,
) -> Result<Option<(String, Recognised)>, Denied> {
    let fingerprint = presented.fingerprint();
    let found = by_fingerprint(access, &fingerprint, presented.name.as_deref(), now_s);
    let caller = peer.caller();
    match found {
        Some((_, known)) if !caller.is_encrypted() && !caller.is_on_this_machine() => {
            Err(Denied::Overheard(known.who))
        }
        found => Ok(found),
    }
}

fn by_fingerprint(
    access: &Access,
    fingerprint: &str,
    name: Option<&str>,
    now_s: u64,
) -> Option<(String, Recognised)> {
    let recognised = match &access.find(fingerprint, now_s)?.holder {
        Holder::Node { hostname, .. } => node(fingerprint, hostname),
        Holder::Person { name: own } | Holder::Token { name: own } => {
            if name.is_some_and(|name| name != own) {
                return None;
            }
            known(own, access.grants.get(own).cloned().unwrap_or_default(), None)
        }
        Holder::Guest { .. } => return None,
    };
    Some((fingerprint.to_owned(), recognised))
}
