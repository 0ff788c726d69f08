//! The connections of clients. A client's newer connection replaces the older one when the core accepts
//! it. It opens with the effect that welcomes the client.

use crate::cluster::connection::ConnectionId;
use std::collections::BTreeMap;

/// The connections of all agents, or of all frameworks.
#[derive(Debug)]
pub(super) struct Streams<Id> {
    standing: BTreeMap<Id, ConnectionId>,
    arriving: BTreeMap<Id, ConnectionId>,
    /// Whose messages count: the newest connection of each client.
    newest: BTreeMap<ConnectionId, Id>,
}

impl<Id> Default for Streams<Id> {
    fn default() -> Self {
        let (standing, arriving, newest) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Self { standing, arriving, newest }
    }
}

impl<Id: Copy + Ord> Streams<Id> {
    pub(super) fn arrives(&mut self, id: Id, connection: ConnectionId) {
        self.newest.retain(|_, other| *other != id);
        self.newest.insert(connection, id);
        self.arriving.insert(id, connection);
    }

    /// The client is let in; gives back its older connection.
    pub(super) fn opens(&mut self, id: Id) -> Option<ConnectionId> {
        self.standing.insert(id, self.arriving.remove(&id)?)
    }

    pub(super) fn standing(&self, id: Id) -> Option<ConnectionId> {
        self.standing.get(&id).copied()
    }

    pub(super) fn client(&self, connection: ConnectionId) -> Option<Id> {
        self.newest.get(&connection).copied()
    }

    /// A connection has ended; gives back its client unless that has a newer one.
    pub(super) fn leaves(&mut self, connection: ConnectionId) -> Option<Id> {
        self.standing.retain(|_, other| *other != connection);
        self.arriving.retain(|_, other| *other != connection);
        self.newest.remove(&connection)
    }

    pub(super) fn connections(&self) -> impl Iterator<Item = ConnectionId> {
        self.standing.values().chain(self.arriving.values()).copied()
    }
}
