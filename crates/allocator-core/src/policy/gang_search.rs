//! The search for places: which agents a gang would get now.

use crate::model::gang::Gang;
use crate::{
    collections::slots::SlotSet,
    model::{
        filter::Hides, offered_resources::OfferedResources, seat::SeatSlot, state::State,
        wants::Wanted,
    },
    policy::{eligibility::Candidate, quota_limits::HeldBackBy},
};
use headroom_types::resources::Amounts;
use std::{collections::BTreeMap, sync::Arc};

/// The offers for a gang.
pub(crate) type Places = Vec<(Candidate, OfferedResources)>;

/// By the size of a task: the agents that have that much free, up to [`MAX_ROOMY_AGENTS`].
pub(crate) type RoomyAgents = BTreeMap<Amounts, Vec<usize>>;
const MAX_ROOMY_AGENTS: usize = 256;

/// Why a gang is not placed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Shortage {
    /// So many of its tasks would have a place now.
    pub(crate) placed: usize,
    /// The first that would not.
    pub(crate) missing: Arc<str>,
    /// What keeps free resources from it, and how much it leaves.
    pub(crate) by: Option<(HeldBackBy, Amounts)>,
}

/// A waiting gang in the search for its places.
struct Members<'a> {
    seat: SeatSlot,
    revocable: bool,
    terms: &'a Gang,
    tasks: Vec<(&'a Arc<str>, &'a Wanted)>,
}

impl State {
    /// Whether a search for a gang's places is worth it. In a full cluster, many gangs share one scan of the agents.
    pub(crate) fn may_place_gang(
        &self,
        seat: SeatSlot,
        revocable: bool,
        roomy: &mut RoomyAgents,
    ) -> bool {
        let Some(wants) = self.seats.at(seat).and_then(|seat| seat.wanted.as_ref()) else {
            return false;
        };
        let each = wants.least();
        if !revocable && !self.agents.keeping().is_empty() || !each.has_whole_gpus() {
            return true;
        }
        let columns = self.agents.columns(revocable);
        let agents = roomy.entry(each).or_insert_with(|| {
            let mut found = Vec::new();
            // The search asks about each agent that fits, until one is allowed.
            _ = columns.best(each, |agent| {
                if found.len() < MAX_ROOMY_AGENTS {
                    found.push(agent);
                }
                found.len() == MAX_ROOMY_AGENTS
            });
            found
        });
        let least = wants.gang.as_ref().map_or(1, |gang| gang.at_least.min(wants.waiting().len()));
        let slots = agents.iter().map(|&agent| {
            let candidate = Candidate { seat, agent, revocable };
            each.times_in(self.beside_reservations(candidate, columns.free(agent)))
        });
        agents.len() == MAX_ROOMY_AGENTS || slots.fold(0, usize::saturating_add) >= least
    }

    /// Places for a waiting gang on what is free; `None`: the seat has no gang.
    pub(crate) fn places_for_gang(
        &self,
        seat: SeatSlot,
        revocable: bool,
    ) -> Option<Result<Places, Shortage>> {
        let wants = self.seats.at(seat)?.wanted.as_ref()?;
        let terms = wants.gang.as_ref()?;
        let tasks: Vec<_> = wants.waiting().collect();
        let least = terms.at_least.clamp(1, tasks.len().max(1));
        let mut members = Members { seat, revocable, terms, tasks };
        let mut found = self.places_for(&members, least);
        // A limit of its role may leave room for the smallest gang.
        if found.as_ref().is_err_and(|shortage| shortage.by.is_some())
            && members.tasks.len() > least
        {
            members.tasks.truncate(least);
            found = self.places_for(&members, least);
        }
        Some(found)
    }

    fn places_for(&self, members: &Members<'_>, least: usize) -> Result<Places, Shortage> {
        let (places, placed) = match &members.terms.within {
            None => self.pack_gang(members, |_| true),
            Some(attribute) => self.pack_within(members, attribute, least),
        };
        let by = self.gang_held_back_by(members, &places);
        if placed >= least && by.is_none() {
            return Ok(places);
        }
        let missing = members.tasks.get(placed).or(members.tasks.last());
        let missing = missing.map(|(name, _)| Arc::clone(name)).unwrap_or_else(|| "".into());
        Err(Shortage { placed, missing, by })
    }

    /// The limit or guarantee that these places would break together.
    fn gang_held_back_by(
        &self,
        members: &Members<'_>,
        places: &Places,
    ) -> Option<(HeldBackBy, Amounts)> {
        // Reservations count for their role already.
        let unreserved = places
            .iter()
            .map(|(_, offered)| offered.resources.amounts.minus(offered.reserved.sum().amounts));
        let sum = unreserved.fold(Amounts::ZERO, Amounts::plus);
        if let (room, Some(limited)) = self.limit_leaves(members.seat, sum) {
            return Some((HeldBackBy::Total(limited), room));
        }
        if self.roles.with_quota == 0 || members.revocable {
            return None;
        }
        let role = self.seats.at(members.seat)?.role;
        let (room, by) = self.roles.room(role, sum, self.spare());
        by.map(|by| (by, room))
    }

    /// Packs a gang on agents that share an attribute's value: the value that holds most of it.
    fn pack_within(&self, members: &Members<'_>, attribute: &str, least: usize) -> (Places, usize) {
        let seat = self.seats.at(members.seat);
        let role = seat.map_or("", |seat| &self.roles.get(seat.role).name);
        let mut free = BTreeMap::<&str, Amounts>::new();
        for agent in self.agents.iter() {
            if let Some(value) = agent.node.attributes.get(attribute) {
                let more = OfferedResources::free(agent, role, members.revocable).resources;
                let sum = free.entry(value).or_default();
                *sum = sum.plus(more.amounts);
            }
        }
        let needed = sum_of(&members.tasks[..least.min(members.tasks.len())]);
        let mut best = (Places::new(), 0);
        for (value, _) in free.iter().filter(|(_, sum)| needed.fits_in(**sum)) {
            let is_there = |agent| {
                let node = self.agents.at(agent).map(|agent| &agent.node);
                node.and_then(|node| node.attributes.get(attribute)).is_some_and(|of| of == value)
            };
            let packed = self.pack_gang(members, is_there);
            if packed.1 > best.1 {
                best = packed;
            }
            if best.1 == members.tasks.len() {
                break;
            }
        }
        best
    }

    /// Finds places for as many tasks as possible, in order. Returns their number.
    fn pack_gang(&self, members: &Members<'_>, may: impl Fn(usize) -> bool) -> (Places, usize) {
        let (mut places, mut used, mut placed) = (Places::new(), SlotSet::default(), 0);
        let first = members.tasks.first().map(|(_, want)| &want.request);
        let may = |agent| {
            may(agent) && first.is_none_or(|it| self.is_at_right_node(members.candidate(agent), it))
        };
        let mut take = |agent: usize, placed: &mut usize| {
            if let Some((offered, count)) = self.take_members(members, agent, *placed) {
                places.push((members.candidate(agent), offered));
                *placed += count;
            }
        };
        if !members.revocable {
            // What is reserved for its role comes first.
            for agent in self.agents.keeping().iter().filter(|agent| may(*agent)) {
                if placed < members.tasks.len() && self.has_reserved(members, agent) {
                    used.insert(agent);
                    take(agent, &mut placed);
                }
            }
        }
        let mut together = members.most();
        while placed < members.tasks.len() {
            together = together.min(members.tasks.len() - placed);
            let request = sum_of(&members.tasks[placed..placed + together]);
            let next = &members.tasks[placed].1.request;
            let best = self.best_agent(members.revocable, (next, request), |agent| {
                may(agent) && !used.contains(agent) && self.may_host(members, agent, request)
            });
            match best {
                Some(agent) => {
                    used.insert(agent);
                    take(agent, &mut placed);
                }
                None if together > 1 => together /= 2,
                None => break,
            }
        }
        (places, placed)
    }

    fn may_host(&self, members: &Members<'_>, agent: usize, request: Amounts) -> bool {
        let candidate = members.candidate(agent);
        self.may_have(candidate)
            && self.beside_reservations(candidate, request) == request
            && !self.hides(candidate, request)
    }

    /// Whether the agent has idle resources that are reserved for the gang's role.
    fn has_reserved(&self, members: &Members<'_>, agent: usize) -> bool {
        let (Some(seat), Some(of)) = (self.seats.at(members.seat), self.agents.at(agent)) else {
            return false;
        };
        let reserved = of.free_reserved(&self.roles.get(seat.role).name).sum().amounts;
        !reserved.is_zero()
            && self.may_have(members.candidate(agent))
            && !of.filters(Hides::Reserved).hides(members.seat, reserved)
    }

    /// Takes what the tasks from `first` on need out of what the agent has free. Returns their
    /// number.
    fn take_members(
        &self,
        members: &Members<'_>,
        agent: usize,
        first: usize,
    ) -> Option<(OfferedResources, usize)> {
        let seat = self.seats.at(members.seat)?;
        let role = &self.roles.get(seat.role).name;
        let mut free = OfferedResources::free(self.agents.at(agent)?, role, members.revocable)
            .without_volumes();
        let reserved = free.reserved.sum().amounts;
        let unreserved = free.resources.amounts.minus(reserved);
        free.resources.amounts =
            self.beside_reservations(members.candidate(agent), unreserved).plus(reserved);
        let (mut taken, mut count) = (OfferedResources::default(), 0);
        for (_, want) in members.tasks[first..].iter().take(members.most()) {
            // A gang on lent resources does without ports.
            let request = match members.revocable {
                true => Some(want.request.named()),
                false => want.request.with_ports(&free.resources.ports),
            };
            let Some(request) = request else { break };
            let Some(reserved) = free.take(&request, None) else { break };
            taken.resources = taken.resources.plus(&request);
            taken.reserved = taken.reserved.plus(&reserved);
            count += 1;
        }
        (count > 0 && seat.is_enough(taken.resources.amounts)).then_some((taken, count))
    }
}

impl Members<'_> {
    const fn candidate(&self, agent: usize) -> Candidate {
        Candidate { seat: self.seat, agent, revocable: self.revocable }
    }

    fn most(&self) -> usize {
        self.terms.per_agent.unwrap_or(usize::MAX).clamp(1, self.tasks.len().max(1))
    }
}

fn sum_of(tasks: &[(&Arc<str>, &Wanted)]) -> Amounts {
    tasks.iter().map(|(_, want)| want.request.amounts).fold(Amounts::ZERO, Amounts::plus)
}
