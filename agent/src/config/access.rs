//! Who may run on this node. The agent enforces it, whatever the allocator orders.

use crate::runtime::containers::{CheckKind, ContainerSpec};
use headroom_allocator_core::allowed_users;
use nix::unistd::{Uid, User};
use std::collections::BTreeMap;

/// The settings `allowed_users`, `allow_root` and `allow_docker`.
#[derive(Clone, Debug)]
pub struct NodeAccess {
    /// Names or numbers. `None`: all.
    pub(super) users: Option<Vec<String>>,
    pub(super) allow_root: bool,
    pub(super) allow_docker: bool,
}

impl NodeAccess {
    /// Checks all that a container would run. The error is a sentence for the task's owner.
    pub(crate) fn check_container(&self, spec: &ContainerSpec) -> Result<(), String> {
        if spec.docker.is_some() {
            // The users in there are the image's.
            return self.check_docker();
        }
        let health = spec.monitoring.health.iter().map(|health| &health.check);
        let of_checks =
            health.chain(&spec.monitoring.check).filter_map(|check| match &check.kind {
                CheckKind::Command { user, .. } => user.as_deref(),
                _ => None,
            });
        self.check_user(spec.user.as_deref())?;
        of_checks.map(Some).try_for_each(|user| self.check_user(user))
    }

    pub(crate) fn check_docker(&self) -> Result<(), String> {
        let refused = "this node runs no Docker containers (allow_docker in its agent's settings)";
        if self.allow_docker { Ok(()) } else { Err(refused.to_owned()) }
    }

    /// `None`: the agent's own user. An account counts, not one of its names.
    pub(crate) fn check_user(&self, user: Option<&str>) -> Result<(), String> {
        if self.allow_root && self.users.is_none() {
            return Ok(());
        }
        let uid = user.map_or(Some(Uid::effective()), uid_of);
        let is_listed = |users: &Vec<String>| users.iter().any(|listed| uid_of(listed) == uid);
        let setting = match uid {
            None => return Err(format!("there is no user {:?} on this node", user.unwrap_or(""))),
            Some(uid) if uid.is_root() && !self.allow_root => "allow_root",
            Some(_) if !self.users.as_ref().is_none_or(is_listed) => "allowed_users",
            Some(_) => return Ok(()),
        };
        let user = user.unwrap_or("the agent's user");
        Err(format!(
            "this node runs nothing as {user} ({setting} in its agent's settings); choose another \
             user or node"
        ))
    }

    /// What the allocator needs for placing work. Frameworks may name a user by name or by number.
    pub(crate) fn attributes(&self) -> BTreeMap<String, String> {
        let spellings = |listed: &String| {
            let uid = uid_of(listed);
            let name = uid.and_then(|uid| User::from_uid(uid).ok()?).map(|user| user.name);
            let others = name.into_iter().chain(uid.map(|uid| uid.to_string()));
            others.filter(|other| other != listed).chain([listed.clone()]).collect::<Vec<_>>()
        };
        let users = self.users.as_ref().map(|users| users.iter().flat_map(spellings).collect());
        let users: Option<Vec<_>> = users;
        allowed_users::attributes(users.as_deref(), self.allow_root, self.allow_docker)
    }
}

fn uid_of(user: &str) -> Option<Uid> {
    let by_name = || Some(User::from_name(user).ok()??.uid);
    user.parse().ok().map(Uid::from_raw).or_else(by_name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_is_refused_by_any_of_its_names() {
        let no_root = NodeAccess { users: None, allow_root: false, allow_docker: false };
        for root in ["root", "0", "+0", "00"] {
            assert!(no_root.check_user(Some(root)).is_err_and(|why| why.contains("allow_root")));
        }
        assert_eq!(no_root.check_user(Some("54321")), Ok(()));
        let users = Some(vec!["root".to_owned(), "no such user".to_owned()]);
        let listed = NodeAccess { users, allow_root: true, allow_docker: false };
        assert_eq!(listed.check_user(Some("0")), Ok(()));
        assert!(listed.check_user(Some("54321")).is_err_and(|why| why.contains("allowed_users")));
        assert!(listed.check_user(Some("another unknown user")).is_err());
        assert!(listed.check_docker().is_err());
    }
}
