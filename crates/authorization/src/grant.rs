//! The rights that an operator has given to a principal.

use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The user IDs of principals who have no account on a node. They lie above those of SSSD, FreeIPA and subuid(5), in
/// a range that systemd leaves unused, and below 2^31.
pub const PERSON_UIDS: Range<u32> = 2_100_000_000..2_140_000_000;

/// All roles, or all users, in a [`Grant`].
pub const ALL: &str = "*";

/// What a principal may do beside looking around.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Grant {
    /// Everything.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub operator: bool,
    /// See the tasks and frameworks of others.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub viewer: bool,
    /// Run Docker containers. That equals root on the nodes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub docker: bool,
    /// Run frameworks in these roles and those below them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub roles: Vec<String>,
    /// Run tasks as these users; the first one if a task names none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<String>,
}

impl Grant {
    /// Whether it allows all that the other one does.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        self.operator
            || !other.operator
                && self.viewer >= other.viewer
                && self.docker >= other.docker
                && other.roles.iter().all(|role| self.covers_role(role))
                && other.users.iter().all(|user| self.covers_user(user))
    }

    /// Whether it covers a role: by its name, or by that of a role above it.
    #[must_use]
    pub fn covers_role(&self, role: &str) -> bool {
        self.roles.iter().any(|granted| {
            let below = role.strip_prefix(granted.as_str());
            granted == ALL || below.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        })
    }

    /// Whether it covers a user. Only the same name does: another one for the same user could be
    /// somebody else on a node.
    #[must_use]
    pub fn covers_user(&self, user: &str) -> bool {
        self.users.iter().any(|granted| granted == ALL || granted == user)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_covers_roles_below_and_users_by_name() {
        let list = |names: &[&str]| names.iter().map(ToString::to_string).collect();
        let grant = Grant { roles: list(&["eng"]), users: list(&["alice"]), ..Grant::default() };
        assert!(grant.covers_role("eng") && grant.covers_role("eng/web"));
        assert!(
            !grant.covers_role("engine") && !grant.covers_role("ops") && !grant.covers_role("")
        );
        assert!(grant.covers_user("alice") && !grant.covers_user("root") && !grant.covers_user(""));
        let all = Grant { roles: list(&[ALL]), users: list(&[ALL]), ..Grant::default() };
        assert!(all.covers_role("ops") && all.covers_user("root"));
    }
}
