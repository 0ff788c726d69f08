//! Offers made and not sent yet.

use crate::{
    amounts::ids::FrameworkId,
    model::{
        effect::{Effect, FrameworkEvent, OfferMade},
        frameworks::FrameworkSlot,
    },
};
use smallvec::SmallVec;
use std::sync::Arc;

/// Offers made and not sent yet, in the order they were made.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    made: Vec<(FrameworkSlot, Arc<OfferMade>)>,
    /// How many to each framework, by slot, and who has any.
    counts: Vec<u32>,
    to: Vec<(FrameworkId, FrameworkSlot)>,
}

impl Outbox {
    pub(super) fn add(&mut self, id: FrameworkId, slot: FrameworkSlot, offer: Arc<OfferMade>) {
        if self.counts.len() <= slot.at() {
            self.counts.resize(slot.at() + 1, 0);
        }
        let count = &mut self.counts[slot.at()];
        if *count == 0 {
            self.to.push((id, slot));
        }
        *count += 1;
        self.made.push((slot, offer));
    }

    /// One effect a framework.
    pub(super) fn send(&mut self, effects: &mut Vec<Effect>) {
        self.to.sort_unstable();
        let mut boxes = SmallVec::<[_; 2]>::with_capacity(self.to.len());
        for (at, (id, slot)) in self.to.drain(..).enumerate() {
            let count = std::mem::replace(&mut self.counts[slot.at()], at as u32);
            boxes.push((id, slot, Vec::with_capacity(count as usize)));
        }
        for (slot, offer) in self.made.drain(..) {
            boxes[self.counts[slot.at()] as usize].2.push(offer);
        }
        effects.extend(boxes.into_iter().map(|(id, slot, offers)| {
            self.counts[slot.at()] = 0;
            Effect::Framework(id, FrameworkEvent::Offers(offers))
        }));
    }
}
