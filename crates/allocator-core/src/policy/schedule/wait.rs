//! Where and when a demand can start if nothing else takes what becomes free, and whether that is worth a reservation.
//!
//! A reservation keeps capacity idle until its start, apart from backfill. So the longer that is, the longer its request
//! has to wait first. The constants are from `headroom simulate schedule`.

use super::{
    demand::Demand,
    nodes::{End, Node, Occupant},
};
use crate::{
    amounts::{resources::Amounts, time::Time},
    model::state::State,
};
use std::{collections::BTreeMap, time::Duration};

/// A reservation that starts within this time is made as soon as a request has waited at all.
const SOON: Duration = Duration::from_secs(600);
/// One that takes longer is made when its request has waited so many times as long.
const WAIT_FOR_EACH_IDLE: u32 = 20;

/// The tasks of a demand on one node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slot {
    /// An index into the plan's nodes.
    pub(crate) node: usize,
    pub(crate) tasks: usize,
    /// They wait for those of the node's first so many occupants that are expected to exit.
    pub(crate) awaited: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct Wait {
    pub(crate) start: Time,
    /// All the tasks in the way have time limits.
    pub(crate) is_certain: bool,
    pub(crate) slots: Vec<Slot>,
}

/// Which tasks without a time limit are expected to exit.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Guesses {
    All,
    /// Older ones may never exit, and then nodes would stay idle for nothing.
    StartedSince(Time),
    None,
}

impl Guesses {
    fn expects_exit(self, occupant: &Occupant) -> bool {
        match (occupant.end, self) {
            (End::Now | End::By(_), _) | (End::Guessed(_), Self::All) => true,
            (End::Guessed(_), Self::StartedSince(time)) => occupant.started >= time,
            (End::Guessed(_), Self::None) | (End::Never, _) => false,
        }
    }
}

impl Wait {
    pub(crate) fn is_worth_it(&self, now: Time, waited: Duration) -> bool {
        let idle = self.start.since(now);
        idle <= SOON || idle.saturating_mul(WAIT_FOR_EACH_IDLE) <= waited
    }
}

/// One more task of a demand fits on a node.
#[derive(Clone, Copy, Debug)]
struct Opening {
    /// What decides between openings.
    rank: Duration,
    time: Time,
    is_certain: bool,
    node: usize,
    awaited: usize,
}

/// The earliest start on the nodes that `may` be used. `None`: there is none.
pub(crate) fn earliest(
    state: &State,
    nodes: &[Node],
    demand: &Demand<'_>,
    guesses: Guesses,
    may: impl Fn(usize) -> bool,
) -> Option<Wait> {
    let mut groups = BTreeMap::<&str, Vec<Opening>>::new();
    for (at, node) in nodes.iter().enumerate().filter(|(at, _)| may(*at)) {
        let capacity = capacity_for(state, node, demand);
        if demand.each.fits_in(capacity)
            && let Some(group) = demand.group_of(state, node.agent)
        {
            add_openings(
                state.now,
                (at, node),
                capacity,
                (demand, guesses),
                groups.entry(group).or_default(),
            );
        }
    }
    let enough = groups.into_values().filter(|openings| openings.len() >= demand.tasks);
    let earliest = enough.map(|mut openings| {
        openings.select_nth_unstable_by_key(demand.tasks - 1, |it| (it.rank, it.node, it.awaited));
        openings.truncate(demand.tasks);
        openings
    });
    let openings = earliest.min_by_key(|openings| openings[demand.tasks - 1].rank)?;
    let mut slots = BTreeMap::new();
    for Opening { node, awaited, .. } in openings.iter().copied() {
        let slot = slots.entry(node).or_insert(Slot { node, tasks: 0, awaited });
        slot.tasks += 1;
        slot.awaited = slot.awaited.max(awaited);
    }
    Some(Wait {
        start: openings.iter().map(|it| it.time).max()?,
        is_certain: openings.iter().all(|it| it.is_certain),
        slots: slots.into_values().collect(),
    })
}

/// With what is reserved for the demand's role.
fn capacity_for(state: &State, node: &Node, demand: &Demand<'_>) -> Amounts {
    if demand.revocable || !state.agents.keeping().contains(node.agent) {
        return node.capacity;
    }
    let role = &state.roles.get(demand.seat.role).name;
    let reserved = state.agents.at(node.agent).map(|agent| agent.free_reserved(role).sum().amounts);
    node.capacity.plus(reserved.unwrap_or_default())
}

fn add_openings(
    now: Time,
    (at, node): (usize, &Node),
    capacity: Amounts,
    (demand, guesses): (&Demand<'_>, Guesses),
    openings: &mut Vec<Opening>,
) {
    // A reservation that changed its nodes for a small gain would lose what they have saved up.
    let is_own = node.reserved.is_some_and(|it| it.seat == demand.slot);
    let mut opening =
        Opening { rank: Duration::ZERO, time: now, is_certain: true, node: at, awaited: 0 };
    let mut held = node.held;
    let mut tasks = 0;
    loop {
        let fitting = demand.each.times_in(capacity.minus(held)).min(demand.per_agent());
        let idle = opening.time.since(now);
        opening.rank = if is_own { idle / 2 } else { idle.saturating_add(Duration::from_nanos(1)) };
        openings.extend(std::iter::repeat_n(opening, fitting - tasks));
        tasks = fitting;
        let mut later = node.occupants.iter().enumerate().skip(opening.awaited);
        let Some((index, next)) = later.find(|(_, it)| guesses.expects_exit(it)) else { return };
        if tasks == demand.per_agent() {
            return;
        }
        opening.awaited = index + 1;
        opening.time = next.end.time().max(now);
        opening.is_certain &= !matches!(next.end, End::Guessed(_));
        if next.end != End::Now {
            held = held.minus(next.amounts);
        }
    }
}

/// What is certain to be left on a node beside a demand's tasks when they start.
pub(crate) fn spare(
    state: &State,
    node: &Node,
    demand: &Demand<'_>,
    wait: &Wait,
    tasks: usize,
) -> Amounts {
    let staying = node
        .occupants
        .iter()
        .filter(|it| it.end.time() > wait.start || !Guesses::None.expects_exit(it));
    let held = staying.fold(demand.each.times(tasks), |sum, it| sum.plus(it.amounts));
    capacity_for(state, node, demand).minus(held)
}
