//! Who may run on this node. The agent enforces it, whatever the allocator orders.

use super::Config;
use headroom_agent_runtime::containers::{CheckKind, ContainerSpec};
use headroom_authorization::grant::ALL;
use headroom_server::users::{is_system_account, uid_of};
use headroom_types::allowed_users::{self, Exclusion};
use nix::unistd::{Uid, User};
use std::collections::BTreeMap;

/// The settings `allowed_users`, `allow_root` and `allow_docker`.
#[derive(Clone, Debug)]
pub struct NodeAccess {
    /// Names or numbers.
    listed: Vec<String>,
    unlisted: Unlisted,
    allow_root: bool,
    allow_docker: bool,
}

/// Which users may run without being listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unlisted {
    All,
    AllButSystemAccounts,
    Nobody,
}

impl Config {
    /// Who may start tasks on the node.
    #[must_use]
    pub fn access(&self) -> NodeAccess {
        let by_settings = self.access_by_settings();
        if !(self.lend_only && self.has_remote_allocator) {
            return by_settings;
        }
        let lists_root = by_settings.listed.iter().any(|user| uid_of(user) == Some(0));
        let allow_root = by_settings.allow_root && (self.allow_root.is_some() || lists_root);
        NodeAccess {
            unlisted: match by_settings.unlisted {
                Unlisted::All if self.allow_root != Some(true) => Unlisted::AllButSystemAccounts,
                unlisted => unlisted,
            },
            allow_root,
            allow_docker: self.allow_docker.unwrap_or(by_settings.allow_docker && allow_root),
            listed: by_settings.listed,
        }
    }

    /// Without the defaults of a node that only lends. Tasks that already run are held to this.
    #[must_use]
    pub fn access_by_settings(&self) -> NodeAccess {
        let listed = self.allowed_users.clone().unwrap_or_else(|| vec![ALL.to_owned()]);
        let allows_all = listed.iter().any(|user| user == ALL);
        let allow_root = self.allow_root != Some(false) && !self.is_strict();
        NodeAccess {
            listed,
            unlisted: if allows_all { Unlisted::All } else { Unlisted::Nobody },
            allow_root,
            allow_docker: self.allow_docker.unwrap_or(allow_root && allows_all),
        }
    }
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
        if spec.account_name.as_ref().is_none_or(|name| !self.listed.contains(name)) {
            self.check_user(spec.user.as_deref())?;
        }
        of_checks.map(Some).try_for_each(|user| self.check_user(user))
    }

    /// # Errors
    /// The node runs no Docker containers.
    pub fn check_docker(&self) -> Result<(), String> {
        if self.allow_docker { Ok(()) } else { Err(format!("this node {}", Exclusion::Docker)) }
    }

    /// `None`: the agent's own user. An account counts, not one of its names.
    ///
    /// # Errors
    /// The node runs nothing as this user.
    pub fn check_user(&self, user: Option<&str>) -> Result<(), String> {
        if self.allow_root && self.unlisted == Unlisted::All {
            return Ok(());
        }
        let name = user.unwrap_or("the agent's user");
        let uid = user.map_or(Some(Uid::effective().as_raw()), uid_of);
        let uid = uid.ok_or_else(|| format!("there is no user {name:?} on this node"))?;
        let exclusion = match self.unlisted {
            _ if uid == 0 && !self.allow_root => Exclusion::Root,
            _ if self.listed.iter().any(|it| it != ALL && uid_of(it) == Some(uid)) => return Ok(()),
            Unlisted::Nobody => Exclusion::Unlisted(name),
            Unlisted::AllButSystemAccounts if is_system_account(uid) => {
                Exclusion::SystemAccount(name)
            }
            Unlisted::All | Unlisted::AllButSystemAccounts => return Ok(()),
        };
        Err(format!("this node {exclusion}"))
    }

    /// Whether a person has no account here. A system account of their name is not theirs, unless it may run tasks.
    pub(crate) fn lacks_account(&self, person: &str) -> bool {
        match User::from_name(person) {
            Ok(None) => person.parse::<u32>().is_err(),
            Ok(Some(account)) => {
                is_system_account(account.uid.as_raw()) && self.check_user(Some(person)).is_err()
            }
            // The task's start reports the error.
            Err(_) => false,
        }
    }

    pub(super) fn listed(&self) -> &[String] {
        &self.listed
    }

    /// What the allocator needs for placing work. Frameworks may name a user by name or by number.
    pub(crate) fn attributes(&self) -> BTreeMap<String, String> {
        let spellings = |listed: &String| {
            let uid = uid_of(listed);
            let account = uid.and_then(|uid| User::from_uid(uid.into()).ok()?);
            let others =
                account.map(|it| it.name).into_iter().chain(uid.map(|uid| uid.to_string()));
            others.filter(|other| other != listed).chain([listed.clone()]).collect::<Vec<_>>()
        };
        let users: Option<Vec<_>> = (self.unlisted == Unlisted::Nobody)
            .then(|| self.listed.iter().flat_map(spellings).collect());
        allowed_users::attributes(users.as_deref(), self.allow_root, self.allow_docker)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn access(settings: &str) -> NodeAccess {
        let config: Config = toml::from_str(settings).expect("settings");
        Config { has_remote_allocator: true, ..config }.access()
    }

    #[test]
    fn an_account_is_refused_by_any_of_its_names() {
        let no_root = access("allow_root = false");
        for root in ["root", "0", "+0", "00"] {
            assert!(no_root.check_user(Some(root)).is_err_and(|why| why.contains("allow_root")));
        }
        let listed = access("allowed_users = ['root', 'no such user']");
        assert_eq!(listed.check_user(Some("0")), Ok(()));
        assert!(listed.check_user(Some("54321")).is_err_and(|why| why.contains("allowed_users")));
        assert!(listed.check_user(Some("another unknown user")).is_err());
    }

    #[test]
    fn a_node_that_only_lends_needs_a_setting_for_root_system_accounts_and_docker() {
        // Root, a system account, a person, Docker.
        for (settings, allowed) in [
            ("", [true, true, true, true]),
            ("allow_root = false", [false, true, true, false]),
            ("allow_root = false\nallow_docker = true", [false, true, true, true]),
            ("lend_only = true", [false, false, true, false]),
            ("lend_only = true\nallow_root = true", [true, true, true, true]),
            ("lend_only = true\nallow_docker = true", [false, false, true, true]),
            ("lend_only = true\nallowed_users = ['*', '961']", [false, true, true, false]),
            ("lend_only = true\nallowed_users = ['root']", [true, false, false, false]),
        ] {
            let access = access(settings);
            let may_run = |user| access.check_user(Some(user)).is_ok();
            let found =
                [may_run("root"), may_run("961"), may_run("54321"), access.check_docker().is_ok()];
            assert_eq!(found, allowed, "{settings}");
        }
    }

    #[test]
    fn a_system_account_is_not_that_of_a_person_with_its_name() {
        assert!(access("lend_only = true").lacks_account("daemon"));
        assert!(!access("lend_only = true\nallowed_users = ['daemon']").lacks_account("daemon"));
        assert!(access("").lacks_account("no-such-user") && !access("").lacks_account("7001"));
    }
}
