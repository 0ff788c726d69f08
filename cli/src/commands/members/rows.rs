//! Whom the cluster knows, for people and as JSON.

use std::collections::BTreeSet;
use std::fmt;

use headroom_proto::v1::{AccessState, Grant, Granted};
use headroom_server::clock::since_1970;
use serde::Serialize;

use crate::duration;

#[derive(Clone, Default, Serialize)]
pub(crate) struct Row {
    pub(crate) name: String,
    pub(crate) kind: String,
    pub(crate) rights: String,
    pub(crate) fingerprint: String,
    pub(crate) by: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) since_unix_s: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) until_unix_s: Option<u64>,
    /// For `headroom revoke`; empty for rights without a credential.
    pub(crate) id: String,
    /// Of an invitation.
    #[serde(skip_serializing_if = "Option::is_none")]
    uses_left: Option<u32>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    lend_only: bool,
}

impl Row {
    /// The rights, or the terms of an invitation.
    pub(crate) fn may(&self) -> String {
        let Some(uses) = self.uses_left else { return self.rights.clone() };
        let left_s = self.until_unix_s.unwrap_or(0).saturating_sub(since_1970().as_secs());
        let how = if self.lend_only { ", lend-only" } else { "" };
        let then = if self.rights.is_empty() { "" } else { "; then " };
        let times = if uses == 1 { "once".to_owned() } else { format!("{uses} times") };
        format!(
            "join {times} within {}{how}{then}{}",
            duration::short(left_s.saturating_mul(1_000)),
            self.rights
        )
    }
}

/// One line, such as `token ci (1f0c3a9be27d, by root): roles eng`.
impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, name, id, by, .. } = self;
        write!(f, "{kind}{} {name}", if kind == "invitation" { " for" } else { "" })?;
        if !id.is_empty() {
            write!(f, " ({id}, by {by})")?;
        }
        let may = self.may();
        if may.is_empty() { Ok(()) } else { write!(f, ": {may}") }
    }
}

/// Everybody with a credential or a right, by kind and name.
pub(crate) fn rows(state: AccessState) -> Vec<Row> {
    let grants = state.grants;
    let rights = |name: &str| {
        let granted = grants.iter().find(|granted| granted.name == name);
        granted.and_then(|granted| granted.grant.clone()).map(|grant| describe(&grant))
    };
    let mut rows: Vec<_> = state
        .members
        .into_iter()
        .map(|member| Row {
            rights: match member.kind.as_str() {
                "person" | "token" => rights(&member.name).unwrap_or_else(|| "view".to_owned()),
                "invitation" => rights(&member.name).unwrap_or_default(),
                _ => String::new(),
            },
            id: member.id,
            uses_left: Some(member.uses_left).filter(|uses| *uses > 0),
            lend_only: member.lend_only,
            name: member.name,
            kind: member.kind,
            fingerprint: member.fingerprint,
            by: member.by,
            since_unix_s: Some(member.since_unix_s),
            until_unix_s: Some(member.until_unix_s).filter(|until| *until > 0),
        })
        .collect();
    let known: BTreeSet<_> =
        rows.iter().filter(|row| row.kind != "node").map(|row| row.name.clone()).collect();
    let others = grants.iter().filter(|granted| !known.contains(&granted.name));
    // Users of the allocator's machine, and principals of Mesos' file.
    rows.extend(others.map(|Granted { name, grant }| Row {
        name: name.clone(),
        kind: if name.starts_with("user:") { "user" } else { "right" }.to_owned(),
        rights: describe(&grant.clone().unwrap_or_default()),
        ..Row::default()
    }));
    rows.sort_by(|a, b| (&a.kind, &a.name).cmp(&(&b.kind, &b.name)));
    rows
}

/// What somebody may do, in words.
pub(crate) fn describe(grant: &Grant) -> String {
    if grant.operator {
        return "everything".to_owned();
    }
    let list = |what: &str, names: &[String]| {
        (!names.is_empty()).then(|| format!("{what} {}", names.join(", ")))
    };
    let flags = [(grant.viewer, "see all"), (grant.docker, "use Docker")];
    let flags = flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, word)| word.to_owned());
    let lists = [list("roles", &grant.roles), list("users", &grant.users)];
    let all: Vec<_> = flags.chain(lists.into_iter().flatten()).collect();
    if all.is_empty() { "view".to_owned() } else { all.join("; ") }
}
