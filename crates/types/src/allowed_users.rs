//! Who may run tasks on a node, as the node's own settings say. Its agent enforces them, and publishes them
//! as attributes, so that work is not placed where it would be refused.

use crate::names::MAX_NAME_BYTES;
use std::{collections::BTreeMap, fmt, ops::Bound};

/// Begins the names of all these attributes.
pub const PREFIX: &str = "headroom.allow";
/// Names and numbers of users, with commas. A long list goes on in attributes whose names begin alike.
const USERS: &str = "headroom.allowed_users";
const ROOT: &str = "headroom.allow_root";
const DOCKER: &str = "headroom.allow_docker";
const NO: &str = "false";

type Attributes = BTreeMap<String, String>;

/// What a node's settings keep out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exclusion<'a> {
    Root,
    /// A system account other than root.
    SystemAccount(&'a str),
    /// A user that `allowed_users` lacks.
    Unlisted(&'a str),
    Docker,
}

/// A sentence about the node, without its subject.
impl fmt::Display for Exclusion<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Root => write!(
                f,
                "runs nothing as root; choose another --user, or ask its owner for `allow_root = true`"
            ),
            Self::SystemAccount(user) => write!(
                f,
                "runs nothing as the system account {user}; choose another --user, or ask its owner for \
                 `allowed_users = [\"*\", {user:?}]`"
            ),
            Self::Unlisted(user) => {
                write!(
                    f,
                    "runs nothing as {user}; ask its owner to add {user:?} to `allowed_users`"
                )
            }
            Self::Docker => write!(
                f,
                "runs no Docker containers; use --image, or ask its owner for `allow_docker = true`"
            ),
        }?;
        write!(f, " in agent.toml")
    }
}

/// The attributes of a node with these settings. `users`: `None` allows all.
#[must_use]
pub fn attributes(users: Option<&[String]>, allow_root: bool, allow_docker: bool) -> Attributes {
    let mut lists: Vec<String> = users.map(|_| String::new()).into_iter().collect();
    for user in users.unwrap_or_default() {
        match lists.last_mut() {
            Some(list) if list.is_empty() => list.push_str(user),
            Some(list) if list.len() + user.len() < MAX_NAME_BYTES => list.extend([",", user]),
            _ => lists.push(user.clone()),
        }
    }
    let name = |at| if at == 0 { USERS.to_owned() } else { format!("{USERS}.{at}") };
    let refused = [(ROOT, allow_root), (DOCKER, allow_docker)].into_iter().filter(|(_, is)| !is);
    let refused = refused.map(|(name, _)| (name.to_owned(), NO.to_owned()));
    lists.into_iter().enumerate().map(|(at, list)| (name(at), list)).chain(refused).collect()
}

/// Whether some user may not run on the node.
pub fn restricts_users(attributes: &Attributes) -> bool {
    attributes.contains_key(USERS) || attributes.contains_key(ROOT)
}

/// What keeps `user` off the node, if anything does. Only the node knows its system accounts.
#[must_use]
pub fn exclusion<'a>(attributes: &Attributes, user: &'a str) -> Option<Exclusion<'a>> {
    if matches!(user, "root" | "0") && attributes.contains_key(ROOT) {
        return Some(Exclusion::Root);
    }
    let from_users = attributes.range::<str, _>((Bound::Included(USERS), Bound::Unbounded));
    let mut lists = from_users.take_while(|(name, _)| name.starts_with(USERS)).peekable();
    let has_list = lists.peek().is_some();
    let is_listed = lists.any(|(_, list)| list.split(',').any(|listed| listed == user));
    (has_list && !is_listed).then_some(Exclusion::Unlisted(user))
}

pub fn refuses_docker(attributes: &Attributes) -> bool {
    attributes.contains_key(DOCKER)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_is_split_and_read_whole() {
        let users: Vec<_> = (0..200).map(|number| format!("user{number}")).collect();
        let node = attributes(Some(&users), true, true);
        assert!(node.len() > 1 && node.values().all(|list| list.len() <= MAX_NAME_BYTES));
        assert!(users.iter().all(|user| exclusion(&node, user).is_none()));
        assert_eq!(exclusion(&node, "user"), Some(Exclusion::Unlisted("user")));
        assert_eq!(
            exclusion(&attributes(Some(&[]), true, true), "a"),
            Some(Exclusion::Unlisted("a"))
        );
    }

    #[test]
    fn a_node_without_settings_has_no_attributes() {
        assert!(attributes(None, true, true).is_empty());
        let node = attributes(None, false, false);
        assert!(restricts_users(&node) && refuses_docker(&node));
        assert_eq!(exclusion(&node, "0"), Some(Exclusion::Root));
        assert_eq!(exclusion(&node, "alice"), None);
    }
}
