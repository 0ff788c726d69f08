//! Why a gang waits: which of its tasks has no place.

use super::{BEING_OFFERED, Why};
use crate::model::{
    frameworks::Framework,
    seat::SeatSlot,
    state::State,
    wants::{Wanted, Wants},
};
use headroom_types::{resources::Amounts, time::Time};

impl State {
    /// Explains a task that waits with its gang; `None`: it waits for itself alone.
    pub(super) fn why_in_gang(
        &self,
        now: Time,
        framework: &Framework,
        name: &str,
        want: &Wanted,
    ) -> Option<Why> {
        let in_gang = |slot: &&SeatSlot| {
            let wants = self.seats.at(**slot).and_then(|seat| seat.wanted.as_ref());
            wants.is_some_and(|wants| wants.gang.is_some() && wants.get(name).is_some())
        };
        let slot = *framework.seats.iter().find(in_gang)?;
        let seat = self.seats.at(slot)?;
        let wants = seat.wanted.as_ref()?;
        let takes = |revocable: &bool| self.takes(seat, *revocable);
        let shortages = [false, true]
            .into_iter()
            .filter(takes)
            .filter_map(|revocable| self.places_for_gang(slot, revocable)?.err());
        let shortage = shortages.max_by_key(|shortage| shortage.placed)?;
        let agents = &self.agents;
        let missing = wants.get(&shortage.missing).unwrap_or(want);
        let mut why = self.why_nothing(now, framework, &missing.request, &shortage.missing);
        if why.impossible {
            return Some(why);
        }
        let size = wants.waiting().len();
        let least = wants.gang.as_ref()?.at_least;
        let gang = match least < size {
            true => format!("a gang of {size}, at least {least}"),
            false => format!("a gang of {size}"),
        };
        if self.exceeds_limit(&mut why, seat, name, wants.least().times(least)) {
            return Some(why);
        }
        let could_start = takes(&false) && self.could_hold_gang(slot)
            || takes(&true) && self.could_lend_to_gang(wants);
        if !could_start {
            why.impossible = true;
            why.summary = format!(
                "{name} can never start: it is in {gang}, and all nodes together can't hold that"
            );
            why.hints = vec![
                "ask for fewer tasks or less for each, allow more on one node, or add nodes"
                    .to_owned(),
            ];
            return Some(why);
        }
        for (id, _, reason) in why.agents.iter_mut().filter(|(.., why)| why == BEING_OFFERED) {
            let free = agents.slot(*id).map(|at| agents.columns(!takes(&false)).free(at));
            let count = missing.request.amounts.times_in(free.unwrap_or_default());
            *reason = format!("it has capacity for {count} of them");
        }
        why.summary = match shortage.by {
            Some((by, room)) => {
                format!("{name} waits with {gang}: {}", self.why_held_back(seat, by, room))
            }
            None => format!(
                "{name} waits with {gang}: {} would fit now, {} does not",
                shortage.placed, shortage.missing
            ),
        };
        Some(why)
    }

    /// Whether the nodes would have a place for each task if they lent all that they ever do. In doubt, they would.
    fn could_lend_to_gang(&self, wants: &Wants) -> bool {
        let Some(gang) = &wants.gang else { return true };
        if !self.lost.is_empty() || self.agents.iter().any(|agent| agent.reported.is_none()) {
            return true;
        }
        let needed = gang.at_least.min(wants.len());
        let requests = || wants.waiting().map(|(_, want)| want.request.amounts);
        let least = |of: fn(Amounts) -> u64| requests().map(of).min().unwrap_or(0);
        let smallest =
            Amounts::of(least(Amounts::cpus_milli).max(1), least(Amounts::memory_milli_mib))
                .with_gpus(least(Amounts::gpus_milli));
        let places =
            |agent| smallest.times_in(self.max_lent(agent)).min(gang.per_agent.unwrap_or(needed));
        self.agents.iter().map(places).sum::<usize>() >= needed
    }
}
