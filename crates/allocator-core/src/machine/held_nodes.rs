//! Gathering: keeping agents free for a gang that has waited long.
//!
//! Small tasks take what becomes free at once, so a gang might never find room for all its tasks.
//! After [`GATHER_AFTER`] the allocator gathers agents for the gang that has waited longest: what
//! becomes free there is offered to nobody else. It gathers for one gang at a time, so two gangs
//! never wait for what the other holds. After [`GATHER_FOR`] the gang joins the end of the queue, and
//! nothing is gathered for as long. So others get at least half of the time on these agents, if
//! something that never ends keeps gangs from starting. The gang's next turn gathers twice as many.
//!
//! While no gang needs it, the same is done for a large task that smaller ones overtake
//! ([`crate::policy::large_tasks`]).

use crate::{
    amounts::time::Time,
    machine::Machine,
    model::{gang::Gathering, seat::SeatSlot},
};
use std::time::Duration;

/// How long a gang waits before agents are gathered for it.
pub const GATHER_AFTER: Duration = Duration::from_secs(30);

/// How long agents are kept free for one gang.
pub const GATHER_FOR: Duration = Duration::from_secs(600);

impl Machine {
    /// Begins the turn of the next gang when the present one's is over. Runs once a step.
    pub(crate) fn gather(&mut self, now: Time) {
        if let Some(Gathering { seat, since, .. }) = self.state.gathering {
            if now < since + GATHER_FOR {
                return;
            }
            let wanted = self.state.seats.at_mut(seat).and_then(|seat| seat.wanted.as_mut());
            if let Some(gang) = wanted.and_then(|wanted| wanted.gang.as_mut()) {
                gang.queued = now;
                gang.vain += 1;
            }
            self.stop_gathering();
            self.gather_again = now + GATHER_FOR;
        }
        if now < self.gather_again {
            return;
        }
        let mut queue: Vec<_> = self.gangs.iter().map(|at| SeatSlot(at as u32)).collect();
        queue.retain(|seat| {
            self.orders.of(false).wanting().contains(seat.at())
                && self.state.gang_of(*seat).is_some_and(|of| now.since(of.queued) >= GATHER_AFTER)
                && self.state.limit_allows_gang(*seat)
        });
        queue.sort_by_key(|seat| self.state.gang_of(*seat).map(|gang| gang.queued));
        let next = queue.into_iter().find_map(|seat| {
            let vain = self.state.gang_of(seat)?.vain;
            Some((seat, self.state.hosts_for_gang(seat, 1 << vain.min(20))?))
        });
        let is_for_gang = next.is_some();
        let next = next.or_else(|| {
            self.orders.of_mut(false).refresh(&self.state);
            let (seat, agent) = self.state.overtaken(self.orders.of(false), now, GATHER_AFTER)?;
            Some((seat, [agent].into_iter().collect()))
        });
        self.state.gathering =
            next.map(|(seat, agents)| Gathering { seat, agents, since: now, is_for_gang });
    }

    /// Ends the gathering for a gang or task that waits no more.
    pub(crate) fn end_idle_gathering(&mut self) {
        let Some(Gathering { seat, since, is_for_gang, .. }) = self.state.gathering else { return };
        let waits = match is_for_gang {
            true => self.gangs.contains(seat.at()),
            false => {
                self.orders.of(false).wanting().contains(seat.at())
                    && self.state.seats.at(seat).is_some_and(|seat| seat.offered_at < since)
            }
        };
        if !waits {
            self.stop_gathering();
        }
    }

    /// Lets everybody have the gathered agents again.
    fn stop_gathering(&mut self) {
        if let Some(gathering) = self.state.gathering.take() {
            self.state.agents.dirty.add_all(&gathering.agents);
        }
    }
}
