//! Finds a large task that smaller ones keep from starting, by taking each piece that becomes free.

use crate::{
    amounts::{resources::Amounts, time::Time},
    model::{quota::UNLIMITED, seat::SeatSlot, state::State, wants::Wanted},
    policy::{eligibility::Candidate, fairness::Order},
};
use std::{ops::ControlFlow, time::Duration};

/// So many of the most entitled seats are examined in a step.
const MAX_EXAMINED: usize = 16;

impl State {
    /// A seat in a queue that has waited for `least` although it is next, and the agent to hold for it.
    pub(crate) fn overtaken(
        &self,
        order: &Order,
        now: Time,
        least: Duration,
    ) -> Option<(SeatSlot, usize)> {
        let mut next = Vec::new();
        order.walk(|slot| {
            // Those behind a seat that gets offers only wait for their turn.
            let is_served =
                self.seats.at(slot).is_none_or(|seat| now.since(seat.offered_at) < least);
            if is_served || next.len() == MAX_EXAMINED {
                return ControlFlow::Break(());
            }
            next.push(slot);
            ControlFlow::Continue(())
        });
        next.into_iter().find_map(|slot| {
            let seat = self.seats.at(slot).filter(|seat| seat.queue.is_some())?;
            let wants = seat.wanted.as_ref().filter(|wants| wants.gang.is_none())?;
            let (_, want) = wants.waiting().min_by_key(|(_, want)| want.since)?;
            let is_allowed =
                self.roles.room(seat.role, want.request.amounts, UNLIMITED).1.is_none();
            if !is_allowed || now.since(want.since) < least {
                return None;
            }
            Some((slot, self.agent_to_hold(slot, want)?))
        })
    }

    /// Of the agents that would have room without the smaller tasks that came later, the one with most free CPUs.
    /// Older tasks may be services: holding an agent until they exit could leave it idle for nothing.
    fn agent_to_hold(&self, seat: SeatSlot, want: &Wanted) -> Option<usize> {
        let (needed, free) = (want.request.amounts, |at| self.agents.columns(false).free(at));
        let would_fit = |at: &usize| {
            let candidate = Candidate { seat, agent: *at, revocable: false };
            let tasks = self.agents.at(*at).into_iter().flat_map(|agent| &agent.tasks);
            let tasks = tasks.filter_map(|handle| self.tasks.by_handle.get(handle));
            let later = tasks.filter(|task| {
                task.since >= want.since && !task.revocable && !task.state.is_terminal()
            });
            let smaller = later.map(|task| task.request.amounts).filter(|it| !needed.fits_in(*it));
            !needed.fits_in(free(*at))
                && needed.fits_in(smaller.fold(free(*at), Amounts::plus))
                && self.may_have(candidate)
                && self.is_at_right_node(candidate, &want.request)
        };
        self.agents.taken().filter(would_fit).max_by_key(|at| free(*at).cpus_milli())
    }
}
