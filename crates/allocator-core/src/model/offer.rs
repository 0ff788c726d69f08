//! Offers: one agent, one framework in one role, one kind of resources, for a bounded time; how they end.
//! Making them is in `machine/offers`.

use crate::{
    collections::slots::SlotSet,
    model::{effect::OfferMade, node::Node, shared_gpus::GpuNumber, slot::SeatSlot},
};
use headroom_types::{
    ids::{AgentId, FrameworkId, OfferId},
    reservation::Parts,
    resources::Resources,
    time::Time,
};
use std::{collections::VecDeque, fmt, sync::Arc, time::Duration};

/// An outstanding offer.
#[derive(Clone, Debug)]
pub struct Offer {
    /// As its framework sees it.
    pub made: Arc<OfferMade>,
    /// To whom.
    pub framework: FrameworkId,
    /// In which of its roles.
    pub seat: SeatSlot,
    pub(crate) agent_slot: u32,
    /// Whether it is lent.
    pub revocable: bool,
    /// The GPU that it has a share of.
    pub(crate) shared_gpu: Option<GpuNumber>,
    /// When it ends by itself.
    pub expires: Time,
    /// The names of what it has room for, where the framework said what it wants.
    pub wants: Vec<Arc<str>>,
}

/// What a framework is to be told of a new offer, as [`OfferMade`].
pub(crate) struct NewOffer<'a> {
    pub(crate) offer: OfferId,
    pub(crate) agent: AgentId,
    pub(crate) node: &'a Arc<Node>,
    pub(crate) role: &'a Arc<str>,
    pub(crate) resources: Resources,
    pub(crate) reserved: Parts,
    pub(crate) executors: Vec<Arc<str>>,
    pub(crate) revocable: bool,
    pub(crate) risk_milli: Option<u16>,
    pub(crate) expires_in: Duration,
}

impl NewOffer<'_> {
    fn made(self) -> OfferMade {
        OfferMade {
            offer: self.offer,
            agent: self.agent,
            node: Arc::clone(self.node),
            role: Arc::clone(self.role),
            resources: self.resources,
            reserved: self.reserved,
            executors: self.executors,
            revocable: self.revocable,
            risk_milli: self.risk_milli,
            expires_in: self.expires_in,
        }
    }

    /// Node and role are mostly the same as before: to count them once more would wait for memory.
    fn replace(self, made: &mut OfferMade) {
        if !Arc::ptr_eq(&made.node, self.node) {
            made.node = Arc::clone(self.node);
        }
        if !Arc::ptr_eq(&made.role, self.role) {
            made.role = Arc::clone(self.role);
        }
        (made.offer, made.agent, made.revocable) = (self.offer, self.agent, self.revocable);
        (made.resources, made.reserved) = (self.resources, self.reserved);
        (made.executors, made.expires_in) = (self.executors, self.expires_in);
        made.risk_milli = self.risk_milli;
    }
}

/// All outstanding offers. Ids are given out in turn, so where an offer lies stands in a queue that
/// begins with the oldest; each stands equally long, so that one is the next to end.
#[derive(Clone, Debug, Default)]
pub struct Offers {
    slots: Vec<Option<Offer>>,
    /// The lowest is taken first: offers that are made one after the other lie side by side.
    vacant: SlotSet,
    /// No slot below this one is vacant.
    lowest: usize,
    /// Slots by id, [`NOWHERE`] for ended offers.
    queue: VecDeque<u32>,
    /// The number of the id that the queue begins with.
    first: u64,
    spare: Spare,
}

/// The last offer of each agent, by the agent's slot, if it has ended: the next one is mostly for the
/// same role, and takes its place. A copy has none, as what two share can't be changed.
#[derive(Default)]
struct Spare(Vec<Option<Arc<OfferMade>>>);

/// Says nothing, since it is no part of the state.
impl fmt::Debug for Spare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Spare")
    }
}

impl Clone for Spare {
    fn clone(&self) -> Self {
        Self::default()
    }
}

/// The slot of an ended offer.
const NOWHERE: u32 = u32::MAX;

impl Offers {
    /// Takes in one whose id comes after all before it.
    pub(crate) fn insert(&mut self, offer: Offer) {
        let number = offer.made.offer.number();
        if self.queue.is_empty() {
            self.first = number;
        }
        debug_assert_eq!(self.first + self.queue.len() as u64, number, "an id was left out");
        let slot = self.vacant.next(self.lowest).unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.vacant.remove(slot);
        self.lowest = slot + 1;
        self.slots[slot] = Some(offer);
        self.queue.push_back(slot as u32);
    }

    /// Keeps an ended offer for the next one of its agent. Worth it for one of many: allocators take long
    /// to free them all, but have the memory of a single one at hand.
    pub(crate) fn keep(&mut self, offer: Offer) {
        let agent = offer.agent_slot as usize;
        if self.spare.0.len() <= agent {
            self.spare.0.resize(agent + 1, None);
        }
        self.spare.0[agent] = Some(offer.made);
    }

    /// An agent's last offer, if it was kept.
    pub(crate) fn kept(&self, agent: usize) -> Option<&Arc<OfferMade>> {
        self.spare.0.get(agent)?.as_ref()
    }

    /// Stores an offer for its framework, in place of the agent's last one if nobody else has that any
    /// more.
    pub(crate) fn tell(&mut self, agent: usize, new: NewOffer<'_>) -> Arc<OfferMade> {
        if let Some(mut last) = self.spare.0.get_mut(agent).and_then(Option::take)
            && let Some(made) = Arc::get_mut(&mut last)
        {
            new.replace(made);
            return last;
        }
        Arc::new(new.made())
    }

    /// Reads where the next `count` offers mostly go.
    pub(crate) fn read_vacant(&self, count: usize) -> u64 {
        let next = self.slots.iter().skip(self.lowest).take(count);
        next.filter(|slot| slot.is_none()).count() as u64
    }

    fn at(&self, id: OfferId) -> Option<usize> {
        usize::try_from(id.number().checked_sub(self.first)?).ok()
    }

    pub(crate) fn remove(&mut self, id: OfferId) -> Option<Offer> {
        let at = self.at(id)?;
        let slot = std::mem::replace(self.queue.get_mut(at)?, NOWHERE);
        let offer = self.slots.get_mut(slot as usize)?.take()?;
        self.vacant.insert(slot as usize);
        self.lowest = self.lowest.min(slot as usize);
        while self.queue.front() == Some(&NOWHERE) {
            self.queue.pop_front();
            self.first += 1;
        }
        Some(offer)
    }

    /// An offer that still stands.
    #[must_use]
    pub fn get(&self, id: OfferId) -> Option<&Offer> {
        self.slots.get(*self.queue.get(self.at(id)?)? as usize)?.as_ref()
    }

    /// All that stand, the oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &Offer> {
        let standing = self.queue.iter().filter(|slot| **slot != NOWHERE);
        standing.filter_map(|slot| self.slots[*slot as usize].as_ref())
    }

    /// How many stand.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.slots.len() - self.vacant.len()
    }

    /// Whether none stands.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The next to end, and when.
    #[must_use]
    pub fn next_expiry(&self) -> Option<(Time, OfferId)> {
        let oldest = self.slots.get(*self.queue.front()? as usize)?.as_ref()?;
        Some((oldest.expires, oldest.made.offer))
    }
}

/// The bound on wants in one offer.
pub const MAX_WANTS_AN_OFFER: usize = 1_000;

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_types::ids::Ids;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn offer(id: OfferId, until: u64) -> Offer {
        let made = OfferMade {
            offer: id,
            agent: AgentId::from_number(1),
            node: Arc::default(),
            role: "*".into(),
            resources: Resources::default(),
            reserved: Parts::default(),
            executors: Vec::new(),
            revocable: false,
            risk_milli: None,
            expires_in: Duration::ZERO,
        };
        Offer {
            made: Arc::new(made),
            framework: FrameworkId::from_number(1),
            seat: SeatSlot(0),
            agent_slot: 0,
            revocable: false,
            shared_gpu: None,
            expires: Time::from_nanos(until),
            wants: Vec::new(),
        }
    }

    proptest! {
        #[test]
        fn agrees_with_an_ordered_map(steps in prop::collection::vec((any::<bool>(), 0usize..30), 0..200)) {
            let (mut ids, mut offers) = (Ids::new(3), Offers::default());
            let (mut plain, mut given) = (BTreeMap::new(), vec![OfferId::from_number(5)]);
            for (adds, which) in steps {
                if adds {
                    let id = ids.give_offer();
                    given.push(id);
                    plain.insert(id, id.count());
                    offers.insert(offer(id, id.count()));
                } else {
                    let id = given[given.len() - 1 - which % given.len()];
                    let removed = offers.remove(id).map(|offer| offer.made.offer);
                    prop_assert_eq!(removed, plain.remove(&id).map(|_| id));
                }
                prop_assert_eq!((offers.len(), offers.is_empty()), (plain.len(), plain.is_empty()));
                prop_assert!(offers.iter().map(|offer| offer.made.offer).eq(plain.keys().copied()));
                let next = plain.iter().next().map(|(id, at)| (Time::from_nanos(*at), *id));
                prop_assert_eq!(offers.next_expiry(), next);
                for id in &given {
                    prop_assert_eq!(offers.get(*id).is_some(), plain.contains_key(id));
                }
            }
        }
    }
}
