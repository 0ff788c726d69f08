//! What must survive a restart of the allocator, and its form in a registry.
//!
//! A registry stores values under keys and knows nothing else of records: any store of keys and
//! values can be one. The newest record of a key counts.

mod stored;

use crate::model::{
    access::{Closing, Credential, Revoked},
    agent_status::Standing,
    command::AgentHello,
    framework_info::FrameworkInfo,
    lending::{LendingMode, LendingScope},
    limits::{Limit, LimitScope},
    maintenance::Maintenance,
    quota::Quota,
    reply::Refusal,
    volume::VolumeName,
};
use headroom_authorization::grant::Grant;
use headroom_types::{
    ids::{self, AgentId, FrameworkId},
    reservation::Parts,
    secrets::{SealedSecret, SecretId},
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, sync::Arc};
use thiserror::Error;

/// The format of all records. An allocator migrates a registry of a lower format, and refuses one of a higher format.
pub const FORMAT: u64 = 14;

/// Maximum size of a record's value. Every registry can store it.
pub const MAX_RECORD_BYTES: usize = 256 << 10;

/// One record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// A framework that may come back.
    Framework(FrameworkId, Box<FrameworkInfo>),
    /// The framework ended.
    FrameworkRemoved(FrameworkId),
    /// An agent that may come back.
    Agent(AgentId, KnownAgent),
    /// The agent was removed.
    AgentRemoved(AgentId),
    /// The `hostname` and `lends_only` of a node that was declared lost; none: it is back, or gone for good.
    LostAgent(AgentId, Option<KnownAgent>),
    /// What operators set of a role.
    Role {
        /// The role.
        name: String,
        /// The weight, in thousandths.
        weight_milli: u64,
        /// Whether lent resources are offered to its frameworks without their asking.
        opportunistic: bool,
        /// Whether its frameworks may ask for shares of GPUs.
        gpu_shares: bool,
    },
    /// The role has its defaults again.
    RoleReset(String),
    /// A role's quota.
    Quota(String, Quota),
    /// The role has no quota any more.
    QuotaRemoved(String),
    /// A limit of a role or user.
    Limit {
        /// Whose it is.
        scope: LimitScope,
        /// None: it is removed.
        limit: Option<Limit>,
        /// When its `max_time` was set, in milliseconds since 1970.
        time_set_unix_ms: Option<u64>,
    },
    /// An agent's dynamic reservations and volumes; empty: none.
    Reservations(AgentId, Parts),
    /// Destroyed volumes that an agent has not deleted yet; empty: none.
    Removing(AgentId, BTreeSet<VolumeName>),
    /// What operators decided about an agent; active: nothing.
    Standing(AgentId, Standing),
    /// A switch for lending.
    Lending(LendingScope, LendingMode),
    /// A part of the maintenance schedule, and which of its machines are down. The parts count from 0.
    Maintenance(u32, Maintenance),
    /// The numbers of removed agents and frameworks whose ids a lost registry assigned.
    Removed(BTreeSet<u64>),
    /// Whether callers from other machines must prove who they are, to allocators that prove the key with
    /// this fingerprint.
    Closing(Closing, String),
    /// What the key or secret with this fingerprint proves; none: nothing any more.
    Credential(String, Option<Credential>),
    /// What the principal with this name may do; none: nothing.
    Grant(String, Option<Box<Grant>>),
    /// The user ID of the principal with this name, for nodes that have no such account.
    PersonUid(String, u32),
    /// When an operator took this back, in seconds since 1970; none: it is forgotten.
    Revocation(Revoked, Option<u64>),
    /// A user's secret; none: it is deleted.
    Secret(SecretId, Option<SealedSecret>),
    /// A record of the allocator's job table, which the core does not read: its whole key, whose kind is `job` or
    /// begins with `job_`, and its JSON; none: it is removed.
    Job(String, Option<Arc<str>>),
}

/// What the registry stores of an agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownAgent {
    /// The node's name.
    pub hostname: String,
    /// [`crate::model::command::AgentHello::instance`].
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub instance: String,
    /// The first of [`crate::model::command::AgentHello::starts`], if a copy of the agent was seen.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub start: String,
    /// Starts of its copies that cannot be told from its own by the newest one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copies: Vec<String>,
    /// Whether it offered no guaranteed resources when it was last connected.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lends_only: bool,
}

impl From<&AgentHello> for KnownAgent {
    fn from(hello: &AgentHello) -> Self {
        let (hostname, instance) = (hello.hostname.clone(), hello.instance.clone());
        Self { hostname, instance, lends_only: hello.lends_only, ..Self::default() }
    }
}

impl From<&str> for KnownAgent {
    fn from(hostname: &str) -> Self {
        Self { hostname: hostname.to_owned(), ..Self::default() }
    }
}

/// A value that no record has.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("record {key:?} can't be read: {problem}")]
pub struct Unreadable {
    key: String,
    problem: String,
}

/// A record that the core can't take back.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("record {key:?} can't be restored: {problem}")]
pub struct NotRestored {
    /// The record's key.
    pub key: String,
    /// Why.
    pub problem: String,
}

impl Record {
    /// Under which key a registry stores it.
    #[must_use]
    pub fn key(&self) -> String {
        match self {
            Self::Framework(id, _) | Self::FrameworkRemoved(id) => format!("framework/{id}"),
            Self::Agent(id, _) | Self::AgentRemoved(id) => format!("agent/{id}"),
            Self::LostAgent(id, _) => format!("lost_agent/{id}"),
            Self::Reservations(id, _) => format!("reservations/{id}"),
            Self::Removing(id, _) => format!("removing/{id}"),
            Self::Maintenance(0, _) => "maintenance/schedule".to_owned(),
            Self::Maintenance(part, _) => format!("maintenance_part/{part}"),
            Self::Removed(_) => "removed/ids".to_owned(),
            Self::Closing(..) => "access/closing".to_owned(),
            Self::Credential(fingerprint, _) => format!("credential/{fingerprint}"),
            Self::Grant(name, _) => format!("grant/{name}"),
            Self::PersonUid(name, _) => format!("person_uid/{name}"),
            Self::Revocation(Revoked::Credential(key), _) => format!("revoked_credential/{key}"),
            Self::Revocation(Revoked::Rights(name), _) => format!("revoked_rights/{name}"),
            Self::Secret(SecretId { owner, name }, _) => format!("secret/{owner}/{name}"),
            Self::Job(key, _) => key.clone(),
            Self::Lending(LendingScope::Cluster, _) => "lending/cluster".to_owned(),
            Self::Lending(LendingScope::Agent(id), _) => format!("lending/agent/{id}"),
            Self::Lending(LendingScope::Role(name), _) => format!("lending/role/{name}"),
            Self::Limit { scope: LimitScope::Role(name), .. } => format!("limit/role/{name}"),
            Self::Limit { scope: LimitScope::User(name), .. } => format!("limit/user/{name}"),
            Self::Limit { scope: LimitScope::EachUser, .. } => "limit/each_user".to_owned(),
            Self::Standing(id, _) => format!("standing/{id}"),
            Self::Role { name, .. } | Self::RoleReset(name) => format!("role/{name}"),
            Self::Quota(name, _) | Self::QuotaRemoved(name) => format!("quota/{name}"),
        }
    }

    /// The value under that key, as JSON; none: the key is removed.
    #[must_use]
    pub fn value(&self) -> Option<Vec<u8>> {
        stored::write(self)
    }

    /// The record behind a key and its value.
    ///
    /// # Errors
    /// It is no record of this [`FORMAT`].
    pub fn read(key: &str, value: &[u8]) -> Result<Self, Unreadable> {
        stored::read(key, value).map_err(|problem| Unreadable { key: key.to_owned(), problem })
    }

    /// The highest epoch of the ids in it: ids of later epochs never collide with them.
    #[must_use]
    pub fn epoch(&self) -> u32 {
        match self {
            Self::Framework(id, _) | Self::FrameworkRemoved(id) => id.epoch(),
            Self::Agent(id, _)
            | Self::AgentRemoved(id)
            | Self::Reservations(id, _)
            | Self::LostAgent(id, _)
            | Self::Removing(id, _)
            | Self::Standing(id, _)
            | Self::Lending(LendingScope::Agent(id), _) => id.epoch(),
            Self::Role { .. }
            | Self::RoleReset(_)
            | Self::Quota(..)
            | Self::QuotaRemoved(_)
            | Self::Limit { .. }
            | Self::Lending(..)
            | Self::Maintenance(..)
            | Self::Closing(..)
            | Self::Credential(..)
            | Self::Grant(..)
            | Self::PersonUid(..)
            | Self::Revocation(..)
            | Self::Secret(..)
            | Self::Job(..) => 0,
            Self::Removed(ids) => ids.last().map_or(0, |id| ids::epoch(*id)),
        }
    }

    /// Records are restored in this order: each finds what it refers to.
    pub(crate) const fn order(&self) -> (u8, u32) {
        let kind = match self {
            Self::Role { .. } | Self::RoleReset(_) => 0,
            Self::Quota(..) | Self::QuotaRemoved(_) | Self::Limit { .. } => 1,
            Self::Framework(..) | Self::FrameworkRemoved(_) => 2,
            Self::Agent(..) | Self::AgentRemoved(_) => 3,
            Self::Reservations(..)
            | Self::LostAgent(..)
            | Self::Removing(..)
            | Self::Standing(..)
            | Self::Lending(..)
            | Self::Maintenance(..)
            | Self::Removed(_)
            | Self::Closing(..)
            | Self::Credential(..)
            | Self::Grant(..)
            | Self::PersonUid(..)
            | Self::Revocation(..)
            | Self::Secret(..)
            | Self::Job(..) => 4,
        };
        match self {
            Self::Maintenance(part, _) => (kind, *part),
            _ => (kind, 0),
        }
    }

    /// Checks that every registry can store it. The core must ask before it changes anything,
    /// because a commit that fails ends the term.
    pub(crate) fn check_size(&self) -> Result<(), Refusal> {
        if self.value().is_none_or(|value| value.len() <= MAX_RECORD_BYTES) {
            return Ok(());
        }
        let what = match self {
            Self::Agent(..) => "bytes of an agent's names",
            Self::Removing(..) => "bytes of names of volumes that an agent has to delete",
            Self::Grant(..) => "bytes of roles and users",
            _ => "bytes of reservations, volumes and their labels on an agent",
        };
        Err(Refusal::Bound { what, bound: MAX_RECORD_BYTES, hint: "use fewer or shorter ones" })
    }
}

/// Whether a framework that says `now` needs no new record after `before`.
#[must_use]
pub fn is_same_framework(before: &FrameworkInfo, now: &FrameworkInfo) -> bool {
    stored::StoredFramework::from(before) == stored::StoredFramework::from(now)
}
