//! The nodes of the ensemble, and what each member knows of them.

use crate::cluster::ensemble_line::Edit;
use headroom_sim::seed::Seed;
use std::collections::BTreeMap;

pub(super) const MEMBERS: usize = 3;

#[derive(Clone, Debug)]
struct Node {
    content: Vec<u8>,
    /// It vanishes with this session.
    session: Option<u64>,
}

type State = BTreeMap<String, Node>;
/// Nodes and their new state, none if they were removed. A change is made as a whole.
type Change = Vec<(String, Option<Node>)>;

#[derive(Debug, Default)]
pub(super) struct Nodes {
    newest: State,
    log: Vec<Change>,
    members: [Member; MEMBERS],
    /// The number of the last candidate.
    last_number: u64,
}

#[derive(Debug, Default)]
struct Member {
    state: State,
    /// How much of the log it has applied.
    applied: usize,
}

fn apply(state: &mut State, change: &Change) {
    for (path, node) in change {
        match node {
            Some(node) => _ = state.insert(path.clone(), node.clone()),
            None => _ = state.remove(path),
        }
    }
}

impl Nodes {
    /// The length of the log.
    pub(super) const fn newest(&self) -> usize {
        self.log.len()
    }

    fn commit(&mut self, change: Change) {
        apply(&mut self.newest, &change);
        self.log.push(change);
    }

    /// A member applies some more of the log, at least up to `seen`. Returns how much it has applied.
    pub(super) fn catch_up(&mut self, member: usize, seen: usize, seed: &mut Seed) -> usize {
        let member = &mut self.members[member];
        let least = member.applied.max(seen);
        let until = seed.between(least as u64, self.log.len() as u64) as usize;
        self.log[member.applied..until].iter().for_each(|change| apply(&mut member.state, change));
        member.applied = until;
        until
    }

    /// The names of a node's children, as a member knows them. None: it knows no such node.
    pub(super) fn children(&self, member: usize, path: &str) -> Option<Vec<String>> {
        let (state, path) = (&self.members[member].state, path.trim_end_matches('/'));
        let below = format!("{path}/");
        let found = state.range(below.clone()..).map(|(path, _)| path);
        let found = found.map_while(|path| path.strip_prefix(&below));
        let names = found.filter(|name| !name.contains('/')).map(str::to_owned).collect();
        (path.is_empty() || state.contains_key(path)).then_some(names)
    }

    pub(super) fn content(&self, member: usize, path: &str) -> Option<Vec<u8>> {
        self.members[member].state.get(path).map(|node| node.content.clone())
    }

    /// Whether the candidate's node is there.
    pub(super) fn has(&self, node: &str) -> bool {
        self.newest.contains_key(&format!("/{node}"))
    }

    /// Creates a candidate's node.
    pub(super) fn create_numbered(&mut self, label: &str, session: u64) -> String {
        self.last_number += 1;
        let name = format!("{label}{:010}", self.last_number);
        let node = Node { content: Vec::new(), session: Some(session) };
        self.commit(vec![(format!("/{name}"), Some(node))]);
        name
    }

    /// The node of a session.
    pub(super) fn node_of(&self, session: u64) -> Option<String> {
        let mut nodes = self.newest.iter();
        let node = nodes.find(|(_, node)| node.session == Some(session));
        node.map(|(path, _)| path[1..].to_owned())
    }

    /// From now on the nodes of a session vanish with another one.
    pub(super) fn pass_on(&mut self, from: u64, to: u64) {
        let own = self.newest.values_mut().filter(|node| node.session == Some(from));
        own.for_each(|node| node.session = Some(to));
    }

    pub(super) fn remove(&mut self, node: &str) {
        self.commit(vec![(format!("/{node}"), None)]);
    }

    /// Removes all nodes of a session.
    pub(super) fn remove_of(&mut self, session: u64) {
        let own = self.newest.iter().filter(|(_, node)| node.session == Some(session));
        let change = own.map(|(path, _)| (path.clone(), None)).collect();
        self.commit(change);
    }

    /// Makes all changes, or none.
    pub(super) fn change(&mut self, edits: Vec<Edit>) -> Result<(), &'static str> {
        let mut change = Change::new();
        for edit in edits {
            let exists = |path: &str| {
                let changed = change.iter().rev().find(|(other, _)| other == path);
                changed.map_or(self.newest.contains_key(path), |(_, node)| node.is_some())
            };
            let (path, content) = match edit {
                Edit::Create(path, _) if exists(&path) => return Err("the node exists"),
                Edit::Create(path, content) => {
                    let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
                    if !parent.is_empty() && !exists(parent) {
                        return Err("the node's parent is missing");
                    }
                    (path, Some(content))
                }
                Edit::Set(path, _) | Edit::Delete(path) if !exists(&path) => {
                    return Err("the node is missing");
                }
                Edit::Set(path, content) => (path, Some(content)),
                Edit::Delete(path) => (path, None),
            };
            change.push((path, content.map(|content| Node { content, session: None })));
        }
        self.commit(change);
        Ok(())
    }
}
