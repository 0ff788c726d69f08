//! What a waiting seat needs next, and where it may have that.

use super::nodes::Node;
use crate::{
    model::{
        gang::Gang, quota::UNLIMITED, request::Request, seat::Seat, slot::SeatSlot, state::State,
    },
    policy::eligibility::Candidate,
};
use headroom_types::{resources::Amounts, time::Time};

/// One task, or the smallest form of a gang.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demand<'a> {
    pub(crate) slot: SeatSlot,
    pub(crate) seat: &'a Seat,
    pub(crate) revocable: bool,
    request: &'a Request,
    /// What each task needs. The tasks of a gang all count as the largest.
    pub(crate) each: Amounts,
    /// So many start together.
    pub(crate) tasks: usize,
    pub(crate) gang: Option<&'a Gang>,
    /// How often the seat has this demand.
    pub(crate) repeats: usize,
    /// When a task that starts now has exited. `None`: it has no time limit.
    pub(crate) end: Option<Time>,
}

impl<'a> Demand<'a> {
    /// As [`Self::next_of`], if a plan can make room for it. Plans know nothing of lent ports or parts of GPUs.
    pub(crate) fn of(state: &'a State, slot: SeatSlot, revocable: bool) -> Option<Self> {
        let demand = Self::next_of(state, slot, revocable)?;
        let is_plain = !demand.request.needs_ports() && demand.each.has_whole_gpus();
        (!revocable || demand.gang.is_some() || is_plain).then_some(demand)
    }

    /// `None`: the seat has not said what it waits for, or a limit or quota holds it back.
    pub(crate) fn next_of(state: &'a State, slot: SeatSlot, revocable: bool) -> Option<Self> {
        let seat =
            state.seats.at(slot).filter(|it| it.has_demand() && state.takes(it, revocable))?;
        let wants = seat.wanted.as_ref()?;
        let (_, first) = wants.waiting().next()?;
        let request = &first.request;
        let end = state.time_limit(seat).map(|limit| state.now + limit);
        let each = request.amounts;
        let repeats = wants.waiting().len();
        let mut demand =
            Self { slot, seat, revocable, request, each, tasks: 1, gang: None, repeats, end };
        if let Some(gang) = &wants.gang {
            demand.tasks = gang.at_least.clamp(1, repeats);
            let ranks = wants.waiting().take(demand.tasks);
            demand.each = ranks.fold(each, |most, (_, want)| most.max(want.request.amounts));
            demand.gang = Some(gang);
            demand.repeats = 1;
        }
        let is_in_quota =
            revocable || state.roles.room(seat.role, demand.total(), UNLIMITED).1.is_none();
        (is_in_quota && demand.is_in_limits(state, Amounts::ZERO)).then_some(demand)
    }

    pub(crate) fn may_preempt(&self) -> bool {
        !self.request.nodes.as_ref().is_some_and(|nodes| nodes.only_free)
    }

    pub(crate) fn total(&self) -> Amounts {
        self.each.times(self.tasks)
    }

    /// `planned`: what its account is about to get besides.
    pub(crate) fn is_in_limits(&self, state: &State, planned: Amounts) -> bool {
        let account = state.accounts.get(self.seat.account);
        state.limits.is_empty()
            || state.within_limits(account, self.total().plus(planned)).1.is_none()
    }

    /// Whether these nodes could run it if they were empty.
    pub(crate) fn is_possible(&self, state: &State, nodes: &[Node]) -> bool {
        let mut missing = self.tasks;
        nodes.iter().any(|node| {
            let fitting = self.each.times_in(self.capacity_of(state, node)).min(self.per_agent());
            if fitting > 0 && self.group_of(state, node.agent).is_some() {
                missing = missing.saturating_sub(fitting);
            }
            missing == 0
        })
    }

    /// With what is reserved for its role.
    pub(crate) fn capacity_of(&self, state: &State, node: &Node) -> Amounts {
        if self.revocable || !state.agents.keeping().contains(node.agent) {
            return node.capacity;
        }
        let role = &state.roles.get(self.seat.role).name;
        let reserved =
            state.agents.at(node.agent).map(|agent| agent.free_reserved(role).sum().amounts);
        node.capacity.plus(reserved.unwrap_or_default())
    }

    pub(crate) fn per_agent(&self) -> usize {
        self.gang.and_then(|gang| gang.per_agent).unwrap_or(self.tasks).clamp(1, self.tasks)
    }

    /// All its tasks have to be in one group of agents. `None`: this agent is in none.
    pub(crate) fn group_of<'s>(&self, state: &'s State, agent: usize) -> Option<&'s str> {
        let candidate = Candidate { seat: self.slot, agent, revocable: self.revocable };
        if !state.may_have(candidate) || !state.is_at_right_node(candidate, self.request) {
            return None;
        }
        let Some(name) = self.gang.and_then(|gang| gang.within.as_ref()) else { return Some("") };
        state.agents.at(agent)?.node.attributes.get(name).map(String::as_str)
    }
}
