//! An agent's node, as frameworks see it.

use crate::model::domain::Domain;
use std::collections::BTreeMap;

/// An agent's node as frameworks see it; all offers of the agent share it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Node {
    /// The hostname.
    pub hostname: String,
    /// Texts by which frameworks choose.
    pub attributes: BTreeMap<String, String>,
    /// Where it stands, if it says so.
    pub domain: Option<Domain>,
    /// The IPv4 address; empty: unknown.
    pub ip: String,
    /// When it is not to be counted on, if that is known.
    pub unavailability: Option<Unavailability>,
}

/// When a machine is not to be counted on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unavailability {
    /// Nanoseconds since 1970.
    pub start_ns: i64,
    /// Nanoseconds; none: nobody knows how long.
    pub duration_ns: Option<i64>,
}
