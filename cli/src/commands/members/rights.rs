//! The flags that give rights, and what a new token or invitation does to the rights of its name.

use clap::Args;
use headroom_proto::v1::{self, AccessState};
use headroom_server::users::{is_system_account, uid_of};

use super::rows::describe;
use crate::failure::Failure;

pub(super) const ALL_ROLES: &str = "\"roles *\" means all roles, not only the default role.";

/// What somebody may do.
#[derive(Debug, Clone, Args)]
pub(crate) struct Rights {
    /// Allow everything
    #[arg(long)]
    operator: bool,
    /// Allow viewing other users' tasks and frameworks
    #[arg(long)]
    viewer: bool,
    /// Allow Docker containers, which is equivalent to root on the nodes
    #[arg(long)]
    docker: bool,
    /// Allow this role and its subroles; can be repeated. '*' allows all roles, not only the default one
    #[arg(long = "role", value_name = "ROLE")]
    roles: Vec<String>,
    /// Allow running tasks as this user; can be repeated
    #[arg(long = "user", value_name = "USER")]
    users: Vec<String>,
}

impl Rights {
    /// Whether a new person gets the usual rights: no flag is given, or only --user.
    pub(crate) const fn names_only_users(&self) -> bool {
        !self.operator && !self.viewer && !self.docker && self.roles.is_empty()
    }

    /// `None`: nothing is said.
    pub(crate) fn grant(&self) -> Option<v1::Grant> {
        let Self { operator, viewer, docker, roles, users } = self.clone();
        let grant = v1::Grant { operator, viewer, docker, roles, users };
        (grant != v1::Grant::default()).then_some(grant)
    }
}

/// The rights that a name has. `None`: the cluster does not know the name.
pub(crate) fn current(state: &AccessState, name: &str) -> Option<v1::Grant> {
    let granted = state.grants.iter().find(|granted| granted.name == name);
    let is_member = state.members.iter().any(|member| member.name == name && member.kind != "node");
    let granted = granted.map(|granted| granted.grant.clone().unwrap_or_default());
    granted.or_else(|| is_member.then(v1::Grant::default))
}

/// The rights of a new person: what a user of the allocator's machine may do.
pub(crate) fn of_new_person(name: &str, users: Option<Vec<String>>) -> Result<v1::Grant, Failure> {
    if users.is_none() && uid_of(name).is_some_and(is_system_account) {
        return Err(Failure::Usage(format!(
            "{name} is a system account, and a person of that name could run tasks as it on every node; choose \
             another name, or grant it on purpose: `headroom invite --person {name} --user {name}`"
        )));
    }
    if users.is_none() && (name.parse::<u32>().is_ok() || name.contains(':')) {
        return Err(Failure::Usage(format!(
            "{name} cannot be the name of an account; choose another name, or name the account with --user"
        )));
    }
    let roles = vec!["*".to_owned()];
    let users = users.unwrap_or_else(|| vec![name.to_owned()]);
    Ok(v1::Grant { viewer: true, roles, users, ..v1::Grant::default() })
}

/// Says what a name may do from now on, and whether that has changed.
pub(crate) fn report(name: &str, before: Option<&v1::Grant>, now: &v1::Grant) -> String {
    let change = match before {
        Some(before) if before == now => " (unchanged)".to_owned(),
        Some(before) => format!(" (before: {})", describe(before)),
        None => String::new(),
    };
    let accounts = match now.users.as_slice() {
        users @ [_, ..] if !now.operator => {
            format!(
                "\nTheir tasks run as {}, with access to the files of such accounts on the nodes.",
                users.join(", ")
            )
        }
        _ => String::new(),
    };
    let roles = if opens_all_roles(now) { format!("\n{ALL_ROLES}") } else { String::new() };
    format!("{name} may: {}{change}{roles}{accounts}", describe(now))
}

pub(super) fn opens_all_roles(grant: &v1::Grant) -> bool {
    !grant.operator && grant.roles.iter().any(|role| role == "*")
}
