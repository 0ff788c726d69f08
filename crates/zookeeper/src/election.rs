//! How an ensemble says who leads, as Mesos writes it: each allocator has an ephemeral node
//! `json.info_` with a sequence number. The lowest leads. Its content is a `MasterInfo` in JSON.
//! Allocators that can't lead for want of the cluster's key have such nodes with another name.

use crate::{Failure, Session, either::either};
use serde::Deserialize;
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// The name of an allocator's node, without its number.
pub const LABEL: &str = "json.info_";
/// The name of the node of an allocator without the cluster's key, without its number.
pub const KEYLESS: &str = "keyless_";
/// Pause after a failure, before the leader looks for standbys again.
const RETRY: Duration = Duration::from_millis(200);

#[derive(Deserialize)]
struct Master {
    address: Place,
}

#[derive(Deserialize)]
struct Place {
    ip: IpAddr,
    port: u16,
}

/// The allocators in the election.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Candidates {
    /// None: its node has no address.
    pub leader: Option<SocketAddr>,
    /// They lead next, in this order.
    pub standbys: Vec<SocketAddr>,
    /// They can't lead, as they lack the cluster's key.
    pub keyless: BTreeSet<SocketAddr>,
}

/// The nodes with a name among the children of the cluster's path, in the order of their numbers.
fn named<'a>(children: &'a [String], label: &str) -> Vec<&'a str> {
    let nodes = children.iter().map(String::as_str).filter(|name| name.starts_with(label));
    let mut nodes: Vec<_> = nodes.collect();
    nodes.sort_by_key(|name| (name.len(), *name));
    nodes
}

/// The node of the leader among the children of the cluster's path.
#[must_use]
pub fn leader(children: &[String]) -> Option<&str> {
    named(children, LABEL).first().copied()
}

/// The address in the content of a node.
#[must_use]
pub fn address(content: &[u8]) -> Option<SocketAddr> {
    let Master { address: Place { ip, port } } = serde_json::from_slice(content).ok()?;
    Some(SocketAddr::new(ip, port))
}

/// Returns when this allocator is elected. Until then, `follow` learns who else is in the election.
///
/// # Errors
/// The node or the session is gone, or the ensemble does not answer. The allocator then enters the
/// election again, with a new session.
pub async fn win<S: Session>(
    session: &S,
    mut follow: impl FnMut(Candidates),
) -> Result<(), Failure<S::Error>> {
    loop {
        // All candidates watch all nodes: there are a few, and each must know who leads.
        let (nodes, changed) = session.watch().await?;
        if !nodes.iter().any(|node| node == session.node()) {
            return Err(Failure::Deposed);
        }
        if leader(&nodes) == Some(session.node()) {
            return Ok(());
        }
        match read(session, &nodes).await {
            Ok(candidates) => follow(candidates),
            // One has left meanwhile.
            Err(Failure::Missing) => continue,
            Err(error) => return Err(error),
        }
        // Looks again at times, should an event ever be lost.
        either(changed, session.pause(session.timeout())).await;
    }
}

/// Reports the allocators in the election to the leader, until its session has ended.
pub async fn watch<S: Session>(session: &S, mut report: impl FnMut(Candidates)) {
    loop {
        let seen = async {
            let (nodes, changed) = session.watch().await?;
            Ok((read(session, &nodes).await?, changed))
        };
        match seen.await {
            Ok((candidates, changed)) => {
                report(candidates);
                either(changed, session.pause(session.timeout())).await;
            }
            Err(Failure::Deposed) => return,
            Err(_) => session.pause(RETRY).await,
        }
    }
}

async fn read<S: Session>(session: &S, nodes: &[String]) -> Result<Candidates, Failure<S::Error>> {
    let mut candidates = addresses(session, named(nodes, LABEL)).await?.into_iter();
    let keyless = addresses(session, named(nodes, KEYLESS)).await?;
    let leader = candidates.next().flatten();
    let (standbys, keyless) =
        (candidates.flatten().collect(), keyless.into_iter().flatten().collect());
    Ok(Candidates { leader, standbys, keyless })
}

/// The address in the content of each node.
async fn addresses<S: Session>(
    session: &S,
    nodes: Vec<&str>,
) -> Result<Vec<Option<SocketAddr>>, Failure<S::Error>> {
    let mut found = Vec::new();
    for node in nodes {
        found.push(address(&session.content(&format!("/{node}")).await?));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_number_leads() {
        let names =
            |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let children = names(&["log_replicas", "json.info_0000000012", "json.info_0000000009"]);
        assert_eq!(leader(&children), Some("json.info_0000000009"));
        assert_eq!(leader(&names(&["log_replicas", "info_0000000001"])), None);
        // ZooKeeper writes numbers past 2^31 with more digits.
        let wide = names(&["json.info_0000000002147483648", "json.info_2147483647"]);
        assert_eq!(leader(&wide), Some("json.info_2147483647"));
    }

    #[test]
    fn the_address_is_where_mesos_writes_it() {
        let content =
            br#"{"address":{"hostname":"a","ip":"10.0.0.1","port":5050},"id":"x","ip":16777226}"#;
        assert_eq!(address(content), "10.0.0.1:5050".parse().ok());
        assert_eq!(address(b"10.0.0.1:5050"), None);
    }
}
