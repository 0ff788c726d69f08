//! On which node services start that have Docker volumes: where these are, and nowhere if that is in doubt.

use std::collections::BTreeSet;
use thiserror::Error;

/// What is known of one node's volumes.
#[derive(Clone, Debug)]
pub struct NodeVolumes<'a> {
    pub hostname: &'a str,
    /// The error says why the node cannot tell.
    pub names: Result<BTreeSet<&'a str>, &'a str>,
}

/// Volumes that have to be on one node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Wanted<'a> {
    pub volumes: &'a [&'a str],
    /// The services may have anonymous volumes on a node that cannot tell.
    pub may_have_more: bool,
    /// Where they run now.
    pub current: Option<&'a str>,
    /// The node that somebody has named.
    pub chosen: Option<&'a str>,
    /// The nodes that their other needs allow. Empty: all.
    pub allowed: &'a [String],
}

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum Conflict {
    #[error(
        "the volume {volume} is on {} and on {}; choose one with --node, or delete the other with `docker volume rm`",
        .nodes[0], .nodes[1]
    )]
    Twice { volume: String, nodes: [String; 2] },
    #[error(
        "the volume {volume} is on {holder}, but its services have to run on {needed}; copy it there, or delete it \
         with `docker volume rm` to start without its data"
    )]
    Elsewhere { volume: String, holder: String, needed: String },
    #[error(
        "cannot tell whether {node} has data of this project: {why}; bring that node back, or start without its data \
         on the node that you name with --node"
    )]
    Unknown { node: String, why: String },
    #[error(
        "it runs on {current}, and this change needs {needed}; make it from a machine and a file that allow {current}, \
         or move it with `headroom job stop` and `headroom job run`"
    )]
    Moves { current: String, needed: String },
    #[error("--node names {chosen}, but the project's files or its placement need {needed}")]
    NotAllowed { chosen: String, needed: String },
}

impl Wanted<'_> {
    fn allows(&self, node: &str) -> bool {
        self.allowed.is_empty() || self.allowed.iter().any(|allowed| allowed == node)
    }

    fn check_nodes(&self) -> Result<(), Conflict> {
        let needed = self.allowed.join(" or ");
        match (self.current, self.chosen) {
            (_, Some(chosen)) if !self.allows(chosen) => {
                Err(Conflict::NotAllowed { chosen: chosen.to_owned(), needed })
            }
            (Some(current), Some(chosen)) if current != chosen => {
                Err(Conflict::Moves { current: current.to_owned(), needed: chosen.to_owned() })
            }
            (Some(current), _) if !self.allows(current) => {
                Err(Conflict::Moves { current: current.to_owned(), needed })
            }
            _ => Ok(()),
        }
    }
}

impl NodeVolumes<'_> {
    fn has(&self, volume: &str) -> bool {
        self.names.as_ref().is_ok_and(|names| names.contains(volume))
    }
}

/// The node that the services have to run on. `None`: they have no data yet.
///
/// # Errors
/// They could start without some of their data, or on the wrong copy of it.
pub fn locate<'a>(
    wanted: &Wanted<'a>,
    nodes: &[NodeVolumes<'a>],
) -> Result<Option<&'a str>, Conflict> {
    wanted.check_nodes()?;
    let only = wanted.current.or(wanted.chosen);
    let mut found = only;
    for &volume in wanted.volumes {
        let holders: Vec<_> =
            nodes.iter().filter(|node| node.has(volume)).map(|node| node.hostname).collect();
        let elsewhere = |holder: &str, needed: &str| Conflict::Elsewhere {
            volume: volume.to_owned(),
            holder: holder.to_owned(),
            needed: needed.to_owned(),
        };
        match (&holders[..], found) {
            ([], _) => {}
            _ if only.is_some_and(|only| holders.contains(&only) || cannot_tell(nodes, only)) => {}
            ([one, other, ..], _) if only.is_none() => {
                let nodes = [*one, *other].map(str::to_owned);
                return Err(Conflict::Twice { volume: volume.to_owned(), nodes });
            }
            ([holder, ..], Some(needed)) if *holder != needed => {
                return Err(elsewhere(holder, needed));
            }
            ([holder, ..], _) if !wanted.allows(holder) => {
                return Err(elsewhere(holder, &wanted.allowed.join(" or ")));
            }
            ([holder, ..], _) => found = Some(holder),
        }
    }
    let silent = nodes.iter().find_map(|node| Some((node.hostname, node.names.clone().err()?)));
    match silent.filter(|_| found.is_none() && (wanted.may_have_more || !wanted.volumes.is_empty()))
    {
        Some((node, why)) => Err(Conflict::Unknown { node: node.to_owned(), why: why.to_owned() }),
        None => Ok(found),
    }
}

fn cannot_tell(nodes: &[NodeVolumes<'_>], hostname: &str) -> bool {
    nodes.iter().any(|node| node.hostname == hostname && node.names.is_err())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn node<'a>(hostname: &'a str, names: &[&'a str]) -> NodeVolumes<'a> {
        NodeVolumes { hostname, names: Ok(names.iter().copied().collect()) }
    }

    #[test]
    fn services_go_to_their_volumes_or_nowhere() {
        let wanted = Wanted { volumes: &["data", "logs"], ..Wanted::default() };
        let silent = NodeVolumes { hostname: "c", names: Err("it does not answer") };
        assert_eq!(locate(&wanted, &[node("a", &[]), node("b", &[])]), Ok(None));
        assert_eq!(
            locate(&wanted, &[node("a", &[]), node("b", &["logs"]), silent.clone()]),
            Ok(Some("b"))
        );
        let refusal =
            |wanted, nodes: &[_]| locate(wanted, nodes).expect_err("a conflict").to_string();
        let both = [node("a", &["data"]), node("b", &["data"])];
        assert!(refusal(&wanted, &both).contains("data is on a and on b"));
        assert!(
            refusal(&wanted, &[node("a", &["data"]), node("b", &["logs"])])
                .contains("logs is on b")
        );
        let away = [node("a", &[]), silent];
        assert!(refusal(&wanted, &away).contains("cannot tell whether c"));
        assert_eq!(locate(&Wanted::default(), &away), Ok(None), "it has no volumes");

        let chosen = Wanted { chosen: Some("a"), ..wanted };
        assert_eq!(
            (locate(&chosen, &both), locate(&chosen, &away)),
            (Ok(Some("a")), Ok(Some("a")))
        );
        assert!(refusal(&chosen, &[node("a", &[]), node("b", &["data"])]).contains("data is on b"));
        let here = ["a".to_owned()];
        let running = Wanted { current: Some("b"), allowed: &here, ..wanted };
        assert!(refusal(&running, &both).contains("it runs on b, and this change needs a"));
    }

    proptest! {
        #[test]
        fn no_service_starts_without_a_volume_that_exists(
            has in proptest::collection::vec(proptest::option::weighted(0.8, any::<[bool; 2]>()), 3),
            current in proptest::option::of(0..3_usize),
            chosen in proptest::option::of(0..3_usize),
        ) {
            let (hostnames, volumes) = (["a", "b", "c"], ["x", "y"]);
            let nodes = Vec::from_iter(hostnames.iter().zip(&has).map(|(hostname, has)| {
                let names = has.map(|has| volumes.into_iter().zip(has).filter(|it| it.1).map(|it| it.0).collect());
                NodeVolumes { hostname, names: names.ok_or("away") }
            }));
            let [current, chosen] = [current, chosen].map(|at| at.map(|at| hostnames[at]));
            let wanted = Wanted { volumes: &volumes, current, chosen, ..Wanted::default() };
            let Ok(found) = locate(&wanted, &nodes) else { return Ok(()) };
            prop_assert!(found.is_some() || has.iter().all(Option::is_some));
            for volume in volumes.into_iter().filter(|volume| nodes.iter().any(|node| node.has(volume))) {
                let there = nodes.iter().find(|node| Some(node.hostname) == found);
                prop_assert!(there.is_some_and(|node| node.has(volume) || node.names.is_err()));
            }
        }
    }
}
