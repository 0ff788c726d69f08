//! Who may do what. Every API asks here, and refuses in these words.
//!
//! Operators may do everything. Every other user of the machine runs and ends tasks as themselves,
//! and sees names, labels, addresses and amounts of all. Users are compared by number: `0`, `+0`
//! and `root` are one. People and frameworks of other machines may do what they were granted, and the
//! principals of Mesos' files what its rules allow ([`Acls`]). A task that one of those launched may do
//! only what both its user and its launcher may.
#![forbid(unsafe_code)]

pub mod acls;
mod denied;
pub mod grant;
mod job_scope;
mod missing_right;
mod named;
#[cfg(test)]
mod tests;

use crate::{
    acls::{Acls, Act},
    grant::Grant,
};
use std::{fmt, sync::Arc};

pub use denied::Denied;
pub use job_scope::{JobScope, Lineage};
pub use missing_right::{MissingRight, Right};

/// Who calls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Principal {
    /// Whoever operates the cluster.
    Operator,
    /// Another user of the machine, or a task.
    User(User),
    /// A person or framework with a key or a secret.
    Named(Arc<Named>),
    /// The agent of a member, by the fingerprint of its key.
    Node(String),
    /// A caller whose user the kernel does not tell.
    Unknown,
    /// Somebody on another machine, without a proof.
    Nobody,
}

/// A person or framework that has proved its name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Named {
    /// Empty: a caller without a proof, about whom only Mesos' rules say something.
    pub name: String,
    pub grant: Grant,
    /// Mesos' rules, which allow more than the grant. Principals of Mesos' file have them.
    pub acls: Option<Arc<Acls>>,
    /// Set if one of its jobs calls.
    pub scope: Option<JobScope>,
}

/// A user of the machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    /// The number, by which users are compared.
    pub uid: u32,
    /// For messages, and for tasks that name no user.
    pub name: String,
    /// Whether a task calls, or something that can't be told from one. It has no grants of its user.
    pub is_task: bool,
    /// What an operator has granted the user.
    pub grant: Grant,
    /// Mesos' rules, which close roles to callers without a principal.
    pub acls: Option<Arc<Acls>>,
    /// Set if a confined task calls: who launched it. Without a name and rules, nobody who has rights now.
    pub launcher: Option<Arc<Named>>,
    /// Set if one of the user's jobs calls with its token.
    pub scope: Option<JobScope>,
}

/// What a caller wants to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action<'a> {
    /// Read names, addresses and amounts of nodes and roles.
    ViewCluster,
    /// Read names, labels, addresses and amounts of others' tasks and frameworks.
    See,
    /// The same, of something that runs as this user.
    SeeOf(&'a str),
    /// Change nodes, roles or settings, or read what belongs to nobody.
    Operate(Act, Object<'a>),
    /// Read what everybody may see, unless Mesos' rules refuse it.
    Read(Act, Object<'a>),
    /// Say who is let in, and what they may do.
    Admit,
    /// Be a node.
    Link,
    /// Run a framework in this role.
    UseRole(&'a str),
    /// Run something as this user.
    RunAs(Account<'a>),
    /// Run something in a Docker container, which can make it root.
    UseDocker {
        /// Whether the user may write to Docker's socket.
        has_socket: bool,
    },
    /// Have a task see places of the node at other paths. The agent mounts them as root, also over
    /// files that programs of root trust.
    Mount,
    /// Change or read something that belongs to a user.
    Own(Thing<'a>, Owner<'a>),
}

/// What an [`Act`] is done to: roles, paths or what principals have made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Object<'a> {
    /// Everything, or something without a name.
    All,
    /// At least one thing. The call asks again when it knows which.
    Some,
    One(&'a str),
}

/// Whose something is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner<'a> {
    /// The user that it runs as.
    pub user: Account<'a>,
    /// The person or framework that made it. Empty: a user of the allocator's machine.
    pub principal: &'a str,
    pub lineage: Lineage,
}

/// A user that a request or a description names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Account<'a> {
    /// As it is written.
    pub name: &'a str,
    /// The number. `None`: the machine has no such user.
    pub uid: Option<u32>,
}

/// What belongs to a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Thing<'a> {
    Task(&'a str),
    /// What a task has written.
    Output(&'a str),
    Framework(&'a str),
}

impl Principal {
    /// Whether the caller may do this.
    ///
    /// # Errors
    /// It may not.
    pub fn may(&self, action: Action<'_>) -> Result<(), Denied> {
        self.scope().map_or(Ok(()), |scope| scope.may(action))?;
        match (self, action) {
            (Self::Operator, _) | (Self::Node(_), Action::Link) => Ok(()),
            (Self::Nobody, Action::Link) => Err(Denied::NoMember),
            (Self::Nobody, _) => Err(Denied::Nobody),
            (Self::Node(_), _) => Err(Denied::Node),
            (Self::User(user), _) if user.operates() => Ok(()),
            (_, Action::ViewCluster)
            | (Self::Unknown, Action::See | Action::SeeOf(_) | Action::Read(..)) => Ok(()),
            (Self::Unknown, _) => Err(Denied::Unknown),
            (Self::User(user), action) => user.may(action).and_then(|()| user.launcher_may(action)),
            (Self::Named(named), action) => named.may(action),
        }
    }

    /// Set if a job calls that opens only itself and its children.
    #[must_use]
    pub fn scope(&self) -> Option<JobScope> {
        self.own_user().and_then(|user| user.scope).or_else(|| self.named()?.scope)
    }

    /// Whether the caller's scope, if it has one, includes something of its owner.
    #[must_use]
    pub fn reaches(&self, lineage: Lineage) -> bool {
        self.scope().is_none_or(|scope| scope.includes(lineage))
    }

    /// The user that the caller's tasks run as if nothing else is said. `None`: the agent's.
    #[must_use]
    pub fn own_user(&self) -> Option<&User> {
        match self {
            Self::User(user) => Some(user),
            _ => None,
        }
    }

    /// The person or framework that has proved its name, or that launched the calling task.
    #[must_use]
    pub fn named(&self) -> Option<&Named> {
        match self {
            Self::Named(named) => Some(named),
            Self::User(user) => user.launcher.as_deref(),
            _ => None,
        }
    }
}

impl User {
    /// Whether the user was made an operator. No task is one by that.
    #[must_use]
    pub fn operates(&self) -> bool {
        self.granted().is_some_and(|grant| grant.operator)
    }

    fn granted(&self) -> Option<&Grant> {
        Some(&self.grant).filter(|_| !self.is_task)
    }

    fn may(&self, action: Action<'_>) -> Result<(), Denied> {
        let name = || self.name.clone();
        let is_own = |account: Account<'_>| account.uid == Some(self.uid);
        let has = |right: &dyn Fn(&Grant) -> bool| self.granted().is_some_and(right);
        match action {
            Action::Operate(..) | Action::Admit | Action::Link => Err(Denied::NotOperator),
            Action::UseRole(role) if !self.is_open_to_all(role) => {
                Err(Denied::ClosedRole(role.to_owned()))
            }
            Action::RunAs(account)
                if !is_own(account) && !has(&|grant| grant.covers_user(account.name)) =>
            {
                Err(Denied::OtherUser { user: name(), asked: account.name.to_owned() })
            }
            Action::Mount if self.uid != 0 && !has(&|grant| grant.docker) => {
                Err(Denied::NoMounts(name()))
            }
            Action::UseDocker { has_socket: false } if !has(&|grant| grant.docker) => {
                Err(Denied::NoDocker(name()))
            }
            Action::Own(thing, owner) if !is_own(owner.user) => Err(Denied::NotOwner {
                thing: thing.to_string(),
                owner: owner.user.name.to_owned(),
                user: name(),
            }),
            _ => Ok(()),
        }
    }

    fn launcher_may(&self, action: Action<'_>) -> Result<(), Denied> {
        match self.launcher.as_deref() {
            None => Ok(()),
            Some(Named { name, acls: None, .. }) if name.is_empty() => Err(Denied::NoLauncher),
            Some(named) => named.may(action).map_err(|denied| Denied::Launcher(Box::new(denied))),
        }
    }

    fn is_open_to_all(&self, role: &str) -> bool {
        let is_open = |acls: &Acls| acls.allow(None, Act::RegisterFrameworks, Some(role));
        self.acls.as_deref().is_none_or(is_open)
            || self.granted().is_some_and(|grant| grant.covers_role(role))
    }
}

impl fmt::Display for Thing<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Task(name) | Self::Output(name) => write!(f, "task {name:?}"),
            Self::Framework(name) => write!(f, "framework {name:?}"),
        }
    }
}
