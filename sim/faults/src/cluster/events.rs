//! Who is concerned by what happens: an allocator, the ensemble, an agent or a framework.

use super::{
    Cluster, STEP_MS,
    connection::{Client, ConnectionId, Side},
    environment::{Happening, Who},
    gang,
    message::Message,
};

impl Cluster {
    pub(super) fn happen(&mut self, what: Happening) {
        let who = self.who(&what);
        let Some(what) = self.env.hold(who, what) else { return };
        self.env.act_as(who);
        if let Who::Allocator(allocator) = who {
            self.happen_to(allocator, what);
            self.ask(allocator);
        } else {
            self.happen_elsewhere(what);
        }
        self.env.act_as(Who::World);
    }

    /// To whom something happens.
    pub(super) fn who(&self, what: &Happening) -> Who {
        let of_session = |session| self.ensemble.allocator(session).map(Who::Allocator);
        let who = match what {
            Happening::Step(allocator)
            | Happening::Deadline(allocator)
            | Happening::DiesWriting(allocator, _) => Some(Who::Allocator(*allocator)),
            Happening::Written(_) => Some(Who::Allocator(0)),
            Happening::Answers { session, .. } | Happening::Pings(session) => of_session(*session),
            Happening::Ends(id, side) | Happening::Arrives(id, side, _) => {
                self.env.connections.get(id).map(|connection| match side {
                    Side::Allocator => Who::Allocator(connection.allocator),
                    Side::Client => connection.client.into(),
                })
            }
            Happening::Agent(node) => Some(Who::Agent(*node)),
            Happening::Framework(index) => Some(Who::Framework(*index)),
            _ => None,
        };
        who.unwrap_or(Who::World)
    }

    fn happen_to(&mut self, number: usize, what: Happening) {
        let (env, allocator) = (&mut self.env, &mut self.allocators[number]);
        if let Happening::Answers { session, request, answer } = what {
            return allocator.answered(env, session, request, answer);
        }
        // Its lease may have ended.
        allocator.go_on(env);
        match what {
            Happening::Step(_) => allocator.step(env),
            Happening::Deadline(_) => allocator.wake(env),
            Happening::DiesWriting(_, write) => allocator.die_writing(env, write),
            Happening::Written(write) => allocator.written(env, write),
            Happening::Ends(id, _) => allocator.disconnected(env, id),
            Happening::Arrives(id, side, message) if env.receives(id, side).is_some() => {
                allocator.receive(env, id, message);
            }
            Happening::Pings(session)
                if allocator.wire().is_some_and(|wire| wire.number == session) =>
            {
                self.ensemble.pinged(env, session);
            }
            _ => {}
        }
    }

    /// Passes an allocator's requests on to the ensemble.
    pub(super) fn ask(&mut self, allocator: usize) {
        if let Some(wire) = self.allocators[allocator].wire() {
            self.ensemble.take(&mut self.env, allocator, wire);
        }
    }

    fn happen_elsewhere(&mut self, what: Happening) {
        let env = &mut self.env;
        match what {
            Happening::Agent(node) => self.agents[node].act(env),
            Happening::Framework(gang::INDEX) => self.gang.act(env),
            Happening::Framework(index) => self.frameworks[index].act(env),
            Happening::Ends(id, _) => self.end(id),
            Happening::Arrives(id, side, message) => {
                if let Some(client) = env.receives(id, side) {
                    self.deliver(client, message);
                }
            }
            Happening::Resumes(who) => {
                env.resume(who).into_iter().for_each(|what| self.happen(what));
            }
            Happening::Breaks(id) => env.break_off(id, STEP_MS),
            Happening::Asks { session, connection, request, what } => {
                self.ensemble.asked(env, session, connection, request, what);
            }
            Happening::Reconnects(session) => {
                // A process that is gone sends nothing more.
                let allocator = self.ensemble.allocator(session);
                let wire = allocator.and_then(|allocator| self.allocators[allocator].wire());
                let wire = wire.filter(|wire| wire.number == session);
                let shorter = self.ensemble.reconnects(env, session, wire.is_some());
                if let Some((wire, timeout)) = wire.zip(shorter) {
                    wire.shorten_timeout(timeout);
                }
            }
            Happening::Expires(session) => self.ensemble.expires(env, session),
            _ => {}
        }
    }

    /// A client receives a message.
    fn deliver(&mut self, client: Client, message: Message) {
        let env = &mut self.env;
        match (client, message) {
            (Client::Agent(node), Message::Order(epoch, order)) => {
                self.agents[node].receive(env, epoch, order);
            }
            (Client::Framework(gang::INDEX), Message::Event(event)) => {
                self.gang.receive(env, event)
            }
            (Client::Framework(index), Message::Event(event)) => {
                match self.frameworks.get_mut(index) {
                    Some(framework) => framework.receive(env, event),
                    None => self.auditor.receive(event),
                }
            }
            _ => {}
        }
    }

    /// A client sees the end of a connection.
    fn end(&mut self, id: ConnectionId) {
        let env = &mut self.env;
        match env.connections.get(&id).map(|connection| connection.client) {
            Some(Client::Agent(node)) => self.agents[node].disconnected(env, id),
            Some(Client::Framework(gang::INDEX)) => self.gang.disconnected(id),
            Some(Client::Framework(index)) => {
                let framework = self.frameworks.get_mut(index);
                framework.into_iter().for_each(|framework| framework.disconnected(env, id));
            }
            None => {}
        }
    }
}
