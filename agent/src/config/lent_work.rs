//! The settings that keep the work of others within bounds on this node.

use super::access::NodeAccess;
use crate::config::names::MAX_ATTRIBUTES;
use headroom_allocator_core::allowed_users::PREFIX;
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    path::{Component, Path, PathBuf},
};

/// Each one is a mount in every isolated task.
const MAX_PATHS: usize = 256;
/// As useradd(8) allows, with room for a domain.
const MAX_USER_BYTES: usize = 128;

/// Whether lent tasks from other machines are isolated from the node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum IsolationMode {
    /// On a node that only lends.
    #[default]
    Auto,
    On,
    Off,
}

/// A setting's name, and what is wrong with it.
type Checked = Result<(), (&'static str, String)>;

pub(super) fn check_paths(hidden: &[PathBuf], writable: &[PathBuf]) -> Checked {
    for (key, paths) in [("hidden_paths", hidden), ("writable_paths", writable)] {
        if paths.len() > MAX_PATHS {
            return Err((key, format!("{} are set, at most {MAX_PATHS} can be", paths.len())));
        }
        let is_plain = |path: &&PathBuf| {
            let climbs = path.components().any(|step| step == Component::ParentDir);
            path.is_absolute() && path.parent().is_some() && !climbs
        };
        if let Some(path) = paths.iter().find(|path| !is_plain(path)) {
            let path = path.display();
            return Err((key, format!("\"{path}\" must be a whole path below /, without `..`")));
        }
    }
    for path in writable {
        let shown = path.display();
        if hidden.contains(path) {
            return Err(("writable_paths", format!("{shown} is in hidden_paths too; remove one")));
        }
        // It has the secrets by which local users' tasks avoid isolation.
        if Path::new("/var/tmp").starts_with(path) {
            let reason = format!("{shown} would open /var/tmp; name a directory below it");
            return Err(("writable_paths", reason));
        }
        // A task could replace the inner one by a link to anywhere.
        if let Some(outer) = writable.iter().find(|it| *it != path && path.starts_with(it)) {
            return Err((
                "writable_paths",
                format!("{shown} is in {}; remove one", outer.display()),
            ));
        }
    }
    Ok(())
}

pub(super) fn check_access(access: &NodeAccess, attributes: &BTreeMap<String, String>) -> Checked {
    let is_odd = |c: char| c == ',' || c.is_control();
    let is_name = |user: &str| (1..=MAX_USER_BYTES).contains(&user.len()) && !user.contains(is_odd);
    if let Some(user) = access.users.iter().flatten().find(|user| !is_name(user)) {
        let reason = format!("{user:?} is no user's name or number; write [\"alice\", \"bob\"]");
        return Err(("allowed_users", reason));
    }
    if let Some(name) = attributes.keys().find(|name| name.starts_with(PREFIX)) {
        return Err((
            "attributes",
            format!("the agent sets {name} by itself; choose another name"),
        ));
    }
    let own = access.attributes().len();
    if own > 0 && own + attributes.len() >= MAX_ATTRIBUTES {
        let reason =
            format!("the list and `attributes` need more than {MAX_ATTRIBUTES} attributes");
        return Err(("allowed_users", reason));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::Config;

    #[test]
    fn bad_settings_are_refused_by_name() {
        for (settings, error) in [
            ("hidden_paths = ['etc']", "hidden_paths: \"etc\" must be a whole path"),
            ("hidden_paths = ['/']", "hidden_paths: \"/\" must"),
            ("writable_paths = ['/a/../b']", "writable_paths: \"/a/../b\" must"),
            ("writable_paths = ['/a', '/a/b']", "writable_paths: /a/b is in /a"),
            ("writable_paths = ['/a']\nhidden_paths = ['/a']", "/a is in hidden_paths too"),
            ("writable_paths = ['/var']", "/var would open /var/tmp"),
            ("allowed_users = ['a,b']", "allowed_users: \"a,b\" is no user's name"),
            ("lent_pids_limit = 0", "lent_pids_limit: 0"),
            ("[attributes]\n'headroom.allow_root' = 'x'", "the agent sets headroom.allow_root"),
        ] {
            let config: Config = toml::from_str(settings).expect(settings);
            let found = config.validate().expect_err(settings).to_string();
            assert!(found.contains(error), "{found}");
        }
    }

    #[test]
    fn who_keeps_users_out_keeps_docker_out_unless_they_say_otherwise() {
        let has_docker = |settings| {
            toml::from_str::<Config>(settings).expect("settings").access().check_docker().is_ok()
        };
        assert!(has_docker("") && has_docker("allow_root = false\nallow_docker = true"));
        assert!(!has_docker("allow_root = false") && !has_docker("allowed_users = ['a']"));
    }
}
