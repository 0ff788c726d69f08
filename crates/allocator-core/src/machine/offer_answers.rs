//! Frameworks that let offers expire wait longer each time before they are offered the same again.

use crate::{
    amounts::time::Time,
    machine::{DEFAULT_REFUSAL, Machine},
    model::{offer::Offer, offer_responses::Answers, seat::SeatSlot},
};
use std::time::Duration;

/// The number of times that the wait after an expired offer doubles: 5 s become 10 minutes.
const MAX_DOUBLINGS: u32 = 7;

impl Machine {
    /// A framework has answered an offer that was made to this seat.
    pub(crate) fn note_answer(&mut self, slot: SeatSlot) {
        let answers = self.state.seats.at(slot).map(|seat| seat.answers);
        if answers.is_none_or(|answers| answers.any && answers.ignored == 0) {
            return;
        }
        let was_crowded = self.state.seats.silence.is_crowded();
        self.state.seats.change_answers(slot, |answers| {
            *answers = Answers { any: true, ..Answers::default() };
        });
        if was_crowded {
            // It may have whole offers now, and so may all if it was the last of a crowd.
            self.state.agents.mark_all_dirty();
        }
    }

    /// A framework has let an offer expire: says how long it is not offered the same again.
    pub(crate) fn note_silence(&mut self, now: Time, offer: &Offer) -> Duration {
        let made_at =
            offer.expires.since(Time::ZERO).saturating_sub(self.state.settings.offer_timeout);
        self.state.seats.change_answers(offer.seat, |answers| {
            // Offers that stood side by side are one round.
            if answers.ignored == 0 || Time::ZERO + made_at >= answers.ignored_at {
                answers.ignored += 1;
                answers.ignored_at = now;
            }
        });
        let ignored = self.state.seats.at(offer.seat).map_or(1, |seat| seat.answers.ignored);
        DEFAULT_REFUSAL * 2_u32.pow(ignored.saturating_sub(1).min(MAX_DOUBLINGS))
    }
}
