//! Credentials and rights, as operators see them.

use headroom_allocator_core::access::{Credential, Guest, Holder, Terms};
use headroom_authorization::grant::Grant;
use headroom_proto::v1;
use headroom_tls::Fingerprint;
use std::collections::BTreeSet;

/// One entry for each key, token and invitation.
pub fn members_out<'a>(
    credentials: impl Iterator<Item = (&'a String, &'a Credential)>,
) -> Vec<v1::Member> {
    // A token has a second fingerprint, for our own programs.
    let mut tokens = BTreeSet::new();
    let distinct = credentials.filter(|(_, credential)| match &credential.holder {
        Holder::Token { name } => tokens.insert((name.clone(), credential.since_s)),
        _ => true,
    });
    distinct.map(|(fingerprint, credential)| member_out(fingerprint, credential)).collect()
}

fn member_out(fingerprint: &str, credential: &Credential) -> v1::Member {
    let none = Terms { count: 0, ..Terms::default() };
    let (kind, name, agent, terms) = match &credential.holder {
        Holder::Node { hostname, agent } => ("node", hostname.as_str(), *agent, none),
        Holder::Person { name } => ("person", name.as_str(), None, none),
        Holder::Token { name } => ("token", name.as_str(), None, none),
        Holder::Guest { guest, terms } => ("invitation", guest_name(guest), None, *terms),
    };
    v1::Member {
        fingerprint: fingerprint.to_owned(),
        kind: kind.to_owned(),
        name: name.to_owned(),
        agent_id: agent.map(|agent| agent.to_string()).unwrap_or_default(),
        by: credential.by.clone(),
        since_unix_s: credential.since_s,
        until_unix_s: credential.until_s.unwrap_or_default(),
        id: credential_id(fingerprint),
        uses_left: terms.count.saturating_sub(terms.used),
        lend_only: terms.lend_only,
    }
}

/// The short name of the credential with this fingerprint.
pub fn credential_id(fingerprint: &str) -> String {
    fingerprint.parse().map_or_else(|_| fingerprint.to_owned(), |print: Fingerprint| print.id())
}

/// The name under which an invitation is listed.
pub fn guest_name(guest: &Guest) -> &str {
    match guest {
        Guest::Node => "a node",
        Guest::Allocator => "an allocator",
        Guest::Person(name) => name,
    }
}

pub fn grant_out(grant: &Grant) -> v1::Grant {
    let Grant { operator, viewer, docker, roles, users } = grant.clone();
    v1::Grant { operator, viewer, docker, roles, users }
}
