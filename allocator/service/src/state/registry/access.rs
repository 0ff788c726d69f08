//! What restoring a registry does to who is let in. A restore never opens a closed cluster, undoes no
//! revocation, and reports everybody who gets access or rights back.

use super::Content;
use crate::convert::access::{grant_out, members_out};
use headroom_allocator_core::{
    access::{Closing, Credential, Holder, Revoked},
    record::Record,
};
use headroom_proto::v1;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

/// Stands for the address of the members' port if a backup does not name it.
pub const ANY_ADDRESS: &str = "auto";

/// How a restored registry differs from the one that it replaces, or from none.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AccessReport {
    /// Whether callers from other machines must prove who they are.
    pub is_closed: bool,
    /// The backup is of an open cluster, but the replaced registry was closed.
    pub stays_closed: bool,
    /// Keys, tokens and invitations that the replaced registry lacks.
    pub returning: Vec<v1::Member>,
    /// Those that only the replaced registry has.
    pub lost: Vec<v1::Member>,
    /// All rights, by name.
    pub grants: BTreeMap<String, v1::Grant>,
    /// The names whose rights differ from those in the replaced registry.
    pub regranted: Vec<String>,
    /// Where the allocator will listen for members, if the restore has set that: an address or [`ANY_ADDRESS`].
    pub members_port: Option<String>,
}

/// The record that closes the cluster.
pub(super) fn closed(content: &Content) -> Option<&Record> {
    content.records.iter().find(|record| matches!(record, Record::Closing(Closing::Closed, _)))
}

fn credentials(content: &Content, now_s: u64) -> BTreeMap<String, Credential> {
    let valid = content.records.iter().filter_map(|record| match record {
        Record::Credential(key, Some(it)) if it.is_valid(now_s) => Some((key.clone(), it.clone())),
        _ => None,
    });
    valid.collect()
}

fn grants(content: &Content) -> BTreeMap<String, v1::Grant> {
    let grants = content.records.iter().filter_map(|record| match record {
        Record::Grant(name, Some(grant)) => Some((name.clone(), grant_out(grant))),
        _ => None,
    });
    grants.collect()
}

/// Makes `restored` as closed as `replaced`, and compares who gets in.
pub(super) fn reconcile(restored: &mut Content, replaced: &Content, now_s: u64) -> AccessReport {
    let stays_closed = closed(replaced).is_some() && closed(restored).is_none();
    if stays_closed {
        keep_closed(restored, replaced);
    }
    keep_revocations(restored, replaced);
    keep_secrets(restored, replaced);
    let only_in = |one: &Content, other: &Content| {
        let (mut one, other) = (credentials(one, now_s), credentials(other, now_s));
        one.retain(|key, _| !other.contains_key(key));
        members_out(one.iter())
    };
    let (rights, former) = (grants(restored), grants(replaced));
    let regranted = rights.iter().filter(|(name, grant)| former.get(*name) != Some(grant));
    AccessReport {
        is_closed: closed(restored).is_some(),
        stays_closed,
        returning: only_in(restored, replaced),
        lost: only_in(replaced, restored),
        regranted: regranted.map(|(name, _)| name.clone()).collect(),
        grants: rights,
        members_port: None,
    }
}

/// The nodes' keys come along: an open cluster's backup lacks them, and all nodes would be refused.
fn keep_closed(restored: &mut Content, replaced: &Content) {
    take_from_replaced(restored, replaced, |record| {
        matches!(
            record,
            Record::Closing(..)
                | Record::Credential(_, Some(Credential { holder: Holder::Node { .. }, .. }))
        )
    });
}

fn revocations(content: &Content) -> BTreeMap<Revoked, u64> {
    let all = content.records.iter().filter_map(|record| match record {
        Record::Revocation(revoked, Some(since_s)) => Some((revoked.clone(), *since_s)),
        _ => None,
    });
    all.collect()
}

/// What was revoked after the backup stays as it is now.
fn keep_revocations(restored: &mut Content, replaced: &Content) {
    let known = revocations(restored);
    let mut later = revocations(replaced);
    later.retain(|revoked, since_s| known.get(revoked).is_none_or(|known_s| known_s < since_s));
    take_from_replaced(restored, replaced, |record| {
        later.contains_key(&match record {
            Record::Revocation(revoked, _) => revoked.clone(),
            Record::Credential(key, _) => Revoked::Credential(key.clone()),
            Record::Grant(name, _) => Revoked::Rights(name.clone()),
            Record::Secret(id, _) => Revoked::Rights(id.owner.clone()),
            _ => return false,
        })
    });
}

/// A secret that was deleted or replaced must not come back. Only owners whom `replaced` does not know get the backup's.
fn keep_secrets(restored: &mut Content, replaced: &Content) {
    let owners = |content: &Content| {
        let owners = content.records.iter().filter_map(|record| match record {
            Record::Grant(name, _) => Some(name.clone()),
            Record::Secret(id, _) => Some(id.owner.clone()),
            _ => None,
        });
        owners.collect::<BTreeSet<_>>()
    };
    let in_backup = owners(restored);
    let mut known = owners(replaced);
    // A name that the backup lacks is free again, and its next holder must not get them.
    known.retain(|owner| in_backup.contains(owner) || owner.starts_with("user:"));
    take_from_replaced(
        restored,
        replaced,
        |record| matches!(record, Record::Secret(id, _) if known.contains(&id.owner)),
    );
}

/// Gives `restored` such records of `replaced` in place of its own.
fn take_from_replaced(
    restored: &mut Content,
    replaced: &Content,
    is_taken: impl Fn(&Record) -> bool,
) {
    for record in restored.records.extract_if(.., |record| is_taken(record)) {
        restored.values.remove(&record.key());
    }
    for record in replaced.records.iter().filter(|record| is_taken(record)) {
        let key = record.key();
        restored.values.extend(replaced.values.get(&key).map(|value| (key.clone(), value.clone())));
        restored.records.push(record.clone());
    }
}

/// Where the members of a closed cluster expect its allocator. `None`: it has none on other machines.
pub(super) fn members_port(restored: &Content, now_s: u64) -> Option<String> {
    closed(restored)?;
    let members = credentials(restored, now_s).into_values().filter_map(|credential| {
        let address = match credential.listen.parse::<SocketAddr>() {
            Ok(address) if address.ip().to_canonical().is_loopback() => return None,
            Ok(address) => Some(address.to_string()),
            // A token may serve a tool of this machine.
            Err(_) if matches!(credential.holder, Holder::Token { .. }) => return None,
            Err(_) => None,
        };
        // An unused invitation may have named the wrong address.
        let has_joined = !matches!(credential.holder, Holder::Guest { .. });
        Some((address.is_some(), has_joined, credential.since_s, address))
    });
    let (.., address) = members.max()?;
    Some(address.unwrap_or_else(|| ANY_ADDRESS.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLOSED: &str = r#"access/closing {"closing":"closed","cluster":"k"}"#;
    const NODE: &str = r#"credential/n {"holder":"node","hostname":"n1"}"#;
    const EVE: &str = r#"credential/e {"holder":"person","name":"eve"}"#;
    const TOKEN: &str = r#"credential/t {"holder":"token","name":"ci"}"#;

    fn content(records: &[&str]) -> Content {
        let records = records.iter().filter_map(|record| record.split_once(' '));
        let values = records.map(|(key, value)| (key.to_owned(), value.as_bytes().to_vec()));
        Content { values: values.collect(), ..Content::default() }.with_records().expect("records")
    }

    #[test]
    fn an_open_backup_leaves_the_cluster_closed_and_its_nodes_members() {
        let open = r#"access/closing {"closing":"warn","cluster":"k"}"#;
        let mut restored = content(&[open, EVE, r#"grant/eve {"operator":true}"#]);
        let report = reconcile(&mut restored, &content(&[CLOSED, NODE, TOKEN]), 5);
        assert!(report.is_closed && report.stays_closed && report.grants["eve"].operator);
        let names = |members: &[v1::Member]| members.iter().map(|it| it.name.clone()).collect();
        let named: [Vec<_>; 3] = [names(&report.returning), names(&report.lost), report.regranted];
        assert_eq!(named, [["eve"], ["ci"], ["eve"]]);
        let stored = restored.with_records().expect("records");
        assert!(closed(&stored).is_some() && credentials(&stored, 5).keys().eq(["e", "n"]));
    }

    #[test]
    fn what_was_revoked_after_a_backup_stays_revoked() {
        let mut restored = content(&[
            EVE,
            TOKEN,
            r#"grant/eve {"viewer":true}"#,
            r#"secret/eve/KEY {"sealed":"x","since_s":1}"#,
            r#"grant/ci {"operator":true}"#,
            "revoked_rights/ci 3",
            r#"grant/dan {"docker":true}"#,
            "revoked_rights/dan 2",
        ]);
        let replaced = content(&[
            "revoked_credential/e 4",
            "revoked_rights/eve 4",
            r#"grant/ci {"viewer":true}"#,
            "revoked_rights/ci 4",
            "revoked_rights/dan 2",
        ]);
        let report = reconcile(&mut restored, &replaced, 5);
        assert!(report.grants.keys().eq(["ci", "dan"]) && !report.grants["ci"].operator);
        let stored = restored.with_records().expect("records");
        assert!(credentials(&stored, 5).keys().eq(["t"]));
        assert!(!stored.values.contains_key("secret/eve/KEY"));
        assert_eq!(revocations(&stored), revocations(&replaced));
    }

    #[test]
    fn secrets_stay_as_they_are_for_owners_who_are_still_known() {
        let secret = |id, value| format!(r#"secret/{id} {{"sealed":"{value}","since_s":1}}"#);
        let backup = ["ann/DELETED", "bob/KEY", "lost/KEY"].map(|id| secret(id, "old"));
        let mut restored = content(&backup.each_ref().map(String::as_str));
        let replaced = content(&[
            r#"grant/ann {"viewer":true}"#,
            &secret("bob/KEY", "new"),
            &secret("later/KEY", "new"),
        ]);
        reconcile(&mut restored, &replaced, 5);
        assert!(restored.values.keys().eq(["secret/bob/KEY", "secret/lost/KEY"]));
        assert_eq!(restored.values["secret/bob/KEY"], replaced.values["secret/bob/KEY"]);
    }

    #[test]
    fn a_port_opens_only_for_members_on_other_machines() {
        let port = |records: &[&str]| members_port(&content(records), 5);
        let at = |address| NODE.replace('}', &format!(r#","listen":"{address}"}}"#));
        let unused =
            r#"credential/i {"holder":"guest","guest":"node","since_s":4,"listen":"10.9.9.9:1"}"#;
        assert_eq!(port(&[CLOSED, EVE, &at("10.0.0.1:6000"), unused]).unwrap(), "10.0.0.1:6000");
        assert_eq!(port(&[CLOSED, NODE]).unwrap(), ANY_ADDRESS);
        assert_eq!(port(&[CLOSED, TOKEN, &at("127.0.0.1:5050")]), None);
        assert_eq!(port(&[&at("10.0.0.1:6000")]), None, "the cluster is open");
    }
}
