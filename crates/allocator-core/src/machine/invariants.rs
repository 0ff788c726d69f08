//! What must hold after every command; checked in debug builds, tests and simulation.

use crate::{
    machine::Machine,
    model::{
        feedback::MAX_UNACKNOWLEDGED,
        filter::Hides,
        quota::Quota,
        roles::{Role, RoleSlot},
        wants::Wants,
    },
};
use headroom_types::{
    ids::{AgentId, FrameworkId, OfferId, TaskHandle},
    resources::Amounts,
    time::Time,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};
use thiserror::Error;

mod ledgers;

use ledgers::{RoleSums, Sums, of};

/// What is broken.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum Violation {
    /// Promised offers exceed the resources that no task holds.
    #[error("agent {0}: offers pass capacity less guaranteed holdings")]
    Oversold(AgentId),
    /// More of an agent's reservations is held or offered than there is.
    #[error("agent {0}: more reserved resources are held or offered than exist")]
    Reserved(AgentId),
    /// A GPU has more shares than there is of it, or the table of shares is wrong.
    #[error(
        "agent {0}: the shares of its GPUs do not fit, or are not those of its tasks and offers"
    )]
    SharedGpus(AgentId),
    /// An agent's ledger is not the sum of its tasks and offers.
    #[error("agent {0}: the {1} ledger is not the sum of its parts")]
    AgentLedger(AgentId, &'static str),
    /// A framework's ledger in a role is not the sum of its tasks and offers there.
    #[error("framework {0}: the ledger in role {1} is not the sum of its parts")]
    SeatLedger(FrameworkId, String),
    /// A framework does not sit where the tables say.
    #[error("framework {0}: its roles are not those it named, or a table has them otherwise")]
    Seats(FrameworkId),
    /// A role's ledger is not the sum of its parts.
    #[error("role {0}: the ledger is not the sum of its parts")]
    RoleLedger(String),
    /// An offer stands that should not.
    #[error("offer {0}: {1}")]
    Offer(OfferId, &'static str),
    /// A task is not where the tables say.
    #[error("task {0}: {1}")]
    Task(TaskHandle, &'static str),
    /// An incrementally updated table differs from a recomputed one.
    #[error("{0} differs from its recomputed value")]
    Derived(&'static str),
    /// An agent's filters.
    #[error("agent {0}: its filters contradict one another, or one has expired")]
    Filters(AgentId),
    /// A framework is not asked to be off an agent.
    #[error("agent {0} is to be unavailable and framework {1}, which is there, was not asked")]
    Unasked(AgentId, FrameworkId),
    /// An agent has something free that a framework would be offered.
    #[error("agent {0} has something free that could be offered to framework {1}")]
    Missed(AgentId, FrameworkId),
    /// A framework's gang fits on what is free.
    #[error("the gang of framework {0} fits on what is free, and has no offers")]
    MissedGang(FrameworkId),
}

impl Machine {
    /// Checks all invariants.
    ///
    /// # Errors
    /// The first that does not hold.
    pub fn check(&self, now: Time) -> Result<(), Violation> {
        let mut sums = Sums::default();
        self.check_tasks(&mut sums)?;
        self.check_offers(now, &mut sums)?;
        self.check_agents(&mut sums)?;
        self.check_frameworks()?;
        self.check_seats(&sums)?;
        self.check_accounts(&sums)?;
        self.check_roles(&sums)?;
        self.check_filters(now)?;
        self.check_orders()?;
        self.check_inverse(now)?;
        self.check_nothing_is_missed()
    }

    /// Each framework has one seat in each of its roles, and the roles know it.
    fn check_frameworks(&self) -> Result<(), Violation> {
        let (mut seats, roles) = (0, &self.state.roles);
        for framework in self.state.frameworks.values() {
            let named = framework.info.roles.iter().filter_map(|name| roles.find(name));
            let named: BTreeSet<_> = named.collect();
            let sits = |role: &RoleSlot| {
                let mut seats = self.state.seats.of(framework);
                seats.any(|seat| (seat.framework, seat.role) == (framework.id, *role))
                    && roles.get(*role).frameworks.contains(&framework.id)
            };
            if named.len() != framework.seats.len() || !named.iter().all(sits) {
                return Err(Violation::Seats(framework.id));
            }
            let waits = framework.operations.len();
            if waits > MAX_UNACKNOWLEDGED || (waits > 0 && !framework.tells_again) {
                return Err(Violation::Derived("the repeated updates of operations"));
            }
            seats += named.len();
        }
        let in_roles = roles.iter().map(|(_, role)| role.frameworks.len()).sum();
        if (seats, seats) != (self.state.seats.len(), in_roles) {
            return Err(Violation::Derived("the number of seats"));
        }
        Ok(())
    }

    fn check_seats(&self, sums: &Sums) -> Result<(), Violation> {
        for slot in self.state.seats.slots() {
            let Some(seat) = self.state.seats.at(slot) else { continue };
            if seat.held != of(&sums.seats, &slot) {
                let role = self.state.roles.get(seat.role).name.to_string();
                return Err(Violation::SeatLedger(seat.framework, role));
            }
            if !seat.wanted.as_ref().is_none_or(Wants::is_sound) {
                return Err(Violation::Derived("what waits"));
            }
        }
        Ok(())
    }

    fn check_accounts(&self, sums: &Sums) -> Result<(), Violation> {
        let state = &self.state;
        let mut seats = BTreeMap::new();
        for seat in state.seats.slots().filter_map(|slot| state.seats.at(slot)) {
            let account = state.accounts.get(seat.account);
            let person = state.frameworks.get(&seat.framework).map(|it| it.info.person());
            if account.role != state.roles.share_of(seat.role) || person != Some(&account.person) {
                return Err(Violation::Seats(seat.framework));
            }
            *seats.entry(seat.account).or_insert(0) += 1;
        }
        let is_sound = state.accounts.active().all(|(slot, account)| {
            [account.held, account.lent] == sums.accounts.get(&slot).copied().unwrap_or_default()
                && account.seats == seats.get(&slot).copied().unwrap_or(0)
        });
        if !is_sound || state.roles.get(RoleSlot::DEFAULT).adopted != state.roles.adopted_anew() {
            return Err(Violation::Derived("what each person holds"));
        }
        let waits = |slot| state.seats.at(slot).is_some_and(|seat| seat.has_demand());
        if !state
            .backfill
            .iter()
            .all(|(agent, it)| waits(it.seat) && state.agents.at(agent).is_some())
        {
            return Err(Violation::Derived("the reservations for waiting requests"));
        }
        Ok(())
    }

    fn check_roles(&self, sums: &Sums) -> Result<(), Violation> {
        let roles = &self.state.roles;
        let (mut unmet, mut with_quota, mut below) = (Amounts::ZERO, 0, BTreeMap::new());
        let mut lacking_in_turn = 0;
        for (slot, role) in roles.iter() {
            let Role { held, promised, reserved, drawn, own, .. } = *role;
            let kept = RoleSums { held, promised, reserved, drawn, own };
            if kept != sums.roles.get(&slot).copied().unwrap_or_default() {
                return Err(Violation::RoleLedger(role.name.to_string()));
            }
            with_quota += usize::from(role.quota != Quota::default());
            if let Some(parent) = role.parent {
                let sum = below.entry(parent).or_insert(Amounts::ZERO);
                *sum = sum.plus(role.lacks());
            }
            if role.parent.is_none() {
                unmet = unmet.plus(role.lacks());
                lacking_in_turn += usize::from(role.lacks_in_turn());
            }
        }
        let kept = |(slot, role): (RoleSlot, &Role)| role.lacked_below == of(&below, &slot);
        let sums = (unmet, lacking_in_turn, with_quota);
        if !roles.iter().all(kept) || sums != (roles.unmet, roles.lacking_in_turn, roles.with_quota)
        {
            return Err(Violation::Derived("what guarantees lack"));
        }
        Ok(())
    }

    fn check_filters(&self, now: Time) -> Result<(), Violation> {
        let mut counts = BTreeMap::<usize, usize>::new();
        for agent in self.state.agents.iter() {
            for hides in Hides::ALL {
                let filters = agent.filters(hides);
                for seat in filters.seats().iter() {
                    *counts.entry(seat).or_default() += 1;
                }
                if !filters.is_sound(now) {
                    return Err(Violation::Filters(agent.id));
                }
            }
        }
        let kept = self.state.seats.slots().filter_map(|slot| {
            let seat = self.state.seats.at(slot)?;
            (seat.filters > 0).then_some((slot.at(), seat.filters))
        });
        if counts != kept.collect() {
            return Err(Violation::Derived("the number of a seat's filters"));
        }
        Ok(())
    }

    /// The incremental order equals a sorted one.
    fn check_orders(&self) -> Result<(), Violation> {
        for revocable in [false, true] {
            let mut order = self.orders.of(revocable).clone();
            order.refresh(&self.state);
            let mut kept = Vec::new();
            order.walk(|slot| {
                kept.push(slot);
                ControlFlow::Continue(())
            });
            if kept != self.state.sorted(&order) {
                return Err(Violation::Derived("the order of seats"));
            }
            let places = kept.iter().map(|slot| order.place(*slot, &self.state.roles));
            if !places.clone().all(|place| place.is_some()) || !places.is_sorted() {
                return Err(Violation::Derived("a seat's place in the order"));
            }
        }
        Ok(())
    }

    /// What is free and could be of use has been offered; unless a batch is still being decided.
    fn check_nothing_is_missed(&self) -> Result<(), Violation> {
        if !self.unplaced.is_empty() || !self.state.agents.dirty.is_empty() {
            return Ok(());
        }
        if let Some(seat) = self.missed_gang() {
            let framework = self.state.seats.at(seat).map(|seat| seat.framework);
            return framework.map_or(Ok(()), |framework| Err(Violation::MissedGang(framework)));
        }
        let missed = self.missed_offer().and_then(|(agent, seat)| {
            Some((self.state.agents.at(agent)?.id, self.state.seats.at(seat)?.framework))
        });
        missed.map_or(Ok(()), |(agent, framework)| Err(Violation::Missed(agent, framework)))
    }
}
