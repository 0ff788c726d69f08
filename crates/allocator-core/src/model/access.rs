//! Whom the allocator lets in from other machines: keys and secrets by their fingerprints, and what
//! their owners may do. The core never sees a key or the value of a secret.

use headroom_authorization::grant::Grant;
use headroom_types::{
    ids::AgentId,
    secrets::{SealedSecret, SecretId},
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Maximum number of keys, tokens and open invitations.
pub const MAX_CREDENTIALS: usize = 50_000;
/// Maximum number of keys that are kept for agents that are gone. Then those of the oldest agents go.
pub const MAX_GONE_KEYS: usize = 10_000;
/// Maximum number of people, frameworks and users with rights of their own.
pub const MAX_GRANTS: usize = 10_000;
/// Maximum number of revocations that are remembered. Then the oldest one is forgotten.
pub const MAX_REVOCATIONS: usize = 50_000;
/// Maximum number of principals who get a user ID. The tasks of further ones need accounts on the nodes.
pub const MAX_PERSON_UIDS: usize = 50_000;
/// Maximum length of a principal's name, in bytes.
pub const MAX_NAME_BYTES: usize = 128;

/// Whether callers from other machines must prove who they are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Closing {
    /// Everybody who reaches the allocator is an operator.
    #[default]
    Open,
    /// Everybody is let in, and callers that [`Closing::Closed`] would refuse are counted.
    Warn,
    /// Callers from other machines must prove who they are.
    Closed,
}

/// All of it. The state shares it with its readers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// Whether proof is asked for. `None`: nobody has decided.
    pub closing: Option<Closing>,
    /// The fingerprint of the cluster's key, since somebody has decided. Only allocators that have it
    /// can lead a closed cluster.
    pub cluster: String,
    /// By the fingerprint of the key or secret.
    pub credentials: BTreeMap<String, Credential>,
    /// Rights by the name of a person, a framework's token, or a user of the machine.
    pub grants: BTreeMap<String, Grant>,
    /// By the name of a principal: one of [`headroom_authorization::grant::PERSON_UIDS`].
    pub uids: BTreeMap<String, u32>,
    /// What operators have taken back, and when, in seconds since 1970. A restored backup does not bring it back.
    pub revocations: BTreeMap<Revoked, u64>,
    /// The secrets that jobs can name.
    pub secrets: BTreeMap<SecretId, SealedSecret>,
    /// The keys of agents.
    pub(crate) keys: BTreeMap<AgentId, String>,
}

/// What an operator has taken back.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Revoked {
    /// The key or token with this fingerprint.
    Credential(String),
    /// Some or all rights of this name.
    Rights(String),
}

/// What a key or a secret proves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credential {
    /// Whose it is.
    #[serde(flatten)]
    pub holder: Holder,
    /// It counts until then, in seconds since 1970. `None`: for ever.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_s: Option<u64>,
    /// Who made it.
    #[serde(default)]
    pub by: String,
    /// When, in seconds since 1970.
    #[serde(default)]
    pub since_s: u64,
    /// The address on which the allocator listened for members then, so that a restored one can listen there
    /// again. Empty: unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub listen: String,
}

impl Credential {
    /// The key of a gone agent has expired, so every check of validity refuses it.
    pub(crate) const GONE: Option<u64> = Some(0);

    /// Whether it is the key of an agent that is gone for good. Its only use is to tell the agent so.
    #[must_use]
    pub fn is_of_gone_agent(&self) -> bool {
        matches!(self.holder, Holder::Node { .. }) && self.until_s == Self::GONE
    }

    /// Whether it makes its holder a member, or an invited guest, at this time.
    #[must_use]
    pub fn is_valid(&self, now_s: u64) -> bool {
        self.until_s.is_none_or(|until| now_s < until)
    }
}

/// Whose a credential is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "holder", rename_all = "snake_case")]
pub enum Holder {
    /// A member that runs tasks.
    Node {
        /// Its name when it joined.
        hostname: String,
        /// The agent that has proved it. No other one can.
        #[serde(default, with = "agent_text", skip_serializing_if = "Option::is_none")]
        agent: Option<AgentId>,
    },
    /// A person's key or browser. [`Access::grants`] says what they may do.
    Person {
        /// The principal's name.
        name: String,
    },
    /// A framework's token, likewise.
    Token {
        /// The principal's name.
        name: String,
    },
    /// An invitation: whoever has the secret becomes this.
    Guest {
        /// As what.
        guest: Guest,
        /// How many may join.
        #[serde(default, skip_serializing_if = "Terms::is_default")]
        terms: Terms,
    },
}

/// The terms of an invitation for nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Terms {
    /// How many machines may join.
    pub count: u32,
    /// How many have.
    pub used: u32,
    /// Whether they only lend. The invitation's text tells them, so this is only for listings.
    pub lend_only: bool,
}

impl Default for Terms {
    fn default() -> Self {
        Self { count: 1, used: 0, lend_only: false }
    }
}

impl Terms {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// What an invitation makes of whoever has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Guest {
    /// A node.
    Node,
    /// Another allocator, which gets the cluster's key.
    Allocator,
    /// This person.
    Person(String),
}

/// A change by an operator, or by a guest.
#[derive(Clone, Debug)]
pub enum AccessChange {
    /// Whether proof is asked for, by allocators with this key.
    Close(Closing, String),
    /// New credentials, by their fingerprints. One that is there is replaced.
    Admit(Vec<(String, Credential)>),
    /// A guest becomes a member. That takes one use of the invitation.
    Join(Box<Joining>),
    /// These credentials prove nothing any more.
    Expel(Vec<String>),
    /// What a principal may do; none: nothing.
    Grant(String, Option<Grant>),
    /// Remembers that these are taken back at this time, in seconds since 1970.
    NoteRevocations(Vec<Revoked>, u64),
    /// Stores a secret; none: deletes it.
    Secret(SecretId, Option<SealedSecret>),
}

/// A guest with an invitation.
#[derive(Clone, Debug)]
pub struct Joining {
    /// The fingerprint of the invitation's secret.
    pub invitation: String,
    /// The fingerprint of the guest's own key.
    pub key: String,
    /// The guest's machine.
    pub hostname: String,
    /// The agent that it has been, with the name that only that agent knows: it gets a new key.
    pub agent: Option<(AgentId, String)>,
    /// How long a browser is signed in; none: for ever.
    pub until_s: Option<u64>,
    /// The time, in seconds since 1970.
    pub now_s: u64,
}

impl Access {
    /// In the order of their names.
    pub fn secrets_of<'a>(
        &'a self,
        owner: &'a str,
    ) -> impl Iterator<Item = (&'a SecretId, &'a SealedSecret)> {
        let first = SecretId { owner: owner.to_owned(), name: String::new() };
        self.secrets.range(first..).take_while(move |(id, _)| id.owner == owner)
    }

    /// What a fingerprint proves now. The key of a gone agent still proves who has to be dismissed.
    #[must_use]
    pub fn find(&self, fingerprint: &str, now_s: u64) -> Option<&Credential> {
        let found = self.credentials.get(fingerprint);
        found.filter(|credential| credential.is_valid(now_s) || credential.is_of_gone_agent())
    }

    /// Whether callers from other machines must prove who they are.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.closing == Some(Closing::Closed)
    }

    /// Whether an agent has proved a key before.
    #[must_use]
    pub fn has_key(&self, agent: AgentId) -> bool {
        self.keys.contains_key(&agent)
    }

    pub(crate) fn insert(&mut self, fingerprint: String, credential: Credential) {
        if let Holder::Node { agent: Some(agent), .. } = &credential.holder {
            self.keys.insert(*agent, fingerprint.clone());
        }
        self.credentials.insert(fingerprint, credential);
    }

    pub(crate) fn remove(&mut self, fingerprint: &str) -> Option<Credential> {
        let removed = self.credentials.remove(fingerprint)?;
        if let Holder::Node { agent: Some(agent), .. } = &removed.holder
            && self.keys.get(agent).is_some_and(|key| key == fingerprint)
        {
            self.keys.remove(agent);
        }
        Some(removed)
    }
}

/// An agent's id as people see it.
mod agent_text {
    use super::AgentId;
    use serde::{Deserialize as _, Deserializer, Serializer, de::Error as _};

    #[allow(clippy::ref_option, reason = "serde passes a reference to the field")]
    pub(super) fn serialize<S: Serializer>(
        agent: &Option<AgentId>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        match agent {
            Some(agent) => serializer.collect_str(agent),
            None => serializer.serialize_none(),
        }
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<AgentId>, D::Error> {
        let text = Option::<String>::deserialize(deserializer)?;
        text.map(|text| text.parse().map_err(D::Error::custom)).transpose()
    }
}

#[cfg(test)]
mod tests;
