//! Decides once a step what becomes of requests that do not fit: for which lent tasks are preempted, and for which
//! capacity is reserved. docs/concepts/scheduling.md has the rules; the constants are from `headroom simulate schedule`.
//!
//! A plan follows from the state and the last plan, so nothing of it is stored:
//!
//! | what happens after a preemption | what the next plan does |
//! |---|---|
//! | the victim ignores its signal | waits for its kill; after some minutes, it looks for another one |
//! | the leader dies | waits for the agents, and counts the tasks that are being killed as free capacity |
//! | the waiting job is cancelled | reserves nothing, so the victim may start again |
//! | the owner takes the node back | looks for capacity elsewhere |

pub(crate) mod demand;
pub(crate) mod nodes;
pub(crate) mod planner;
mod victims;
pub(crate) mod wait;

use crate::{
    collections::slots::SlotSet,
    model::{
        backfill::Reservation,
        slot::{AccountSlot, SeatSlot},
        state::State,
    },
    policy::{fair_shares::FairShares, fairness::Order},
};
use demand::Demand;
use headroom_types::{ids::TaskHandle, resources::Amounts};
use nodes::Node;
use planner::Planner;
use std::{
    collections::{BTreeMap, VecDeque},
    iter::Peekable,
    time::Duration,
};
use victims::Claim;
use wait::{Guesses, Wait};

/// Nothing is preempted or reserved for a request before it has waited so long: short tasks make room by themselves.
pub const MIN_WAIT: Duration = Duration::from_secs(20);
/// After this time, the oldest request gets a reservation however far away its start is, if that is known.
pub(crate) const OVERDUE: Duration = Duration::from_secs(12 * 3_600);
/// After this time, a request may preempt the lent tasks without time limits that have overtaken it.
const STARVED: Duration = Duration::from_secs(42 * 3_600);
/// They may then lose this part of the work that it could have done since.
const LOSS_FOR_STARVED: f64 = 0.02;

/// A task without a time limit that is older than a request is waited for only while it is as young as this.
const YOUNG: Duration = Duration::from_secs(120);
/// A task is expected to exit long before its time limit only while it is as young as this.
const SHORT: Duration = Duration::from_secs(600);

/// A plan looks at so many agents or tasks, and the next one at those after them.
const MAX_AGENTS: usize = 128;
const MAX_TASKS: usize = 1_500;
/// A plan stops searching after so many looks at tasks. The next one begins with other users.
pub(crate) const MAX_EFFORT: usize = 15_000;
/// A plan looks at so many of each person's first jobs and frameworks.
const MAX_SEATS_EXAMINED: usize = 16;
/// So many requests of each kind have capacity reserved while they wait for tasks to exit.
const MAX_RESERVED: usize = 16;

/// Where the next plan goes on, in a cluster that is too large for one.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cursor {
    agent: usize,
    account: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// Each with the slot of its agent.
    pub(crate) reservations: Vec<(usize, Reservation)>,
    pub(crate) victims: Vec<TaskHandle>,
}

/// The plan for one kind of resource. The `order` must be up to date, and all possible offers made.
pub(crate) fn plan(state: &State, order: &Order, revocable: bool, cursor: &mut Cursor) -> Plan {
    if order.wanting().is_empty() {
        return Plan::default();
    }
    let accounts = order.accounts();
    let first_seats = |account: &AccountSlot| {
        order.seats_of(*account).take(MAX_SEATS_EXAMINED).find(|slot| has_waited(state, *slot))
    };
    let waiting: Vec<_> = accounts.iter().filter_map(|it| Some((*it, first_seats(it)?))).collect();
    if waiting.is_empty() {
        return Plan::default();
    }
    let gangs = waiting.iter().filter_map(|(_, slot)| state.gang_of(*slot));
    let most_ranks = gangs.map(|gang| gang.at_least).max().unwrap_or(0);
    let nodes = nodes_from(state, revocable, &mut cursor.agent, 2 * most_ranks);
    let waits = |account| {
        let mut seats = order.seats_of(account).take(MAX_SEATS_EXAMINED);
        seats.any(|slot| could_start(state, slot, revocable, &nodes))
    };
    let shares = FairShares::of(state, revocable, waits);
    let mut planner = Planner::new(state, nodes, shares, revocable);
    let waiting: Vec<_> = waiting.into_iter().map(|(account, _)| account).collect();
    if revocable && may_preempt(state) {
        keep_preempted(&mut planner);
        preempt_for_fairness(&mut planner, order, &waiting, &mut cursor.account);
    }
    reserve(&mut planner, order, &waiting, revocable);
    Plan { reservations: planner.reservations().collect(), victims: planner.victims }
}

/// Whether a seat waits for nothing but capacity on these nodes. Otherwise it must not reduce the others' fair shares.
pub(crate) fn could_start(state: &State, slot: SeatSlot, revocable: bool, nodes: &[Node]) -> bool {
    Demand::next_of(state, slot, revocable).is_some_and(|it| it.is_possible(state, nodes))
}

/// Until all agents are back after a restart, a user may seem to be above their share who is not.
pub(crate) const fn may_preempt(state: &State) -> bool {
    state.settings.fair_preemption && !state.roles.await_tasks
}

/// The agents with reservations, and further ones from the slot `next` on, which is moved past them.
pub(crate) fn nodes_from(
    state: &State,
    revocable: bool,
    next: &mut usize,
    least: usize,
) -> Vec<Node> {
    let mut slots: SlotSet = state.backfill.agents().clone();
    let mut tasks = 0;
    for (count, (slot, agent)) in state.agents.round(*next).enumerate() {
        if count >= least && (count >= MAX_AGENTS || tasks >= MAX_TASKS) {
            *next = slot;
            break;
        }
        slots.insert(slot);
        tasks += agent.tasks.len();
    }
    slots.iter().filter_map(|slot| Node::of(state, slot, revocable)).collect()
}

pub(crate) fn keep_preempted(planner: &mut Planner<'_>) {
    let state = planner.state;
    let mut by_seat = BTreeMap::<SeatSlot, Vec<_>>::new();
    for (agent, reservation) in state.backfill.iter().filter(|(_, it)| it.is_imminent) {
        by_seat.entry(reservation.seat).or_default().push((agent, *reservation));
    }
    for (seat, before) in by_seat {
        if let Some(demand) = claimant(state, seat) {
            planner.keep(&demand, &before);
        }
    }
}

fn has_waited(state: &State, slot: SeatSlot) -> bool {
    let since = state.seats.at(slot).and_then(|seat| seat.waiting_since);
    since.is_some_and(|since| state.now.since(since) >= MIN_WAIT)
}

/// The demand of a seat that has waited, and takes what it is offered.
fn claimant(state: &State, slot: SeatSlot) -> Option<Demand<'_>> {
    if !has_waited(state, slot) || state.seats.at(slot)?.answers.ignored > 0 {
        return None;
    }
    Demand::of(state, slot, true)
}

/// Gives those below their fair share one task after the other, in turns. Then the others follow, the poorest first:
/// in turns, a victim's own job would get a part of what is freed.
fn preempt_for_fairness(
    planner: &mut Planner<'_>,
    order: &Order,
    accounts: &[AccountSlot],
    next: &mut usize,
) {
    let state = planner.state;
    let mut holders = planner.nodes.iter().flat_map(|node| &node.occupants).map(|it| it.account);
    if !holders.any(|it| planner.shares.exceeds(it, state.accounts.get(it).lent)) {
        return;
    }
    let (before, after) = accounts.split_at(*next % accounts.len());
    let with_seats = |account: &AccountSlot| {
        (*account, order.seats_of(*account).take(MAX_SEATS_EXAMINED).peekable())
    };
    let mut turns: VecDeque<_> = after.iter().chain(before).map(with_seats).collect();
    let mut others = BTreeMap::new();
    let mut served = 0;
    while let Some((account, mut seats)) = turns.pop_front() {
        if planner.effort >= MAX_EFFORT {
            *next += served;
            return;
        }
        served += 1;
        if !planner.shares.falls_short(account, planner.shares.of_kind(account)) {
            others.insert((planner.shares.rank(account), account), seats);
        } else if preempt_for_next(planner, &mut seats) {
            turns.push_back((account, seats));
        }
    }
    *next = 0;
    while planner.effort < MAX_EFFORT
        && let Some(((_, account), mut seats)) = others.pop_first()
    {
        if preempt_for_next(planner, &mut seats) {
            others.insert((planner.shares.rank(account), account), seats);
        }
    }
}

/// Makes room for one more request of the first of these seats for which that is possible.
fn preempt_for_next(
    planner: &mut Planner<'_>,
    seats: &mut Peekable<impl Iterator<Item = SeatSlot>>,
) -> bool {
    while let Some(slot) = seats.peek() {
        // A seat with filters has declined capacity that may be free by now.
        if let Some(demand) = claimant(planner.state, *slot)
            && demand.seat.filters == 0
            && planner.is_open(&demand)
            && let Some(claim) = planner.fair_claim(&demand)
            && planner.preempt(&demand, claim, f64::INFINITY)
        {
            return true;
        }
        seats.next();
    }
    false
}

/// A person's first request that has no capacity coming.
struct Candidate<'a> {
    demand: Demand<'a>,
    waited: Duration,
}

/// Reserves capacity for each person's next job and longest-waiting framework, as far as that is worth its cost.
fn reserve(planner: &mut Planner<'_>, order: &Order, accounts: &[AccountSlot], revocable: bool) {
    let state = planner.state;
    let largest = planner.nodes.iter().fold(Amounts::ZERO, |most, node| most.max(node.capacity));
    // Cheaper than `Demand::is_possible`, which would look at each node for each user.
    let possible = |slot: SeatSlot| {
        let demand = Demand::of(state, slot, revocable)?;
        let may_fit = demand.each.fits_in(largest) || !state.agents.keeping().is_empty();
        (may_fit && demand.total().fits_in(state.agents.total())).then_some(demand)
    };
    let mut candidates = Vec::new();
    for account in accounts {
        let others = order.unqueued_of(*account).take(MAX_SEATS_EXAMINED).filter_map(possible);
        candidates
            .extend(others.filter_map(|it| candidate(planner, it)).max_by_key(|it| it.waited));
        let next_job = order.queue_of(*account).take(MAX_SEATS_EXAMINED).find_map(possible);
        candidates.extend(next_job.and_then(|it| candidate(planner, it)));
    }
    // The others stay in the order of their shares.
    candidates.sort_by_key(|it| {
        (it.waited < OVERDUE, (it.waited >= OVERDUE).then_some(it.demand.seat.framework))
    });
    let effort_limit = planner.effort + MAX_EFFORT;
    let mut reserved = 0;
    let mut has_overdue = false;
    for Candidate { demand, waited } in candidates {
        let had_one = state.backfill.of_seat(demand.slot).next().is_some();
        if !had_one && (reserved >= MAX_RESERVED || planner.effort >= effort_limit) {
            continue;
        }
        let may_evict = revocable && may_preempt(state);
        if may_evict && waited >= STARVED && evict(planner, &demand, waited - STARVED) {
            continue;
        }
        let certain = planner.earliest(&demand, Guesses::None, false);
        let is_overdue = certain.is_some() && waited >= OVERDUE && !has_overdue;
        has_overdue |= is_overdue;
        let certain = certain.filter(|it| is_overdue || it.is_worth_it(state.now, waited));
        let guessed = guessed_start(planner, &demand, waited, had_one);
        if let Some(wait) = certain.into_iter().chain(guessed).min_by_key(|it| it.start) {
            planner.reserve(&demand, &wait);
            reserved += 1;
        }
    }
}

/// A start that counts on tasks to exit without or before a time limit, if a reservation for it is worth its cost.
fn guessed_start(
    planner: &mut Planner<'_>,
    demand: &Demand<'_>,
    waited: Duration,
    had_one: bool,
) -> Option<Wait> {
    let now = planner.state.now;
    let since = demand.seat.waiting_since?.min(now.earlier_by(YOUNG));
    let all_guesses =
        [Guesses::StartedSince(since), Guesses::Short(since.max(now.earlier_by(SHORT)))];
    let mut on = |stays| {
        all_guesses.into_iter().find_map(|guesses| {
            planner.earliest(demand, guesses, stays).filter(|it| it.is_worth_it(now, waited))
        })
    };
    // The tasks that have just started elsewhere always seem to be the next to exit.
    had_one.then(|| on(true)).flatten().or_else(|| on(false))
}

/// Preempts what has overtaken a starved demand, if that loses little enough.
fn evict(planner: &mut Planner<'_>, demand: &Demand<'_>, starved_for: Duration) -> bool {
    if demand.seat.filters > 0 {
        return false;
    }
    let Some(since) = demand.seat.waiting_since else {
        return false;
    };
    let missed = planner.shares.share(demand.total()) * starved_for.as_secs_f64();
    planner.preempt(demand, Claim::Overtaken(since), LOSS_FOR_STARVED * missed)
}

fn candidate<'a>(planner: &Planner<'_>, demand: Demand<'a>) -> Option<Candidate<'a>> {
    let state = planner.state;
    let slot = demand.seat.account;
    let account = state.accounts.get(slot);
    let exceeds = |amounts| planner.shares.exceeds(slot, amounts);
    let is_above_share = exceeds(planner.shares.of_kind(slot));
    // A seat that gets offers only waits for its turn.
    let mut since = demand.seat.waiting_since?.max(demand.seat.offered_at);
    // Otherwise a person's backlog would be served first for ever. A request above the share has no other way to start.
    if is_above_share && !exceeds(demand.total()) {
        since = since.max(account.reserved_at);
    }
    let waited = state.now.since(since);
    let is_due = waited >= if is_above_share { OVERDUE } else { MIN_WAIT };
    let is_unplanned = !planner.planned_tasks.contains_key(&demand.slot);
    (is_due && is_unplanned && demand.seat.answers.ignored == 0)
        .then_some(Candidate { demand, waited })
}
