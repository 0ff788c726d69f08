//! Operators' switches for lending: one for the cluster, one for each agent, one for each role.
//!
//! Frameworks of a role get lent resources of an agent only while all three switches are on.

use headroom_types::ids::AgentId;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    str::FromStr,
};

/// The position of a switch. Of two, the smaller one is the more restrictive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LendingMode {
    /// Nothing is lent.
    Off,
    /// Nothing is lent. The allocator shows what would be.
    Shadow,
    /// Idle resources are lent.
    #[default]
    On,
}

impl LendingMode {
    /// The word in settings and on the command line.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Shadow => "shadow",
            Self::On => "on",
        }
    }
}

impl fmt::Display for LendingMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}

impl FromStr for LendingMode {
    type Err = String;

    /// Also takes `true` and `false`, as the setting `lending.enabled` has them.
    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(on) = text.parse::<bool>() {
            return Ok(Self::from(on));
        }
        let all = [Self::Off, Self::Shadow, Self::On];
        let mode = all.into_iter().find(|mode| mode.word() == text);
        mode.ok_or_else(|| format!("{text:?} is none of on, shadow and off"))
    }
}

impl From<bool> for LendingMode {
    fn from(on: bool) -> Self {
        if on { Self::On } else { Self::Off }
    }
}

/// What a switch is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LendingScope {
    /// Everything.
    Cluster,
    /// What this agent lends.
    Agent(AgentId),
    /// What frameworks of this role, and of roles under it, are lent.
    Role(String),
}

/// All switches that operators have set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LendingSwitches {
    pub(crate) cluster: Option<LendingMode>,
    /// Agents whose switch is not on.
    pub(crate) agents: BTreeMap<AgentId, LendingMode>,
    /// Roles whose switch is off.
    pub(crate) roles: BTreeSet<String>,
}

impl LendingSwitches {
    /// An agent's own switch.
    #[must_use]
    pub fn agent(&self, id: AgentId) -> LendingMode {
        self.agents.get(&id).copied().unwrap_or_default()
    }

    /// Roles whose own switch is off.
    pub fn roles_off(&self) -> impl Iterator<Item = &str> {
        self.roles.iter().map(String::as_str)
    }

    pub(crate) fn set(&mut self, scope: LendingScope, mode: LendingMode) {
        match (scope, mode) {
            (LendingScope::Cluster, mode) => self.cluster = Some(mode),
            (LendingScope::Agent(id), LendingMode::On) => _ = self.agents.remove(&id),
            (LendingScope::Agent(id), mode) => _ = self.agents.insert(id, mode),
            (LendingScope::Role(name), LendingMode::On) => _ = self.roles.remove(&name),
            (LendingScope::Role(name), _) => _ = self.roles.insert(name),
        }
    }
}
