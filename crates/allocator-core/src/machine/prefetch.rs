//! Reads what many offers need, before they are made or end.
//!
//! When thousands of agents are free at once, most of what an offer looks at is in no cache. One after
//! the other, the offers would wait for memory ten times each. Read for many agents together, all of it
//! arrives at once.

use crate::{
    machine::Machine,
    model::{
        effect::OfferMade,
        filter::Hides,
        seat::{Seat, SeatSlot},
    },
};
use headroom_types::ids::OfferId;
use smallvec::SmallVec;
use std::{hint::black_box, ops::ControlFlow, sync::Arc};

/// So many agents are read together: their data fit into the smallest cache.
pub(super) const TOGETHER: usize = 16;
/// What is known of fewer agents is in the caches anyway.
const MANY: usize = 2_000;

impl Machine {
    /// Reads the next marked agents, from slot `from` on, unless that is below `read`. Returns the first
    /// slot that has not been read.
    pub(super) fn read_marked(&self, from: usize, read: usize) -> usize {
        if from < read {
            return read;
        }
        let marked = &self.state.agents.dirty;
        if marked.len() < TOGETHER || self.state.agents.len() < MANY {
            return usize::MAX;
        }
        let slots = std::iter::successors(marked.next(from), |slot| marked.next(slot + 1));
        let slots: SmallVec<[_; TOGETHER]> = slots.take(TOGETHER).collect();
        let read = self.read(&slots);
        black_box(read ^ self.state.offers.read_vacant(TOGETHER) ^ self.read_entitled());
        slots.last().map_or(from, |last| last + 1)
    }

    /// Reads the seats that the next offers mostly go to.
    fn read_entitled(&self) -> u64 {
        let (mut read, mut left) = (0, TOGETHER);
        self.orders.of(false).walk(|slot| {
            read ^= self.state.seats.at(slot).map_or(0, Seat::read);
            left -= 1;
            if left == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        read
    }

    /// Reads a seat that is about to get an offer.
    pub(super) fn read_seat(&self, slot: SeatSlot) {
        black_box(self.state.seats.at(slot).map(Seat::read));
    }

    /// Reads the first of these offers with their agents.
    pub(super) fn read_offers(&self, ids: &[OfferId]) {
        if ids.len() == 1 || self.state.agents.len() < MANY {
            return;
        }
        let offers = ids.iter().take(TOGETHER).filter_map(|id| self.state.offers.get(*id));
        let offers: SmallVec<[_; TOGETHER]> = offers.collect();
        let slots: SmallVec<[_; TOGETHER]> =
            offers.iter().map(|offer| offer.agent_slot as usize).collect();
        let made = offers.iter().fold(0, |read, offer| read ^ read_made(&offer.made));
        black_box(offers.iter().fold(made ^ self.read(&slots), |read, offer| {
            let agent = self.state.agents.at(offer.agent_slot as usize);
            read ^ agent.map_or(0, |agent| agent.filters(Hides::of(offer.revocable)).read_all())
        }));
    }

    /// Reads all of an agent, for a task that may start or end there.
    pub(super) fn read_agent(&self, slot: usize) {
        let agents = &self.state.agents;
        if let Some(agent) = agents.at(slot).filter(|_| agents.len() >= MANY) {
            black_box(agent.read() ^ agent.read_rest() ^ agents.columns(false).read(slot));
        }
    }

    /// Touches each cache line that offers of these agents need. A processor's lookahead is limited, so
    /// each loop is short and does not depend on its own reads.
    fn read(&self, slots: &[usize]) -> u64 {
        let agents = || slots.iter().filter_map(|slot| self.state.agents.at(*slot));
        let last = slots.iter().filter_map(|slot| self.state.offers.kept(*slot));
        let read = agents().fold(0, |read, agent| read ^ agent.read());
        let read = last.fold(read, |read, made| read ^ read_made(made));
        agents().fold(read, |read, agent| read ^ agent.read_further())
    }
}

fn read_made(made: &Arc<OfferMade>) -> u64 {
    let count =
        Arc::strong_count(made) + made.executors.len() + usize::from(made.reserved.is_empty());
    made.offer.number() ^ made.resources.amounts.0[0] ^ made.expires_in.as_secs() ^ count as u64
}
