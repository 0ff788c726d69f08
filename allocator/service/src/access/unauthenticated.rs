//! Callers of other machines that have proved nothing. A closed cluster refuses them, and whoever closes
//! an open one wants to know them before.

use axum::http::{HeaderMap, header};
use headroom_proto::v1;
use headroom_server::connections::Peer;
use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Mutex, PoisonError},
};

/// How many are remembered. For one more, the one that called longest ago is forgotten.
const MAX_STRANGERS: usize = 100;
/// The longest description of a program.
const MAX_WHAT: usize = 80;

/// By address and program.
#[derive(Debug, Default)]
pub struct Unauthenticated(Mutex<BTreeMap<(IpAddr, String), Seen>>);

#[derive(Clone, Copy, Debug)]
struct Seen {
    is_agent: bool,
    connections: u64,
    last_s: u64,
}

impl Unauthenticated {
    /// Notes the first request of a connection.
    pub(crate) fn note(&self, peer: &Peer, headers: &HeaderMap, is_agent: bool, now_s: u64) {
        if !peer.caller().is_new() {
            return;
        }
        let program = headers.get(header::USER_AGENT).and_then(|program| program.to_str().ok());
        let what = match program {
            _ if is_agent => "an agent".to_owned(),
            Some(program) => program.chars().take(MAX_WHAT).collect(),
            None => "an unnamed client".to_owned(),
        };
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (peer.client().ip().to_canonical(), what);
        if !seen.contains_key(&key) && seen.len() >= MAX_STRANGERS {
            let oldest =
                seen.iter().min_by_key(|(_, seen)| seen.last_s).map(|(key, _)| key.clone());
            oldest.map(|oldest| seen.remove(&oldest));
        }
        let entry = seen.entry(key).or_insert(Seen { is_agent, connections: 0, last_s: now_s });
        entry.connections += 1;
        entry.last_s = now_s;
    }

    /// The one that called last comes first.
    pub fn list(&self) -> Vec<v1::Stranger> {
        let seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut strangers: Vec<_> = seen
            .iter()
            .map(|((address, what), seen)| v1::Stranger {
                address: address.to_string(),
                what: what.clone(),
                connections: seen.connections,
                last_unix_s: seen.last_s,
                hint: hint(what, seen.is_agent).to_owned(),
            })
            .collect();
        strangers.sort_by_key(|stranger| std::cmp::Reverse(stranger.last_unix_s));
        strangers
    }
}

/// What lets such a caller in.
fn hint(what: &str, is_agent: bool) -> &'static str {
    if is_agent {
        "headroom invite"
    } else if what.starts_with("headroom") || what.starts_with("tonic") {
        "headroom invite --person NAME"
    } else {
        "headroom token create NAME"
    }
}
