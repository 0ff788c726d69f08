//! A framework that wants places for all tasks of a gang, or none. It declines them and asks again.

use super::{
    connection::{Client, ConnectionId, Side},
    environment::Environment,
    journal::Entry,
    message::{Call, Event, Message},
};
use headroom_allocator_core::command::FrameworkInfo;
use headroom_types::{ids::OfferId, resources::Amounts};

/// Its number among the frameworks.
pub(crate) const INDEX: usize = 1_000;
/// What each place must have.
pub(crate) const PLACE: Amounts = Amounts::of(2_000, 100_000);
pub(crate) const NAME: &str = "gang";
/// It asks again after this time without places.
const ASKS_AGAIN_MS: u64 = 60_000;

/// The framework.
#[derive(Debug, Default)]
pub(crate) struct GangFramework {
    /// How many places it wants. Some need several nodes.
    places: u64,
    connection: Option<ConnectionId>,
    is_subscribed: bool,
    is_over: bool,
    asks_at: u64,
    offers: Vec<OfferId>,
}

impl GangFramework {
    pub(crate) fn draw(env: &mut Environment) -> Self {
        Self { places: env.seed.between(2, 8), ..Self::default() }
    }

    pub(crate) fn act(&mut self, env: &mut Environment) {
        if self.is_over {
            return;
        }
        let Some(connection) = self.connection else { return self.connect(env) };
        let calls = if !self.offers.is_empty() {
            self.asks_at = 0;
            vec![Call::Decline(std::mem::take(&mut self.offers), 0)]
        } else if self.is_subscribed && self.asks_at <= env.now {
            self.asks_at = env.now + ASKS_AGAIN_MS;
            env.note(Entry::WantsGang { framework: INDEX, places: self.places });
            // It was suppressed until now: all offers that it gets are for the gang.
            vec![Call::Gang(self.places as usize), Call::Revive]
        } else {
            vec![]
        };
        for call in calls {
            env.send(connection, Side::Allocator, Message::Call(call));
        }
    }

    fn connect(&mut self, env: &mut Environment) {
        let connection = env.connect(Client::Framework(INDEX));
        self.connection = Some(connection);
        let roles = vec![NAME.to_owned()];
        let info = Box::new(FrameworkInfo { name: NAME.into(), roles, ..FrameworkInfo::default() });
        let call = Call::Subscribe { id: None, info, is_suppressed: true };
        env.send(connection, Side::Allocator, Message::Call(call));
    }

    pub(crate) fn receive(&mut self, env: &mut Environment, event: Event) {
        match event {
            Event::Subscribed(_) => (self.is_subscribed, self.asks_at) = (true, 0),
            Event::Offers(offers) => {
                let places = |amounts: Amounts| {
                    let kinds = amounts.0.iter().zip(PLACE.0).filter(|(_, least)| *least > 0);
                    kinds.map(|(there, least)| there / least).min().unwrap_or(0)
                };
                let places = offers.iter().map(|offer| places(offer.resources.amounts)).sum();
                env.note(Entry::OfferedGang { framework: INDEX, places });
                self.offers.extend(offers.iter().map(|offer| offer.offer));
            }
            _ => {}
        }
    }

    pub(crate) fn disconnected(&mut self, connection: ConnectionId) {
        if self.connection == Some(connection) {
            (self.connection, self.is_subscribed) = (None, false);
            self.offers.clear();
        }
    }

    /// Ends for good: nobody waits for it.
    pub(crate) fn finish(&mut self, env: &mut Environment) {
        self.is_over = true;
        if let Some(connection) = self.connection.take() {
            env.close(connection, Side::Client);
        }
    }
}
