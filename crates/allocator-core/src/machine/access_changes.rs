//! Members join and leave, and principals get rights.

use crate::{
    machine::Machine,
    model::{
        access::{
            Access, AccessChange, Credential, Guest, Holder, Joining, MAX_CREDENTIALS,
            MAX_GONE_KEYS, MAX_GRANTS, MAX_NAME_BYTES, MAX_PERSON_UIDS, MAX_REVOCATIONS, Revoked,
            Terms,
        },
        effect::Effect,
        hello::AgentHello,
        record::Record,
        reply::{Refusal, Reply},
    },
};
use headroom_authorization::grant::{Grant, PERSON_UIDS};
use headroom_types::{
    ids::AgentId,
    secrets::{MAX_SECRETS_OF_OWNER, SealedSecret, SecretId},
};
use std::{collections::BTreeSet, sync::Arc};

const TOO_MANY: Refusal = Refusal::Bound {
    what: "keys, tokens and invitations",
    bound: MAX_CREDENTIALS,
    hint: "revoke some",
};

impl Machine {
    pub(crate) fn change_access(
        &mut self,
        change: AccessChange,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        match change {
            AccessChange::Close(closing, cluster) => {
                self.enter_access_record(Record::Closing(closing, cluster), effects);
            }
            AccessChange::Admit(credentials) => self.admit(credentials, effects)?,
            AccessChange::Join(joining) => self.join(*joining, effects)?,
            AccessChange::Expel(fingerprints) => {
                fingerprints.iter().for_each(|fingerprint| self.expel(fingerprint, effects));
            }
            AccessChange::Grant(name, grant) => self.grant(name, grant, effects)?,
            AccessChange::NoteRevocations(all, now_s) => {
                all.into_iter().for_each(|revoked| self.note_revocation(revoked, now_s, effects));
            }
            AccessChange::Secret(id, secret) => self.set_secret(id, secret, effects)?,
        }
        Ok(Reply::Done)
    }

    /// Readers keep the former state.
    fn access(&mut self) -> &mut Access {
        Arc::make_mut(&mut self.state.access)
    }

    fn admit(
        &mut self,
        credentials: Vec<(String, Credential)>,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        let known = &self.state.access.credentials;
        let new = credentials.iter().filter(|(id, _)| !known.contains_key(id)).count();
        if known.len() + new > MAX_CREDENTIALS {
            return Err(TOO_MANY);
        }
        for (_, credential) in &credentials {
            if let Holder::Person { name }
            | Holder::Token { name }
            | Holder::Guest { guest: Guest::Person(name), .. } = &credential.holder
            {
                check_name(name)?;
            }
        }
        for (fingerprint, credential) in credentials {
            self.enter_credential(fingerprint, credential, effects);
        }
        Ok(())
    }

    fn enter_credential(
        &mut self,
        fingerprint: String,
        credential: Credential,
        effects: &mut Vec<Effect>,
    ) {
        // An agent has one key, and a key one agent.
        if let Holder::Node { agent: Some(agent), .. } = &credential.holder
            && let Some(former) = self.state.access.keys.get(agent).cloned()
            && former != fingerprint
        {
            self.expel(&former, effects);
        }
        let record = Record::Credential(fingerprint.clone(), Some(credential.clone()));
        effects.push(Effect::Persist(record));
        self.access().remove(&fingerprint);
        self.access().insert(fingerprint, credential);
    }

    fn expel(&mut self, fingerprint: &str, effects: &mut Vec<Effect>) {
        if self.access().remove(fingerprint).is_some() {
            let record = Record::Credential(fingerprint.to_owned(), None);
            effects.push(Effect::Persist(record));
        }
    }

    fn join(&mut self, joining: Joining, effects: &mut Vec<Effect>) -> Result<(), Refusal> {
        let Joining { invitation, key, hostname, agent, until_s: own_end, now_s } = joining;
        let invited = self.state.access.credentials.get(&invitation).cloned();
        let Some(Credential {
            holder: Holder::Guest { guest, terms }, until_s, by, listen, ..
        }) = invited
        else {
            let hint = "it was used up or cancelled, or is of another cluster: `headroom invite` makes a new one";
            return Err(Refusal::Invalid(format!("this invitation is no longer valid; {hint}")));
        };
        if let Some(until_s) = until_s.filter(|until_s| *until_s <= now_s) {
            return Err(Refusal::InvitationOver { until_s, now_s });
        }
        let holder = match guest {
            Guest::Node => {
                let agent = agent.filter(|(id, instance)| self.is_agent(*id, instance));
                Holder::Node { hostname, agent: agent.map(|(id, _)| id) }
            }
            // The cluster's key is all that it needs.
            Guest::Allocator => {
                self.expel(&invitation, effects);
                return Ok(());
            }
            Guest::Person(name) => Holder::Person { name },
        };
        self.use_invitation(invitation, terms, &key, effects)?;
        let credential = Credential { holder, until_s: own_end, by, since_s: now_s, listen };
        self.enter_credential(key, credential, effects);
        Ok(())
    }

    /// Counts one use by the holder of `key`. The last use removes the invitation.
    fn use_invitation(
        &mut self,
        invitation: String,
        terms: Terms,
        key: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        let known = &self.state.access.credentials;
        // Provisioning tools run the same command again, which must not cost another machine its turn.
        if terms.count > 1 && known.get(key).is_some_and(|key| !key.is_of_gone_agent()) {
            return Ok(());
        }
        let used = terms.used.saturating_add(1);
        let Some(mut credential) = known.get(&invitation).filter(|_| used < terms.count).cloned()
        else {
            self.expel(&invitation, effects);
            return Ok(());
        };
        if known.len() >= MAX_CREDENTIALS {
            return Err(TOO_MANY);
        }
        if let Holder::Guest { terms, .. } = &mut credential.holder {
            terms.used = used;
        }
        self.enter_credential(invitation, credential, effects);
        Ok(())
    }

    fn is_agent(&self, id: AgentId, instance: &str) -> bool {
        let known = self.state.agents.get(id);
        known.is_some_and(|agent| !instance.is_empty() && *agent.instance == *instance)
    }

    fn grant(
        &mut self,
        name: String,
        grant: Option<Grant>,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        check_name(&name)?;
        let grants = &self.state.access.grants;
        if grant.is_some() && !grants.contains_key(&name) && grants.len() >= MAX_GRANTS {
            let (what, hint) = ("names with rights", "revoke some");
            return Err(Refusal::Bound { what, bound: MAX_GRANTS, hint });
        }
        let record = Record::Grant(name.clone(), grant.clone().map(Box::new));
        record.check_size()?;
        effects.push(Effect::Persist(record));
        match grant {
            Some(grant) => _ = self.access().grants.insert(name, grant),
            None => _ = self.access().grants.remove(&name),
        }
        Ok(())
    }

    fn enter_access_record(&mut self, record: Record, effects: &mut Vec<Effect>) {
        effects.push(Effect::Persist(record.clone()));
        self.restore_access(record);
    }

    fn note_revocation(&mut self, revoked: Revoked, now_s: u64, effects: &mut Vec<Effect>) {
        let known = &self.state.access.revocations;
        // A restore has to tell two revocations apart, also in one second or after the clock was set back.
        let since_s = known.get(&revoked).map_or(now_s, |earlier| now_s.max(earlier + 1));
        if known.len() >= MAX_REVOCATIONS
            && let Some((oldest, _)) = known.iter().min_by_key(|(_, since_s)| **since_s)
        {
            self.enter_access_record(Record::Revocation(oldest.clone(), None), effects);
        }
        self.enter_access_record(Record::Revocation(revoked, Some(since_s)), effects);
    }

    fn set_secret(
        &mut self,
        id: SecretId,
        secret: Option<SealedSecret>,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        let others =
            self.state.access.secrets_of(&id.owner).filter(|(other, _)| **other != id).count();
        if secret.is_some() && others >= MAX_SECRETS_OF_OWNER {
            let hint = "`headroom secret delete` removes one";
            return Err(Refusal::Bound {
                what: "secrets of yours",
                bound: MAX_SECRETS_OF_OWNER,
                hint,
            });
        }
        let record = Record::Secret(id, secret);
        record.check_size()?;
        self.enter_access_record(record, effects);
        Ok(())
    }

    /// Gives a principal a user ID of their own. The search begins at a hash of the name, so that the principal gets
    /// the same one after the restore of an older backup.
    pub(crate) fn assign_uid(&mut self, principal: &str, effects: &mut Vec<Effect>) {
        let known = &self.state.access.uids;
        if principal.is_empty() || known.contains_key(principal) || known.len() >= MAX_PERSON_UIDS {
            return;
        }
        let taken: BTreeSet<_> = known.values().copied().collect();
        let first =
            PERSON_UIDS.start + crc32fast::hash(principal.as_bytes()) % PERSON_UIDS.len() as u32;
        let mut candidates = (first..PERSON_UIDS.end).chain(PERSON_UIDS.start..first);
        if let Some(uid) = candidates.find(|uid| !taken.contains(uid)) {
            self.enter_access_record(Record::PersonUid(principal.to_owned(), uid), effects);
        }
    }

    /// One member can't pose as another. An agent without a key came from this machine, or while the
    /// cluster was open.
    pub(crate) fn check_key(&self, hello: &AgentHello) -> Result<(), Refusal> {
        let Some(key) = &hello.key else { return Ok(()) };
        let access = &self.state.access;
        let bound = hello.agent.and_then(|id| access.keys.get(&id).map(|owner| (id, owner)));
        if let Some((id, _)) = bound.filter(|(_, owner)| *owner != key) {
            return Err(Refusal::Invalid(format!(
                "agent {id} has proved another key before; on its node, join with a new `headroom invite` to replace a lost one"
            )));
        }
        let own = access.credentials.get(key).and_then(|credential| match &credential.holder {
            Holder::Node { agent, .. } => *agent,
            _ => None,
        });
        let is_gone = access.credentials.get(key).is_some_and(Credential::is_of_gone_agent);
        if let Some(own) = own.filter(|_| is_gone) {
            return Err(Refusal::AgentGone(own));
        }
        let other =
            own.filter(|own| hello.agent != Some(*own) && self.state.agents.get(*own).is_some());
        match other.filter(|_| hello.agent.is_some()) {
            Some(own) => Err(Refusal::Invalid(format!("this key is that of agent {own}"))),
            None => Ok(()),
        }
    }

    /// From now on, only this key is the agent's.
    pub(crate) fn bind_key(&mut self, id: AgentId, hello: &AgentHello, effects: &mut Vec<Effect>) {
        // While no record can be made, the next hello does it.
        let Some(key) = hello.key.as_ref().filter(|_| self.postponed.is_none()) else { return };
        let known = self.state.access.credentials.get(key).cloned();
        let Some(mut credential) = known else { return };
        let Holder::Node { agent, .. } = &mut credential.holder else { return };
        if *agent != Some(id) {
            *agent = Some(id);
            self.enter_credential(key.clone(), credential, effects);
        }
    }

    /// An agent that is gone for good is no member. But a closed cluster answers no unknown key, so its key is
    /// kept: otherwise the agent would never learn that it has to kill its tasks.
    pub(crate) fn retire_key(&mut self, id: AgentId, effects: &mut Vec<Effect>) {
        let Access { keys, credentials, .. } = &*self.state.access;
        let Some((key, known)) = keys.get(&id).and_then(|key| credentials.get_key_value(key))
        else {
            return;
        };
        let (key, retired) =
            (key.clone(), Credential { until_s: Credential::GONE, ..known.clone() });
        let is_gone =
            |key: &&String| credentials.get(*key).is_some_and(Credential::is_of_gone_agent);
        let is_full =
            credentials.values().filter(|it| it.is_of_gone_agent()).count() >= MAX_GONE_KEYS;
        if is_full && let Some(oldest) = keys.values().find(is_gone).cloned() {
            self.expel(&oldest, effects);
        }
        self.enter_credential(key, retired, effects);
    }

    /// Takes in a durable record about members and rights.
    pub(crate) fn restore_access(&mut self, record: Record) {
        let access = self.access();
        match record {
            Record::Closing(closing, cluster) => {
                (access.closing, access.cluster) = (Some(closing), cluster);
            }
            Record::Credential(fingerprint, Some(credential)) => {
                access.insert(fingerprint, credential);
            }
            Record::Grant(name, Some(grant)) => _ = access.grants.insert(name, *grant),
            Record::PersonUid(name, uid) => _ = access.uids.insert(name, uid),
            Record::Revocation(revoked, Some(since_s)) => {
                access.revocations.insert(revoked, since_s);
            }
            Record::Revocation(revoked, None) => _ = access.revocations.remove(&revoked),
            Record::Secret(id, Some(secret)) => _ = access.secrets.insert(id, secret),
            Record::Secret(id, None) => _ = access.secrets.remove(&id),
            _ => {}
        }
    }
}

/// Names stand in tables, logs and files.
fn check_name(name: &str) -> Result<(), Refusal> {
    let is_plain = |char: char| char.is_alphanumeric() || "-_.@:+/".contains(char);
    if !name.is_empty() && name.len() <= MAX_NAME_BYTES && name.chars().all(is_plain) {
        return Ok(());
    }
    Err(Refusal::Invalid(format!(
        "{name:?} is no name: use letters, digits and - _ . @ : + /, at most {MAX_NAME_BYTES} bytes"
    )))
}
