//! What `revoke` takes back: all that a person or framework has, one node's key, or one credential by its id.

use super::AccessService;
use headroom_allocator_core::access::{Access, AccessChange, Credential, Guest, Holder, Revoked};
use headroom_allocator_service::{
    access::now_s,
    convert::{
        access::{credential_id, guest_name, members_out},
        count,
    },
};
use headroom_authorization::grant::Grant;
use headroom_proto::v1;
use headroom_server::log::AUDIT;
use std::time::{Duration, UNIX_EPOCH};
use tonic::Status;
use tracing::info;

type Credentials<'a> = Vec<(&'a String, &'a Credential)>;

/// What a name stands for.
#[derive(Debug, Default)]
struct Selection<'a> {
    revoked: Credentials<'a>,
    /// Whether it is a principal's name, who also loses all rights.
    is_principal: bool,
    /// Nodes with the principal's name.
    kept: Credentials<'a>,
}

impl AccessService {
    pub(super) async fn revoke_named(&self, name: &str) -> Result<v1::RevokeResponse, Status> {
        if let Some(file) = self.socket.rules.file_of(name) {
            return Err(Status::failed_precondition(format!(
                "{name} stands in {}: take it out there, and it is no longer valid within seconds",
                file.display()
            )));
        }
        let access = self.driver.access();
        let Selection { revoked, is_principal, kept } = select(&access, name, now_s())?;
        let members = members_out(revoked.iter().copied());
        let credentials = count(members.len());
        let fingerprints = revoked.iter().map(|(fingerprint, _)| (*fingerprint).clone());
        let keys = fingerprints.clone().map(Revoked::Credential);
        let rights = is_principal.then(|| Revoked::Rights(name.to_owned()));
        self.change(AccessChange::NoteRevocations(keys.chain(rights).collect(), now_s())).await?;
        self.change(AccessChange::Expel(fingerprints.collect())).await?;
        for (id, _) in access.secrets_of(name).filter(|_| is_principal) {
            self.change(AccessChange::Secret(id.clone(), None)).await?;
        }
        if is_principal && access.grants.contains_key(name) {
            self.change(AccessChange::Grant(name.to_owned(), None)).await?;
        }
        info!(target: AUDIT, name, credentials, "an operator has revoked all that somebody had");
        Ok(v1::RevokeResponse {
            credentials,
            revoked: members,
            principal: if is_principal { name.to_owned() } else { String::new() },
            kept: members_out(kept.into_iter()),
        })
    }

    /// Sets the rights of a name. If it loses any, a restored backup does not bring those back.
    pub(super) async fn set_rights(&self, name: &str, grant: Option<Grant>) -> Result<(), Status> {
        let before = self.driver.access().grants.get(name).cloned().unwrap_or_default();
        if !grant.clone().unwrap_or_default().includes(&before) {
            let revoked = vec![Revoked::Rights(name.to_owned())];
            self.change(AccessChange::NoteRevocations(revoked, now_s())).await?;
        }
        self.change(AccessChange::Grant(name.to_owned(), grant)).await
    }

    /// Jobs belong to a name, so whoever gets that of a revoked principal would get their jobs.
    pub(super) async fn check_no_inheritance(&self, name: &str) -> Result<(), Status> {
        let access = self.driver.access();
        let has_holder = self.socket.rules.file_of(name).is_some()
            || access.credentials.values().any(|it| principal_of(it) == Some(name));
        let has_all_rights = access.grants.contains_key(name)
            && !access.revocations.contains_key(&Revoked::Rights(name.to_owned()));
        if has_holder || has_all_rights || name.is_empty() {
            return Ok(());
        }
        let principal = name.to_owned();
        let count = self.driver.peek_jobs(move |state, jobs| {
            let of_jobs = jobs.engine.all_below(u64::MAX).map(|job| &job.summary().principal);
            let others = state.frameworks.values().filter(|it| !it.info.is_job);
            of_jobs
                .chain(others.map(|it| &it.info.principal))
                .filter(|it| **it == principal)
                .count()
        });
        match count.await? {
            0 => Ok(()),
            count => Err(Status::failed_precondition(format!(
                "an earlier holder of the name {name} has left {count} job(s), and the next one would get their \
                 variables, logs and results; choose another name, or add --inherit if it is the same person"
            ))),
        }
    }
}

/// Nodes choose their own names, so ids and principals come first: no node can shield either.
fn select<'a>(access: &'a Access, wanted: &str, now_s: u64) -> Result<Selection<'a>, Status> {
    let matching = |is_meant: &dyn Fn(&str, &Credential) -> bool| -> Credentials<'a> {
        // A gone agent's key admits nobody, and is needed to tell the agent that it is gone.
        let all = access.credentials.iter().filter(|(_, it)| !it.is_of_gone_agent());
        all.filter(|(fingerprint, credential)| is_meant(fingerprint, credential)).collect()
    };
    let only = |revoked| Ok(Selection { revoked, ..Selection::default() });
    if let [(key, one)] = matching(&|key, _| key == wanted || credential_id(key) == wanted)[..] {
        return only(matching(&|other, credential| other == key || is_one_with(one, credential)));
    }
    let nodes = matching(&|_, credential| {
        matches!(&credential.holder, Holder::Node { hostname, agent }
            if hostname == wanted || agent.is_some_and(|agent| agent.to_string() == wanted))
    });
    let theirs = matching(&|_, credential| principal_of(credential) == Some(wanted));
    if !theirs.is_empty() || access.grants.contains_key(wanted) {
        return Ok(Selection { revoked: theirs, is_principal: true, kept: nodes });
    }
    let invitations = matching(&|_, credential| {
        credential.is_valid(now_s)
            && matches!(&credential.holder, Holder::Guest { guest, .. } if guest_name(guest) == wanted)
    });
    match nodes.len() {
        _ if !invitations.is_empty() => only(invitations),
        0 => Err(Status::not_found(format!(
            "nobody named {wanted:?} has a key, token or right; `headroom members` lists names and ids"
        ))),
        1 => only(nodes),
        _ => Err(ambiguous(wanted, nodes)),
    }
}

fn principal_of(credential: &Credential) -> Option<&str> {
    match &credential.holder {
        Holder::Person { name }
        | Holder::Token { name }
        | Holder::Guest { guest: Guest::Person(name), .. } => Some(name),
        Holder::Node { .. } | Holder::Guest { .. } => None,
    }
}

/// A token has two fingerprints, and a person is invited with a command and a link.
fn is_one_with(one: &Credential, other: &Credential) -> bool {
    match one.holder {
        Holder::Token { .. } => one.holder == other.holder && one.since_s == other.since_s,
        Holder::Guest { guest: Guest::Person(_), .. } => one.holder == other.holder,
        _ => false,
    }
}

/// A machine that was installed again has joined with a second key.
fn ambiguous(name: &str, mut nodes: Credentials<'_>) -> Status {
    nodes.sort_by_key(|(_, credential)| credential.since_s);
    let nodes = members_out(nodes.into_iter()).into_iter().map(|node| {
        let joined = UNIX_EPOCH + Duration::from_secs(node.since_unix_s);
        let agent = if node.agent_id.is_empty() { "not started" } else { &node.agent_id };
        format!("{} (agent {agent}, joined {})", node.id, humantime::format_rfc3339_seconds(joined))
    });
    Status::failed_precondition(format!(
        "several nodes have joined as {name:?}; revoke one by its id: {}",
        nodes.collect::<Vec<_>>().join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn access() -> Access {
        let mut access = Access::default();
        for (key, stored) in [
            ("old", r#""node","hostname":"web","agent":"A1-1""#),
            ("new", r#""node","hostname":"web","agent":"A1-2""#),
            ("gone", r#""node","hostname":"db","agent":"A1-3","until_s":0"#),
            ("db", r#""node","hostname":"db""#),
            ("namesake", r#""node","hostname":"ann""#),
            ("laptop", r#""person","name":"ann""#),
            ("line", r#""guest","guest":{"person":"ann"}"#),
            ("link", r#""guest","guest":{"person":"ann"}"#),
            ("nodes", r#""guest","guest":"node""#),
            ("key", r#""token","name":"ci","since_s":1"#),
            ("secret", r#""token","name":"ci","since_s":1"#),
            ("next", r#""token","name":"ci","since_s":2"#),
        ] {
            let credential = serde_json::from_str(&format!(r#"{{"holder":{stored}}}"#));
            access.credentials.insert(format!("#{key}"), credential.expect(key));
        }
        access
    }

    #[test]
    fn a_name_or_id_takes_back_only_what_it_means() {
        let access = access();
        for (name, revoked, is_principal) in [
            ("A1-1", "#old", false),
            ("db", "#db", false),
            ("ann", "#laptop#line#link", true),
            ("#laptop", "#laptop", false),
            ("#link", "#line#link", false),
            ("a node", "#nodes", false),
            ("#key", "#key#secret", false),
            ("ci", "#key#next#secret", true),
        ] {
            let selected = select(&access, name, 5).expect(name);
            let keys: String = selected.revoked.iter().map(|(key, _)| key.as_str()).collect();
            assert_eq!((keys.as_str(), selected.is_principal), (revoked, is_principal), "{name}");
        }
        let refused = select(&access, "web", 5).expect_err("two nodes");
        assert!(
            ["#old (agent A1-1", "#new (agent A1-2"]
                .iter()
                .all(|it| refused.message().contains(it))
        );
        assert_eq!(select(&access, "A1-3", 5).expect_err("gone").code(), tonic::Code::NotFound);
    }
}
