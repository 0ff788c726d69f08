//! How offers end: withdrawn, rescinded or expired.

use crate::{
    amounts::{ids::OfferId, time::Time},
    machine::{Machine, holdings::Holding},
    model::{
        allocations::Holder,
        effect::{Effect, FrameworkEvent},
        offer::Offer,
        peaks::Peaks,
    },
};

impl Machine {
    /// Takes an offer out of all tables; its wants have none any more.
    pub(crate) fn withdraw(&mut self, id: OfferId) -> Option<Offer> {
        let offer = self.take_back(id)?;
        self.wait_again(&offer);
        Some(offer)
    }

    /// The wants that are left of an offer wait for the next one.
    pub(super) fn wait_again(&mut self, offer: &Offer) {
        let seat = self.state.seats.at_mut(offer.seat).filter(|_| !offer.wants.is_empty());
        let Some(wanted) = seat.and_then(|seat| seat.wanted.as_mut()) else { return };
        if offer.wants.iter().filter(|name| wanted.withdraw(name, offer.made.offer)).count() > 0 {
            self.unplaced.insert(offer.seat.at());
            self.refresh_demand_at(offer.seat);
        }
    }

    /// Frees the resources of an offer. [`Self::wait_again`] has to follow.
    pub(super) fn take_back(&mut self, id: OfferId) -> Option<Offer> {
        let offer = self.state.offers.remove(id)?;
        if self.state.seats.silence.is_crowded() {
            // Its framework may be tried with another agent now.
            self.state.agents.mark_all_dirty();
        }
        let (slot, agent, revocable) = (offer.seat, offer.agent_slot as usize, offer.revocable);
        if let Some(of) = self.state.agents.at_mut(agent) {
            of.offer_is_gone(id);
        }
        if let Some(seat) = self.state.seats.at_mut(slot) {
            seat.offer_is_gone(id);
            let role = seat.role;
            let (resources, reserved) = (&offer.made.resources, &offer.made.reserved);
            let seat = Some(slot);
            let peaks = Peaks::default();
            let shared_gpu = offer.shared_gpu;
            let holding =
                Holding { seat, role, agent, resources, reserved, revocable, shared_gpu, peaks };
            self.release(holding, Holder::Offer);
        }
        Some(offer)
    }

    /// Takes offers back and tells their frameworks why.
    pub(crate) fn rescind(&mut self, ids: &[OfferId], why: &str, effects: &mut Vec<Effect>) {
        for id in ids {
            if let Some(offer) = self.withdraw(*id) {
                effects.push(Effect::Framework(
                    offer.framework,
                    FrameworkEvent::Rescind { offer: *id, reason: why.to_owned() },
                ));
                if ids.len() > 1 {
                    self.state.offers.keep(offer);
                }
            }
        }
    }

    /// Ends expired offers; their frameworks are not offered the same for a while.
    pub(crate) fn expire_offers(&mut self, now: Time, effects: &mut Vec<Effect>) {
        while let Some((when, id)) = self.state.offers.next_expiry()
            && when <= now
        {
            let Some(offer) = self.withdraw(id) else { break };
            let refusal = self.note_silence(now, &offer);
            let made = &offer.made;
            self.refuse(now, &offer, made.resources.amounts, &made.reserved, refusal);
            effects.push(Effect::Framework(
                offer.framework,
                FrameworkEvent::Rescind { offer: id, reason: "the offer has expired".to_owned() },
            ));
        }
    }
}
