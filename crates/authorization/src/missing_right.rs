//! Names the right that a person or framework lacks, and the command that grants it.

use crate::grant::{ALL, Grant};
use headroom_types::names::shell_word;
use std::fmt;

/// One part of a [`Grant`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Right {
    Operator,
    Viewer,
    Docker,
    Role(String),
    User(String),
}

/// `name` has `grant`, and needs `right` too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingRight {
    pub name: String,
    pub grant: Grant,
    pub right: Right,
}

impl MissingRight {
    /// `headroom grant` replaces all rights, so the command repeats those that the name has.
    fn grant_command(&self, added: &Right) -> String {
        let Grant { viewer, docker, roles, users, .. } = &self.grant;
        let mut rights = Vec::new();
        if *added != Right::Operator {
            rights.extend(viewer.then_some(Right::Viewer));
            rights.extend(docker.then_some(Right::Docker));
            rights.extend(roles.iter().cloned().map(Right::Role));
            rights.extend(users.iter().cloned().map(Right::User));
        }
        // At the end, because the first role and the first user are defaults.
        rights.push(added.clone());
        let flags: Vec<_> = rights.iter().map(flag).collect();
        format!("headroom grant {} {}", shell_word(&self.name), flags.join(" "))
    }
}

impl fmt::Display for MissingRight {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        match &self.right {
            // In a grant, the default role's name stands for all roles, which is more than the caller needs.
            Right::Role(role) if role == ALL && self.grant.roles.is_empty() => {
                let command = self.grant_command(&Right::Role("ROLE".to_owned()));
                return write!(f, "{name} has no role: an operator can grant one with `{command}`");
            }
            Right::Role(role) if role == ALL => {
                let roles = self.grant.roles.join(", ");
                return write!(
                    f,
                    "{name} may not use the default role: name one of {roles} with --role"
                );
            }
            Right::Role(role) => write!(f, "{name} may not use the role {role}")?,
            Right::User(user) => write!(f, "{name} may not run tasks as {user}")?,
            Right::Docker => write!(f, "{name} may not use Docker or mount paths of a node")?,
            Right::Viewer => write!(f, "{name} may not see the tasks of others")?,
            Right::Operator => write!(f, "{name} may not do this without an operator's rights")?,
        }
        write!(f, ": an operator can allow it with `{}`", self.grant_command(&self.right))
    }
}

fn flag(right: &Right) -> String {
    match right {
        Right::Operator => "--operator".to_owned(),
        Right::Viewer => "--viewer".to_owned(),
        Right::Docker => "--docker".to_owned(),
        Right::Role(role) => format!("--role {}", shell_word(role)),
        Right::User(user) => format!("--user {}", shell_word(user)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(roles: &[&str], right: Right) -> String {
        let roles = roles.iter().map(|role| (*role).to_owned()).collect();
        let grant = Grant { roles, users: vec!["ann".into()], ..Grant::default() };
        MissingRight { name: "ann".into(), grant, right }.to_string()
    }

    #[test]
    fn the_advice_keeps_other_rights_and_can_be_pasted() {
        let advice = message(&["bio"], Right::Role("a;b".into()));
        assert!(advice.ends_with("`headroom grant ann --role bio --user ann --role 'a;b'`"));
        let advice = message(&["*"], Right::Docker);
        assert!(advice.ends_with("`headroom grant ann --role '*' --user ann --docker`"));
    }

    #[test]
    fn the_default_role_is_no_reason_to_open_all() {
        for roles in [&[][..], &["bio", "chem"]] {
            let advice = message(roles, Right::Role(ALL.into()));
            assert!(advice.contains("--role") && !advice.contains('*'), "{advice}");
        }
    }
}
