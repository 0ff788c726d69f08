//! Whether an offer of an agent's resources could be of use to a framework, and how large it is.
//!
//! All that keeps an offer from a framework is asked here and nowhere else. It knows nothing of whose
//! turn it is.

use crate::{
    model::{
        agent_status::Standing,
        agents::Agent,
        filter::Hides,
        gang::Gang,
        offer::MAX_WANTS_AN_OFFER,
        offered_resources::OfferedResources,
        request::Request,
        seat::SeatSlot,
        state::State,
        wants::{Wanted, Wants},
    },
    policy::{limits::Limited, quota_limits::HeldBackBy},
};
use headroom_types::{
    ids::FrameworkId,
    ports::Ports,
    resources::{Amounts, Resources},
};
use std::sync::Arc;

/// An agent's resources of one kind, as a framework may be offered them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate {
    pub(crate) seat: SeatSlot,
    pub(crate) agent: usize,
    pub(crate) revocable: bool,
}

/// Which of a framework's requests an offer is for.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Choice<'a> {
    /// This one is tried before the others.
    pub(crate) first: Option<&'a str>,
    /// Only one, because somebody else may be next after it.
    pub(crate) is_single: bool,
}

/// What to offer, and for which wants.
pub(crate) type Useful = (OfferedResources, Vec<Arc<str>>);
/// Resources and the wants that they are for, before the reserved part is known.
type Filling = (Resources, Vec<Arc<str>>);

impl State {
    /// Whether the framework may use this agent, regardless of its free resources.
    pub(crate) fn may_have(&self, candidate: Candidate) -> bool {
        if !self.agents.special().contains(candidate.agent)
            && !self.seats.picky().contains(candidate.seat.at())
        {
            return true;
        }
        let pair = self.seats.at(candidate.seat).zip(self.agents.at(candidate.agent));
        pair.is_some_and(|(seat, agent)| {
            seat.barrier(agent, self.settings.domain.as_ref()).is_none()
        })
    }

    /// Whether the nodes could run a framework's task, or the smallest form of its gang, if they were idle.
    #[must_use]
    pub fn could_host(&self, id: FrameworkId, request: &Request, gang: Option<&Gang>) -> bool {
        let Some(framework) = self.frameworks.get(&id) else { return false };
        let slots = |agent: &Agent| {
            let is_right = agent.standing == Standing::Active && agent.suits(request);
            let seats = self.seats.of(framework);
            let seats = seats.filter(|seat| {
                is_right && seat.barrier(agent, self.settings.domain.as_ref()).is_none()
            });
            let capacities = seats.flat_map(|seat| {
                let guaranteed =
                    (self.takes(seat, false) && !agent.lends_only).then_some(agent.total.amounts);
                guaranteed.into_iter().chain(self.takes(seat, true).then(|| self.max_lent(agent)))
            });
            let slots = capacities.map(|has| request.amounts.times_in(has)).max().unwrap_or(0);
            slots.min(gang.and_then(|gang| gang.per_agent).unwrap_or(slots))
        };
        let mut missing = gang.map_or(1, |gang| gang.at_least);
        self.agents.iter().any(|agent| {
            missing = missing.saturating_sub(slots(agent));
            missing == 0
        })
    }

    /// The agents that have enough free for a framework's task now, each with how much.
    pub fn hosts<'a>(
        &'a self,
        id: FrameworkId,
        request: &'a Request,
    ) -> impl Iterator<Item = (&'a Agent, Amounts)> {
        let seats = self.frameworks.get(&id).into_iter().flat_map(|it| self.seats.of(it));
        let kinds = seats.flat_map(|seat| [(seat, false), (seat, true)]);
        kinds.filter(|(seat, revocable)| self.takes(seat, *revocable)).flat_map(
            move |(seat, revocable)| {
                let free =
                    self.agents.iter().map(move |agent| (agent, agent.free_of(revocable).amounts));
                free.filter(move |(agent, free)| {
                    request.amounts.fits_in(*free)
                        && agent.suits(request)
                        && seat.barrier(agent, self.settings.domain.as_ref()).is_none()
                })
            },
        )
    }

    /// What no guarantee keeps back of all that is free.
    pub(crate) fn spare(&self) -> Amounts {
        self.agents.columns(false).total().minus(self.roles.unmet)
    }

    /// How much of `free` the framework may be offered, if that could be of use to it; and what
    /// keeps it from more. Looks at nothing of the agent but its filters.
    pub(crate) fn room(
        &self,
        candidate: Candidate,
        free: Amounts,
    ) -> (Option<Amounts>, Option<HeldBackBy>) {
        let least = self.seats.least(candidate.seat);
        if !least.fits_in(free) || !self.may_have(candidate) {
            return (None, None);
        }
        let free = self.beside_reservations(candidate, free);
        let (mut room, mut by) = (free, None);
        if self.roles.with_quota > 0
            && !candidate.revocable
            && let Some(seat) = self.seats.at(candidate.seat)
        {
            (room, by) = self.roles.room(seat.role, free, self.spare());
        }
        if !self.limits.is_empty()
            && let (left, Some(limited)) = self.limit_leaves(candidate.seat, room)
        {
            room = left;
            by = Some(HeldBackBy::Total(limited));
        }
        if !room.has_whole_gpus() && self.takes_all(candidate.seat) {
            room = room.with_whole_gpus();
        }
        // A lent task's disk request is also its limit, which only those get who ask for it. But a node that only
        // lends has no other offer for a framework whose tasks always request disk.
        let lends_only = || self.agents.at(candidate.agent).is_some_and(|agent| agent.lends_only);
        if candidate.revocable && self.takes_all(candidate.seat) && !lends_only() {
            room = room.with_disk(0);
        }
        if self.seats.silence.is_crowded()
            && let Some(seat) = self.seats.at(candidate.seat)
        {
            let Some(some) = self.trial(seat, candidate.agent, room) else { return (None, by) };
            room = some;
        }
        let Some(agent) = self.agents.at(candidate.agent) else { return (None, by) };
        let hidden = || agent.filters(Hides::of(candidate.revocable)).hides(candidate.seat, room);
        ((least.fits_in(room) && !hidden()).then_some(room), by)
    }

    pub(crate) fn limit_leaves(&self, seat: SeatSlot, free: Amounts) -> (Amounts, Option<Limited>) {
        let account = self.seats.at(seat).map(|seat| self.accounts.get(seat.account));
        account.map_or((free, None), |account| self.within_limits(account, free))
    }

    /// How much of `free` the seat may take without delaying a request for which capacity is reserved. Roles that come
    /// first for their guarantee may have all.
    #[inline]
    pub(crate) fn beside_reservations(&self, candidate: Candidate, free: Amounts) -> Amounts {
        if !self.backfill.agents().contains(candidate.agent) {
            return free;
        }
        self.backfill_of(candidate, free)
    }

    #[inline(never)]
    fn backfill_of(&self, candidate: Candidate, free: Amounts) -> Amounts {
        let Candidate { seat: slot, agent, revocable } = candidate;
        let Some(seat) = self.seats.at(slot) else { return free };
        let mut roles = self.roles.upwards(self.roles.share_of(seat.role));
        if !revocable && roles.any(|(_, role)| role.comes_first()) {
            return free;
        }
        let end = self.time_limit(seat).map(|limit| self.now + limit);
        free.min(self.backfill.available(agent, slot, revocable, end))
    }

    pub(crate) fn gang_of(&self, seat: SeatSlot) -> Option<&Gang> {
        self.seats.at(seat)?.wanted.as_ref()?.gang.as_ref()
    }

    /// Whether the framework never said what it wants, and so is offered all there is.
    fn takes_all(&self, seat: SeatSlot) -> bool {
        self.seats.at(seat).is_some_and(|seat| seat.wanted.is_none())
    }

    /// What to offer the framework of `free`, cut to its room: all of it, or what it said it wants
    /// by `choice`.
    pub(crate) fn fill(
        &self,
        candidate: Candidate,
        hides: Hides,
        free: &Resources,
        choice: Choice<'_>,
    ) -> Option<Filling> {
        let seat = self.seats.at(candidate.seat)?;
        let Some(wants) = &seat.wanted else {
            return seat.is_enough(free.amounts).then(|| (free.clone(), Vec::new()));
        };
        if wants.gang.is_some() {
            // One agent alone is no place for it.
            return None;
        }
        let filters = self.agents.at(candidate.agent)?.filters(hides);
        // Its least offer may take several requests.
        let choice = Choice { is_single: choice.is_single && seat.minimum.is_none(), ..choice };
        // A filter hides every want that fits into the declined amounts.
        let (resources, names) = pack(free, wants, choice, |want| {
            let amounts = want.request.amounts;
            // Reserved and lent GPUs are not shared.
            !filters.hides(candidate.seat, amounts)
                && self.is_at_right_node(candidate, &want.request)
                && (hides == Hides::of(false) || amounts.has_whole_gpus())
        });
        let of_use = !names.is_empty() && seat.is_enough(resources.amounts);
        of_use.then_some((resources, names))
    }

    /// All of the above: what to offer the framework of what the agent has free now.
    pub(crate) fn useful(
        &self,
        candidate: Candidate,
        choice: Choice<'_>,
    ) -> (Option<Useful>, Option<HeldBackBy>) {
        let columns = self.agents.columns(candidate.revocable);
        if !columns.some().contains(candidate.agent) {
            return (None, None);
        }
        let (room, by) = self.room(candidate, columns.free(candidate.agent));
        let useful = room.zip(self.agents.at(candidate.agent)).and_then(|(room, agent)| {
            let wants = self.seats.at(candidate.seat).and_then(|seat| seat.wanted.as_ref());
            let free = match wants.is_none_or(Wants::need_ports) {
                true => Resources { amounts: room, ..agent.free_of(candidate.revocable) },
                false => room.into(),
            };
            self.fill(candidate, Hides::of(candidate.revocable), &free, choice)
        });
        (useful.map(|(resources, names)| (resources.into(), names)), by)
    }

    /// Reserved resources of the agent for the framework's role, together with unreserved ones;
    /// `None` if no reserved ones would be useful.
    pub(crate) fn useful_kept(&self, candidate: Candidate, choice: Choice<'_>) -> Option<Useful> {
        if !self.agents.keeping().contains(candidate.agent) || !self.may_have(candidate) {
            return None;
        }
        let seat = self.seats.at(candidate.seat)?;
        let agent = self.agents.at(candidate.agent)?;
        let role = &self.roles.get(seat.role).name;
        if !agent.kept.all().iter().any(|(tag, _)| tag.is_for(role)) {
            return None;
        }
        let reserved = agent.free_reserved(role);
        if reserved.is_empty() {
            return None;
        }
        let free = agent.free();
        let room = self.beside_reservations(candidate, free.amounts);
        let (room, _) = self.roles.room(seat.role, room, self.spare());
        // An operator has reserved them for this role, so only the rest has to be within limits.
        let (room, _) = self.limit_leaves(candidate.seat, room);
        let resources = Resources { amounts: room.with_whole_gpus(), ..free }.plus(&reserved.sum());
        let mut offered = OfferedResources { resources, reserved };
        if seat.wanted.is_none() {
            let hidden =
                agent.filters(Hides::Reserved).hides(candidate.seat, offered.resources.amounts);
            let of_use = seat.is_enough(offered.resources.amounts) && !hidden;
            return of_use.then_some((offered, Vec::new()));
        }
        offered = offered.without_volumes();
        let (resources, names) =
            self.fill(candidate, Hides::Reserved, &offered.resources, choice)?;
        let reserved = offered.take(&resources, None)?;
        (!reserved.is_empty()).then_some((OfferedResources { resources, reserved }, names))
    }

    /// Whether the framework has declined as much of this agent.
    pub(crate) fn hides(&self, candidate: Candidate, amounts: Amounts) -> bool {
        let agent = self.agents.at(candidate.agent);
        agent.is_some_and(|agent| {
            agent.filters(Hides::of(candidate.revocable)).hides(candidate.seat, amounts)
        })
    }

    /// Whether the agent is one of the nodes that a request names, if it does.
    pub(crate) fn is_at_right_node(&self, candidate: Candidate, request: &Request) -> bool {
        request.nodes.is_none()
            || self.agents.at(candidate.agent).is_some_and(|it| it.suits(request))
    }

    /// Whether the agent has the ports of a request free. Lent resources have none.
    pub(crate) fn has_ports(&self, candidate: Candidate, request: &Request) -> bool {
        let has = |free: &Ports| {
            free.contains(&request.ports)
                && free.count() - request.ports.count() >= request.any_ports
        };
        let agent = || self.agents.at(candidate.agent);
        !request.needs_ports()
            || !candidate.revocable && agent().is_some_and(|agent| has(&agent.free_ports))
    }
}

/// As many wanted things as fit into `free` together, and their sum.
fn pack(
    free: &Resources,
    wants: &Wants,
    Choice { first, is_single }: Choice<'_>,
    may: impl Fn(&Wanted) -> bool,
) -> Filling {
    let (mut sum, mut names) = (Resources::default(), Vec::new());
    let head = first.and_then(|name| wants.waiting_named(name));
    let rest = wants.waiting().filter(|(name, _)| first != Some(&***name));
    for (name, want) in head.into_iter().chain(rest) {
        // Nothing that waits asks for less than this.
        if !sum.amounts.plus(wants.least()).fits_in(free.amounts) {
            break;
        }
        let request = want.request.amounts;
        if !sum.amounts.plus(request).fits_in(free.amounts)
            || !sum.amounts.can_join(request)
            || !may(want)
        {
            continue;
        }
        let request = want.request.with_ports(&free.ports.minus(&sum.ports));
        let more = request.and_then(|request| sum.checked_plus(&request));
        let Some(more) = more else { continue };
        if more.fits_in(free) {
            sum = more;
            names.push(Arc::clone(name));
            if is_single || names.len() == MAX_WANTS_AN_OFFER {
                break;
            }
        }
    }
    (sum, names)
}
