//! The tickets with which nodes store files of users.

use super::{
    FileStore, lock,
    quota::Purpose,
    write::{Owner, superseded},
};
use headroom_server::store::ObjectId;
use std::{collections::BTreeSet, time::SystemTime};
use tonic::Status;

/// Lets a node store files of one user. They stay at least until it is dropped.
pub(crate) struct Ticket<'a> {
    pub(super) store: &'a FileStore,
    pub(super) owner: Owner,
    pub(crate) secret: Vec<u8>,
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        lock(&self.store.ticket_owners).remove(&self.secret);
        let mut index = self.store.index();
        let ids = index.tickets.remove(&self.secret).into_iter().flat_map(|(_, ids)| ids);
        ids.for_each(|id| _ = index.touch(&id, SystemTime::now()));
    }
}

impl FileStore {
    pub(super) fn issue_ticket(&self, user: &str, purpose: Purpose) -> Ticket<'_> {
        let secret = uuid::Uuid::new_v4().as_bytes().to_vec();
        let key = ObjectId::key_of(user);
        self.index().tickets.insert(secret.clone(), (key.clone(), BTreeSet::new()));
        let owner =
            Owner { key, name: Some(user.to_owned()), purpose, ticket: Some(secret.clone()) };
        lock(&self.ticket_owners).insert(secret.clone(), owner.clone());
        Ticket { store: self, owner, secret }
    }

    pub(super) fn owner_of(&self, ticket: &[u8]) -> Result<Owner, Status> {
        lock(&self.ticket_owners).get(ticket).cloned().ok_or_else(superseded)
    }
}
