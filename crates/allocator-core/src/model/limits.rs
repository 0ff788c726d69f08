//! Limits on what a role or a user holds, on their tasks' run time, and on their live jobs. Unlike a
//! [quota](crate::model::quota), they count lent resources too.

use crate::model::quota::UNLIMITED;
use headroom_types::resources::Amounts;
use std::{collections::BTreeMap, fmt, time::Duration};

/// The bound on limits. A further one is refused.
pub const MAX_LIMITS: usize = 20_000;

/// Whom a limit applies to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LimitScope {
    /// A role, together with those under it. `*` includes the roles that no operator has configured.
    Role(String),
    /// A user, in all roles together.
    User(String),
    /// Each user, for what their own limit leaves open.
    EachUser,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    /// Guaranteed and lent resources together. A kind without a limit has the amount of [`UNLIMITED`].
    pub resources: Amounts,
    /// For each start of a task.
    pub max_time: Option<Duration>,
    /// Live jobs and frameworks. A framework counts once for each of its roles.
    pub max_jobs: Option<usize>,
}

impl Default for Limit {
    fn default() -> Self {
        Self { resources: UNLIMITED, max_time: None, max_jobs: None }
    }
}

impl Limit {
    /// With what `other` says where this one says nothing.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        let mut resources = self.resources;
        for (own, other) in resources.0.iter_mut().zip(other.resources.0) {
            if *own == u64::MAX {
                *own = other;
            }
        }
        let max_time = self.max_time.or(other.max_time);
        Self { resources, max_time, max_jobs: self.max_jobs.or(other.max_jobs) }
    }
}

impl fmt::Display for LimitScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Role(name) => write!(f, "role {name}"),
            Self::User(name) => write!(f, "user {name}"),
            Self::EachUser => write!(f, "each user"),
        }
    }
}

/// All limits.
#[derive(Clone, Debug, Default)]
pub struct Limits {
    roles: BTreeMap<String, Limit>,
    users: BTreeMap<String, Limit>,
    each_user: Option<Limit>,
    /// When the `max_time` of each scope was last changed, in milliseconds since 1970. Run time before that does not count.
    time_set_unix_ms: BTreeMap<LimitScope, u64>,
    /// A limit has withheld resources since agents were last examined for that reason.
    pub(crate) has_held_back: bool,
}

impl Limits {
    pub(crate) fn set(&mut self, unix_ms: u64, scope: &LimitScope, limit: Option<Limit>) {
        let max_time = limit.and_then(|limit| limit.max_time);
        if max_time.is_none() {
            self.time_set_unix_ms.remove(scope);
        } else if max_time != self.get(scope).and_then(|before| before.max_time) {
            self.time_set_unix_ms.insert(scope.clone(), unix_ms);
        }
        let (table, name) = match scope {
            LimitScope::Role(name) => (&mut self.roles, name),
            LimitScope::User(name) => (&mut self.users, name),
            LimitScope::EachUser => return self.each_user = limit,
        };
        match limit {
            Some(limit) => table.insert(name.clone(), limit),
            None => table.remove(name),
        };
    }

    /// The limit that an operator has set for just this scope.
    #[must_use]
    pub fn get(&self, scope: &LimitScope) -> Option<Limit> {
        match scope {
            LimitScope::Role(name) => self.of_role(name),
            LimitScope::User(name) => self.users.get(name).copied(),
            LimitScope::EachUser => self.each_user,
        }
    }

    pub(crate) fn of_role(&self, name: &str) -> Option<Limit> {
        self.roles.get(name).copied()
    }

    /// What applies to a user: their own limit, completed by that for each user.
    #[must_use]
    pub fn of_user(&self, name: &str) -> Option<Limit> {
        match (self.users.get(name), self.each_user) {
            (Some(own), each) => Some(own.or(each.unwrap_or_default())),
            (None, each) => each,
        }
    }

    pub(crate) fn time_set_unix_ms(&self, scope: &LimitScope) -> Option<u64> {
        self.time_set_unix_ms.get(scope).copied()
    }

    pub(crate) fn has_max_time(&self) -> bool {
        !self.time_set_unix_ms.is_empty()
    }

    /// Those of roles, of users, and for each user.
    pub fn iter(&self) -> impl Iterator<Item = (LimitScope, Limit)> {
        let roles = self.roles.iter().map(|(name, it)| (LimitScope::Role(name.clone()), *it));
        let users = self.users.iter().map(|(name, it)| (LimitScope::User(name.clone()), *it));
        roles.chain(users).chain(self.each_user.map(|it| (LimitScope::EachUser, it)))
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.roles.len() + self.users.len() + usize::from(self.each_user.is_some())
    }

    #[must_use]
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
