//! `[grants.<name>]` of the configuration file.

use headroom_allocator_core::{
    access::{ALL, Grant},
    roles::is_role_name,
};
use serde::Deserialize;

/// `[grants.<name>]`
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct GrantConfig {
    /// Everything.
    pub operator: bool,
    /// See the tasks and frameworks of others.
    pub viewer: bool,
    /// Run Docker containers. That equals root on the nodes.
    pub docker: bool,
    /// Run frameworks in these roles and those below them.
    pub roles: Vec<String>,
    /// Run tasks as these users; the first one if a task names none.
    pub users: Vec<String>,
}

impl GrantConfig {
    pub(super) fn check(&self) -> Result<(), String> {
        let wrong = self.roles.iter().find(|role| *role != ALL && !is_role_name(role));
        match wrong {
            Some(role) => Err(format!("{role:?} in `roles` is not a valid role name")),
            None if self.users.iter().any(String::is_empty) => {
                Err("a name in `users` is empty; write one, or \"*\" for all users".to_owned())
            }
            None => Ok(()),
        }
    }

    pub(crate) fn grant(&self) -> Grant {
        let Self { operator, viewer, docker, roles, users } = self.clone();
        Grant { operator, viewer, docker, roles, users }
    }
}
