//! The queue as people see it: what each user holds, the order of what waits, and when that is likely to start.

use crate::{
    model::{frameworks::Framework, scale::Scale, seat::SeatSlot, slot::AccountSlot, state::State},
    policy::{
        fair_shares::FairShares,
        schedule::{
            self, MIN_WAIT,
            demand::Demand,
            nodes::{End, Node, Occupant},
            planner::{Planner, planned},
            wait::{self, Guesses, Wait},
        },
    },
};
use headroom_types::{ids::FrameworkId, resources::Amounts, time::Time};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// Only so many of the first waiting frameworks get an estimate.
const MAX_ESTIMATED: usize = 200;
/// An estimate looks at no fewer agents than this, and at the others only if they have reservations.
const ESTIMATED_AGENTS: usize = 256;

/// One user in one role that has a share.
#[derive(Clone, Debug, PartialEq)]
pub struct UserShare {
    pub user: Arc<str>,
    pub role: Arc<str>,
    /// In tasks and offers.
    pub held: Amounts,
    /// The lent part of that.
    pub lent: Amounts,
    /// The largest part of any resource that the user holds, from 0 to 1. It is of all that can be lent if the user holds or
    /// waits for lent resources, and otherwise of all guaranteed ones.
    pub share: f64,
    /// The part of the same whole that is the user's when all want more.
    pub fair_share: f64,
    /// Live jobs and frameworks.
    pub frameworks: usize,
}

/// What is being done for a framework that waits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Plan {
    #[default]
    Waits,
    /// What becomes free on some nodes is kept for it.
    Reserved,
    /// Tasks are being stopped for it.
    Preempts,
}

/// The tasks of one user that have to exit first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocker {
    pub user: Arc<str>,
    pub tasks: usize,
    pub held: Amounts,
}

/// When and where the next task of a framework is likely to start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outlook {
    /// If running tasks use their whole time limits, and no other job arrives. `None`: some have no limit.
    pub start_in: Option<Duration>,
    pub plan: Plan,
    pub nodes: Vec<String>,
    /// The user who holds most comes first.
    pub in_the_way: Vec<Blocker>,
    /// It has less than its fair share and one of them has more, but the rules allow no preemption.
    pub is_preemption_refused: bool,
}

/// One kind of resource.
#[derive(Clone, Debug)]
struct Pool {
    nodes: Vec<Node>,
    shares: FairShares,
}

/// What the order needs of a seat. With thousands of jobs, each further pass over the seats takes milliseconds.
#[derive(Clone, Copy, Debug)]
struct Waiting {
    slot: SeatSlot,
    framework: FrameworkId,
    account: AccountSlot,
    priority: Option<i32>,
    /// Of all its waiting tasks.
    wanted: Amounts,
    /// For each pool: whether it waits for nothing but capacity there.
    could_start: [bool; 2],
    has_reservation: bool,
}

/// The queue at one moment.
#[derive(Debug)]
pub struct Queue<'a> {
    state: &'a State,
    /// Of guaranteed resources, and of lent ones.
    pools: [Pool; 2],
    order: Vec<Waiting>,
}

impl State {
    /// It takes time in proportion to the number of frameworks.
    #[must_use]
    pub fn queue(&self) -> Queue<'_> {
        let nodes = [false, true]
            .map(|lent| (lent, schedule::nodes_from(self, lent, &mut 0, ESTIMATED_AGENTS)));
        let waiting = self.seats.slots().filter_map(|slot| {
            let seat = self.seats.at(slot).filter(|seat| {
                seat.has_demand() && (self.takes(seat, false) || self.takes(seat, true))
            })?;
            let wants = seat.wanted.as_ref()?;
            Some(Waiting {
                slot,
                framework: seat.framework,
                account: seat.account,
                priority: seat.queue_priority,
                wanted: wants.least().times(wants.waiting().len()),
                could_start: nodes
                    .each_ref()
                    .map(|(lent, nodes)| schedule::could_start(self, slot, *lent, nodes)),
                has_reservation: self.backfill.of_seat(slot).next().is_some(),
            })
        });
        let waiting: Vec<_> = waiting.collect();
        let pools = nodes.map(|(lent, nodes)| {
            let possible = waiting.iter().filter(|it| it.could_start[usize::from(lent)]);
            let accounts: BTreeSet<_> = possible.map(|it| it.account).collect();
            Pool {
                nodes,
                shares: FairShares::of(self, lent, |account| accounts.contains(&account)),
            }
        });
        Queue { state: self, order: self.in_order(waiting, &pools), pools }
    }

    fn in_order(&self, mut seats: Vec<Waiting>, pools: &[Pool; 2]) -> Vec<Waiting> {
        seats.sort_by_key(|seat| (seat.priority.map(Reverse), seat.framework));
        let scale = Scale::of(self.agents.total());
        let mut held = BTreeMap::<AccountSlot, Amounts>::new();
        let places = seats.iter().enumerate().map(|(in_account, seat)| {
            let account = self.accounts.get(seat.account);
            let held = held.entry(seat.account).or_insert(account.held);
            let pool = seat.could_start.iter().rposition(|could| *could).map(|at| &pools[at]);
            let part = pool
                .map_or(f64::INFINITY, |pool| scale.part(*held) / pool.shares.fair(seat.account));
            if pool.is_some() {
                *held = held.plus(seat.wanted);
            }
            // The bits of numbers that are not negative are in their order.
            (!seat.has_reservation, part.to_bits(), account.past_use.to_bits(), in_account)
        });
        let mut places: Vec<_> = places.collect();
        places.sort_unstable();
        places.into_iter().map(|(.., at)| seats[at]).collect()
    }

    /// Whether an operator's limit keeps a framework's next task from starting.
    #[must_use]
    pub fn is_at_limit(&self, framework: &Framework) -> bool {
        self.seats.of(framework).any(|seat| {
            let Some(wants) = &seat.wanted else {
                return false;
            };
            let tasks = wants.gang.as_ref().map_or(1, |gang| gang.at_least);
            self.within_limits(self.accounts.get(seat.account), wants.least().times(tasks))
                .1
                .is_some()
        })
    }
}

impl Queue<'_> {
    /// All who hold something or have a live job, by role and name.
    #[must_use]
    pub fn user_shares(&self) -> Vec<UserShare> {
        let state = self.state;
        let [guaranteed, lent] = self.pools.each_ref().map(|pool| &pool.shares);
        let lends = state.agents.iter().any(|agent| !agent.lendable.is_zero());
        let users = state.accounts.active().map(|(slot, account)| {
            let borrows = !account.lent.is_zero() || lends && lent.fair(slot) > 0.0;
            let shares = if borrows { lent } else { guaranteed };
            UserShare {
                user: Arc::clone(&account.person),
                role: state.roles.name_of_share(account.role),
                held: account.held,
                lent: account.lent,
                share: shares.share(shares.of_kind(slot)),
                fair_share: shares.fair(slot),
                frameworks: account.seats,
            }
        });
        let mut users: Vec<_> = users.collect();
        users.sort_by(|one, other| (&one.role, &one.user).cmp(&(&other.role, &other.user)));
        users
    }

    /// The frameworks that wait for tasks which they have named, in the order in which they are served if no task exits.
    /// A job that does not fit may be passed by later ones. Those that capacity would not help come last.
    #[must_use]
    pub fn frameworks(&self) -> Vec<FrameworkId> {
        let mut listed = BTreeSet::new();
        self.order.iter().map(|seat| seat.framework).filter(|id| listed.insert(*id)).collect()
    }

    /// One for each framework. `None`: it does not wait, a limit holds it back, or no node could run it now.
    #[must_use]
    pub fn outlooks(&self, now: Time, frameworks: &[FrameworkId]) -> Vec<Option<Outlook>> {
        let [guaranteed, lent] = self.pools.clone();
        let mut forecasts = [(guaranteed, false), (lent, true)].map(|(pool, revocable)| {
            let mut planner = Planner::new(self.state, pool.nodes, pool.shares, revocable);
            if revocable {
                schedule::keep_preempted(&mut planner);
            }
            let nodes = planner.nodes.clone();
            Forecast { planner, not_before: vec![Some(Time::ZERO); nodes.len()], nodes }
        });
        let mut found: BTreeMap<_, _> = frameworks.iter().map(|id| (*id, None)).collect();
        let mut left = found.len();
        let mut has_array = BTreeSet::new();
        for (position, seat) in self.order.iter().enumerate() {
            if left == 0 {
                break;
            }
            let asked = found.get_mut(&seat.framework).filter(|it| it.is_none());
            if asked.is_none() && position >= MAX_ESTIMATED {
                continue;
            }
            // Nobody here knows how many more tasks an array has.
            let is_known = position < MAX_ESTIMATED && !has_array.contains(&seat.account);
            let outlooks = [false, true].into_iter().zip(&mut forecasts).filter_map(
                |(revocable, forecast)| {
                    let demand = Demand::of(self.state, seat.slot, revocable)?;
                    if demand.repeats > 1 {
                        has_array.insert(seat.account);
                    }
                    forecast.next(now, &demand, is_known, asked.is_some())
                },
            );
            let best = outlooks
                .min_by_key(|it| (it.plan == Plan::Waits, it.start_in.unwrap_or(Duration::MAX)));
            if let Some(asked) = asked {
                *asked = best;
                left -= 1;
            }
        }
        frameworks.iter().map(|id| found.get(id).cloned().flatten()).collect()
    }
}

/// The nodes of one kind of resource, as the queue fills them one job after the other.
struct Forecast<'a> {
    planner: Planner<'a>,
    nodes: Vec<Node>,
    /// By node: when the last of those jobs starts there. `None`: that is not known.
    not_before: Vec<Option<Time>>,
}

impl Forecast<'_> {
    fn next(
        &mut self,
        now: Time,
        demand: &Demand<'_>,
        is_known: bool,
        is_asked: bool,
    ) -> Option<Outlook> {
        let state = self.planner.state;
        let reserved: BTreeMap<_, _> = state
            .backfill
            .of_seat(demand.slot)
            .filter(|it| it.1.revocable == demand.revocable)
            .collect();
        if reserved.values().any(|it| it.is_imminent) {
            let nodes = self.nodes.iter().filter(|node| reserved.contains_key(&node.agent));
            let killed = nodes.flat_map(|node| &node.occupants).filter(|it| it.end == End::Now);
            return Some(Outlook {
                start_in: Some(stop_time(killed.clone())),
                plan: Plan::Preempts,
                nodes: hostnames(state, reserved.keys().copied()),
                in_the_way: blockers(state, killed),
                is_preemption_refused: false,
            });
        }
        let may = |at: usize| reserved.is_empty() || reserved.contains_key(&self.nodes[at].agent);
        let wait = wait::earliest(state, &self.nodes, demand, Guesses::All, may)?;
        let awaited = wait.slots.iter().flat_map(|it| &self.nodes[it.node].occupants[..it.awaited]);
        let stopping = stop_time(awaited.clone().filter(|it| it.end == End::Now));
        let mut outlook = Outlook {
            start_in: None,
            plan: if reserved.is_empty() { Plan::Waits } else { Plan::Reserved },
            nodes: hostnames(state, wait.slots.iter().map(|it| self.nodes[it.node].agent)),
            in_the_way: blockers(state, awaited.clone()),
            is_preemption_refused: false,
        };
        if !is_known {
            return Some(outlook);
        }
        let since = demand.seat.waiting_since;
        let left = since.map_or(Duration::ZERO, |since| (since + MIN_WAIT).since(now));
        let is_unfair = is_asked && self.is_unfair(demand, awaited);
        let earlier_victims = self.planner.victims.len();
        let preempts = (is_unfair || !left.is_zero()).then(|| self.try_preempt(demand)).flatten();
        outlook.is_preemption_refused = is_unfair && preempts == Some(false);
        if preempts == Some(true) && !left.is_zero() {
            let victims = &self.planner.victims[earlier_victims..];
            let is_victim = |it: &&Occupant| it.task.is_some_and(|task| victims.contains(&task));
            let nodes =
                self.nodes.iter().filter(|node| node.occupants.iter().any(|it| is_victim(&it)));
            outlook.nodes = hostnames(state, nodes.clone().map(|node| node.agent));
            let preempted = nodes.flat_map(|node| &node.occupants).filter(is_victim);
            outlook.start_in = Some(left + stop_time(preempted.clone()));
            outlook.in_the_way = blockers(state, preempted);
        } else {
            outlook.start_in =
                self.start(demand, &wait).map(|start| start.since(now).max(stopping));
        }
        Some(outlook)
    }

    /// Whether a demand's user is below their fair share, and waits for somebody above theirs.
    fn is_unfair<'o>(
        &self,
        demand: &Demand<'_>,
        mut awaited: impl Iterator<Item = &'o Occupant>,
    ) -> bool {
        let shares = &self.planner.shares;
        let own = demand.seat.account;
        shares.falls_short(own, shares.of_kind(own))
            && awaited.any(|it| shares.exceeds(it.account, shares.of_kind(it.account)))
    }

    /// Preempts tasks for a demand on paper, and returns whether the rules allow that. `None`: no search was made.
    fn try_preempt(&mut self, demand: &Demand<'_>) -> Option<bool> {
        let may = demand.revocable && schedule::may_preempt(self.planner.state);
        if !may || self.planner.effort >= schedule::MAX_EFFORT {
            return None;
        }
        let claim = self.planner.fair_claim(demand)?;
        Some(self.planner.preempt(demand, claim, f64::INFINITY))
    }

    /// Puts a demand in the place of the tasks that it waits for. Returns its start, if that is known.
    fn start(&mut self, demand: &Demand<'_>, wait: &Wait) -> Option<Time> {
        let earlier = wait
            .slots
            .iter()
            .try_fold(wait.start, |most, it| Some(most.max(self.not_before[it.node]?)));
        let start = if wait.is_certain { earlier } else { None };
        let limit = demand.end.map(|end| end.since(self.planner.state.now));
        let end = match (start, limit) {
            (Some(start), Some(limit)) => End::By(start + limit),
            _ => End::Guessed(wait.start + limit.unwrap_or(schedule::OVERDUE)),
        };
        for slot in &wait.slots {
            let node = &mut self.nodes[slot.node];
            let gone = node.occupants.drain(..slot.awaited).filter(|it| it.end != End::Now);
            node.held = gone.fold(node.held, |held, it| held.minus(it.amounts));
            node.add(planned(demand, slot.tasks, wait.start, end));
            self.not_before[slot.node] = start;
        }
        start
    }
}

fn stop_time<'a>(occupants: impl Iterator<Item = &'a Occupant>) -> Duration {
    occupants.map(|it| it.stop_time).max().unwrap_or_default()
}

fn hostnames(state: &State, agents: impl Iterator<Item = usize>) -> Vec<String> {
    agents.filter_map(|slot| Some(state.agents.at(slot)?.node.hostname.clone())).collect()
}

fn blockers<'a>(state: &State, occupants: impl Iterator<Item = &'a Occupant>) -> Vec<Blocker> {
    let mut by_user = BTreeMap::new();
    for occupant in occupants {
        let user = &state.accounts.get(occupant.account).person;
        let none = || Blocker { user: Arc::clone(user), tasks: 0, held: Amounts::ZERO };
        let blocker = by_user.entry(user).or_insert_with(none);
        blocker.tasks += occupant.tasks;
        blocker.held = blocker.held.plus(occupant.amounts);
    }
    let mut all: Vec<_> = by_user.into_values().collect();
    all.sort_by_key(|it| Reverse(it.held));
    all
}
