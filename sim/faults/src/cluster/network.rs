//! Connections, and what their transport allows.
//!
//! | who speaks | transport | what may happen |
//! |---|---|---|
//! | an agent and the allocator | one HTTP/2 stream | messages arrive in order, once; a broken stream loses the last ones |
//! | the allocator to a framework | one HTTP stream | likewise |
//! | a framework to the allocator | a request for each call | calls overtake one another; one without an answer comes twice |
//!
//! A connection may carry nothing to one side while the other one still hears. After a silence of
//! [`SILENCE_MS`] it ends. What was under way arrives up to some moment. Then each side sees the end, in its
//! own time.

use super::{
    connection::{Client, Connection, ConnectionId, SILENCE_MS, Side},
    environment::{Environment, Happening},
    journal::Entry,
    message::{Call, Message},
};

impl Environment {
    pub(crate) fn connect(&mut self, client: Client) -> ConnectionId {
        self.last_connection += 1;
        let id = ConnectionId(self.last_connection);
        let allocator = self.find_leader().unwrap_or_default();
        let (newest, stalls_until, ends) = ([self.now; 2], [0; 2], [None; 2]);
        let connection = Connection { client, allocator, newest, stalls_until, ends };
        self.connections.insert(id, connection);
        self.newest.insert(client, id);
        if matches!(client, Client::Agent(_)) && self.isolated == Some(allocator) {
            self.break_off(id, 10_000);
        }
        id
    }

    /// Sends a message to one side. After the end of the connection it is lost.
    pub(crate) fn send(&mut self, id: ConnectionId, to: Side, message: Message) {
        let arrives = self.now + self.seed.between(1, self.options.delay_ms);
        let Some(connection) = self.connections.get_mut(&id) else { return };
        if connection.ends[to as usize].is_some() {
            return;
        }
        let newest = &mut connection.newest[to as usize];
        *newest = arrives.max(*newest);
        let (arrives, allocator) = (*newest, connection.allocator);
        if to == Side::Client {
            self.speaks(allocator);
        }
        self.plan(arrives, Happening::Arrives(id, to, message));
    }

    /// Sends a framework's call by a request that waits for no other, `after_ms` from now.
    pub(crate) fn request(&mut self, id: ConnectionId, call: Call, after_ms: u64) {
        let arrives = self.now + after_ms + self.seed.between(1, self.options.delay_ms);
        let connection = self.connections.get(&id);
        let stands = |connection: &&Connection| connection.ends[Side::Allocator as usize].is_none();
        if let Some(connection) = connection.filter(stands) {
            let arrives = arrives.max(connection.stalls_until[Side::Allocator as usize]);
            self.plan(arrives, Happening::Arrives(id, Side::Allocator, Message::Call(call)));
        }
    }

    /// The network does not carry a client's messages to one side, or to both. Returns when the client can
    /// connect again.
    pub(crate) fn cut_off(
        &mut self,
        client: Client,
        connection: Option<ConnectionId>,
        ms: u64,
        to: Option<Side>,
    ) -> u64 {
        self.note(Entry::CutOff { client, ms, to });
        match (connection, to) {
            (Some(id), Some(to)) if ms <= SILENCE_MS => {
                self.stall(id, to, self.now + ms);
                return self.now;
            }
            (Some(id), Some(to)) => {
                // The other side receives messages until this one gives up.
                self.end(id, to, self.now, SILENCE_MS);
                let breaks = self.now + self.seed.between(1, SILENCE_MS);
                self.plan(breaks, Happening::Breaks(id));
            }
            (Some(id), None) => self.break_off(id, SILENCE_MS),
            (None, _) => {}
        }
        self.now + ms
    }

    fn stall(&mut self, id: ConnectionId, to: Side, until: u64) {
        if let Some(connection) = self.connections.get_mut(&id) {
            let (newest, stalls) =
                (&mut connection.newest[to as usize], &mut connection.stalls_until[to as usize]);
            (*newest, *stalls) = (until.max(*newest), until.max(*stalls));
        }
    }

    /// The connection breaks. Both sides see it within `notice_ms` after the last message.
    pub(crate) fn break_off(&mut self, id: ConnectionId, notice_ms: u64) {
        for side in [Side::Client, Side::Allocator] {
            let last = self.now + self.seed.between(0, self.options.delay_ms);
            self.end(id, side, last, notice_ms);
        }
    }

    /// The allocator closes a connection, and not for a newer one of the same client.
    pub(crate) fn hang_up(&mut self, id: ConnectionId) {
        let client = self.connections.get(&id).map(|connection| connection.client);
        if let Some(client) = client.filter(|client| self.newest.get(client) == Some(&id)) {
            self.note(Entry::Closes { client });
        }
        self.close(id, Side::Allocator);
    }

    /// One side closes the connection: the other receives all that was sent, then sees the end.
    pub(crate) fn close(&mut self, id: ConnectionId, by: Side) {
        let Some(connection) = self.connections.get(&id) else { return };
        let other = if by == Side::Client { Side::Allocator } else { Side::Client };
        let last = connection.newest[other as usize].max(self.now);
        let notice_ms = self.options.delay_ms;
        self.end(id, other, last, notice_ms);
        self.mark_end(id, by, 0);
        // Also if it was breaking already: messages in flight reach no later process.
        self.connections.entry(id).and_modify(|connection| connection.ends[by as usize] = Some(0));
    }

    /// Messages to one side are lost if they arrive after `last`; then it sees the end.
    fn end(&mut self, id: ConnectionId, side: Side, last: u64, notice_ms: u64) {
        if self.mark_end(id, side, last) {
            let sees = last + self.seed.between(1, notice_ms.max(1));
            self.plan(sees, Happening::Ends(id, side));
        }
    }

    /// False: there is an end already.
    fn mark_end(&mut self, id: ConnectionId, side: Side, last: u64) -> bool {
        let Some(connection) = self.connections.get_mut(&id) else { return false };
        if connection.ends[side as usize].is_some() {
            return false;
        }
        connection.ends[side as usize] = Some(last);
        let client = connection.client;
        // From now on the allocator cannot hear this client, unless that has a newer connection.
        if side == Side::Allocator && self.newest.get(&client) == Some(&id) {
            self.note(match client {
                Client::Agent(node) => Entry::Unlinked { node },
                Client::Framework(framework) => Entry::Unsubscribed { framework },
            });
        }
        true
    }

    /// Whether the allocator can still hear the client.
    pub(crate) fn stands(&self, id: ConnectionId) -> bool {
        let connection = self.connections.get(&id);
        connection.is_some_and(|connection| connection.ends[Side::Allocator as usize].is_none())
    }

    /// Whether a message that arrives now is received.
    pub(crate) fn receives(&self, id: ConnectionId, side: Side) -> Option<Client> {
        let connection = self.connections.get(&id)?;
        let lost = connection.ends[side as usize].is_some_and(|last| self.now > last);
        (!lost).then_some(connection.client)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{Scenario, options::Options};
    use headroom_sim::seed::Seed;

    #[test]
    fn who_closes_a_breaking_connection_receives_nothing_more() {
        let scenario = Scenario::new(0, 0, None);
        let options = Options::draw(&mut Seed::new(0), &scenario);
        let mut env = Environment::new(scenario, options);
        env.now = 1_000;
        let id = env.connect(Client::Agent(0));
        env.break_off(id, 100);
        assert_eq!(env.receives(id, Side::Client), Some(Client::Agent(0)));
        env.close(id, Side::Client);
        assert_eq!(env.receives(id, Side::Client), None);
    }
}
