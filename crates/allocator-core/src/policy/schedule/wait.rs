//! Where and when a demand can start if nothing else takes what becomes free, and whether that is worth a reservation.
//!
//! A reservation keeps capacity idle until its start, apart from backfill. So the longer that is, the longer its request
//! has to wait first. The constants are from `headroom simulate schedule`.

use super::{
    demand::Demand,
    nodes::{End, Node, Occupant},
};
use crate::model::state::State;
use headroom_types::{resources::Amounts, time::Time};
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

/// Which tasks are expected to exit, besides those that reach their time limits.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Guesses {
    /// All without a time limit.
    All,
    /// Those without one that have started since. Older ones may never exit, and then nodes would stay idle for nothing.
    StartedSince(Time),
    /// Time limits are often far too long. So those that have started since run as long again, whatever their limits.
    /// No task is waited for that takes longer.
    Short(Time),
    None,
}

impl Guesses {
    /// `None`: it is not waited for.
    fn exit_of(self, occupant: &Occupant, now: Time) -> Option<End> {
        let guess = now + now.since(occupant.started);
        match (occupant.end, self) {
            (End::Now, _) => Some(End::Now),
            (End::Never, _) | (End::Guessed(_), Self::None) => None,
            (End::By(limit), Self::Short(since)) if limit > now + SOON => {
                (occupant.started >= since).then_some(End::Guessed(guess))
            }
            (End::Guessed(_), Self::StartedSince(since) | Self::Short(since)) => {
                (occupant.started >= since).then_some(occupant.end)
            }
            (End::By(_), _) | (End::Guessed(_), Self::All) => Some(occupant.end),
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
        let capacity = demand.capacity_of(state, node);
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
        let exit = later.find_map(|(index, it)| Some((index, it, guesses.exit_of(it, now)?)));
        let Some((index, next, end)) = exit else { return };
        if tasks == demand.per_agent() {
            return;
        }
        opening.awaited = index + 1;
        opening.time = opening.time.max(end.time());
        opening.is_certain &= !matches!(end, End::Guessed(_));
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
        .filter(|it| it.end.time() > wait.start || Guesses::None.exit_of(it, state.now).is_none());
    let held = staying.fold(demand.each.times(tasks), |sum, it| sum.plus(it.amounts));
    demand.capacity_of(state, node).minus(held)
}
