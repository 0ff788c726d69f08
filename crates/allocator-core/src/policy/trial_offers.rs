//! Trial offers: while offers expire, a crowd of frameworks that have never answered one is only tried
//! with a small offer each. With the first answer they get whole ones.

use crate::model::{minimum::SMALLEST, seat::Seat, state::State};
use headroom_types::resources::Amounts;

/// A small offer is this part of an agent, or [`SMALLEST`].
const SMALL_PART: u64 = 256;

impl State {
    /// Whether a seat only gets a trial offer: it is one of a crowd, and has not said what it
    /// wants.
    pub(crate) fn is_trial(&self, seat: &Seat) -> bool {
        self.seats.silence.is_crowded() && !seat.answers.any && seat.wanted.is_none()
    }

    /// What a seat may be offered of `free`, if it is only tried; none: nothing more for now.
    pub(crate) fn trial(&self, seat: &Seat, agent: usize, free: Amounts) -> Option<Amounts> {
        if !self.is_trial(seat) {
            return Some(free);
        }
        let total = self.agents.at(agent)?.total.amounts;
        let part = Amounts(total.0.map(|all| all / SMALL_PART)).with_gpus(0);
        let small = part.max(SMALLEST).max(seat.least());
        seat.offers.is_empty().then(|| free.min(small))
    }
}
