//! A plan in the making, for one kind of resource: its nodes and shares change as tasks are preempted on paper.

use super::{
    demand::Demand,
    nodes::{End, Harm, Node, Occupant},
    victims::{self, Claim, Victims},
    wait::{self, Guesses, Wait},
};
use crate::{
    model::{
        backfill::Reservation,
        slot::{AccountSlot, SeatSlot},
        state::State,
    },
    policy::fair_shares::FairShares,
};
use headroom_types::{ids::TaskHandle, resources::Amounts, time::Time};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

#[derive(Clone, Debug)]
pub(crate) struct Planner<'a> {
    pub(crate) state: &'a State,
    pub(crate) nodes: Vec<Node>,
    pub(crate) shares: FairShares,
    /// The tasks to preempt.
    pub(crate) victims: Vec<TaskHandle>,
    /// By the index of their node.
    imminent: BTreeMap<(usize, SeatSlot), Reservation>,
    /// How many tasks each seat has in those, and what they add up to by account.
    pub(crate) planned_tasks: BTreeMap<SeatSlot, usize>,
    planned: BTreeMap<AccountSlot, Amounts>,
    awaited: BTreeMap<usize, Reservation>,
    /// How many occupants the searches have looked at.
    pub(crate) effort: usize,
}

impl<'a> Planner<'a> {
    pub(crate) fn new(
        state: &'a State,
        nodes: Vec<Node>,
        mut shares: FairShares,
        revocable: bool,
    ) -> Self {
        let occupants = nodes.iter().flat_map(|node| &node.occupants);
        for killed in occupants.filter(|it| revocable && it.end == End::Now) {
            shares.remove(killed.account, killed.amounts);
        }
        Self {
            state,
            nodes,
            shares,
            victims: Vec::new(),
            imminent: BTreeMap::new(),
            planned_tasks: BTreeMap::new(),
            planned: BTreeMap::new(),
            awaited: BTreeMap::new(),
            effort: 0,
        }
    }

    /// Whether the seat has this demand once more than is planned, and its limits allow that.
    pub(crate) fn is_open(&self, demand: &Demand<'_>) -> bool {
        let tasks = self.planned_tasks.get(&demand.slot).copied().unwrap_or(0);
        let planned = self.planned.get(&demand.seat.account).copied().unwrap_or_default();
        tasks < demand.repeats * demand.tasks && demand.is_in_limits(self.state, planned)
    }

    /// Keeps the capacity that earlier steps have preempted for a demand, as far as it is still there and needed.
    pub(crate) fn keep(&mut self, demand: &Demand<'_>, before: &[(usize, Reservation)]) {
        let places =
            before.iter().filter(|(_, it)| it.request == demand.each).filter_map(|(agent, it)| {
                let node = self.nodes.binary_search_by_key(agent, |node| node.agent).ok()?;
                Some((node, it.tasks.min(demand.each.times_in(self.nodes[node].free()))))
            });
        let places: Vec<_> = places.collect();
        if places.iter().map(|(_, tasks)| tasks).sum::<usize>() < demand.tasks {
            return;
        }
        for (node, tasks) in places {
            for _ in 0..tasks {
                if demand.gang.is_some() || self.is_open(demand) {
                    self.place(node, demand);
                }
            }
        }
    }

    /// The claim that fairness gives a demand. `None`: it does not wait.
    pub(crate) fn fair_claim(&self, demand: &Demand<'_>) -> Option<Claim> {
        let account = demand.seat.account;
        let lent = self.shares.of_kind(account).plus(demand.total());
        let held = self.shares.held(account).plus(demand.total());
        let waited = self.state.now.since(demand.seat.waiting_since?);
        Some(Claim::Fairness { lent, held, waited })
    }

    /// Makes room for all tasks of a demand, or changes nothing. `most_work` bounds the work that is lost.
    pub(crate) fn preempt(&mut self, demand: &Demand<'_>, claim: Claim, most_work: f64) -> bool {
        if !demand.may_preempt() {
            return false;
        }
        let groups = self.nodes.iter().filter_map(|node| demand.group_of(self.state, node.agent));
        if demand.tasks == 1 {
            return self.preempt_one(demand, claim, None, most_work).is_some();
        }
        for group in groups.collect::<BTreeSet<_>>() {
            let mut trial = self.clone();
            let is_placed = (0..demand.tasks)
                .try_fold(most_work, |left, _| {
                    Some(left - trial.preempt_one(demand, claim, Some(group), left)?)
                })
                .is_some();
            self.effort = trial.effort;
            if is_placed {
                *self = trial;
                return true;
            }
        }
        false
    }

    /// Returns the work that is lost.
    fn preempt_one(
        &mut self,
        demand: &Demand<'_>,
        claim: Claim,
        group: Option<&str>,
        most_work: f64,
    ) -> Option<f64> {
        let mut best: Option<(usize, Victims)> = None;
        for (at, node) in self.nodes.iter().enumerate() {
            self.effort += 1;
            if !self.may_preempt_on(at, demand, claim, group) {
                continue;
            }
            self.effort += node.occupants.len();
            let Some(victims) = victims::on_node(node, demand, claim, &self.shares) else {
                continue;
            };
            if best.as_ref().is_none_or(|(_, best)| victims.by_cost(best).is_lt()) {
                best = Some((at, victims));
            }
        }
        let (node, victims) = best.filter(|(_, victims)| victims.cost.work <= most_work)?;
        victims.occupants.iter().for_each(|victim| self.kill(node, victim));
        self.place(node, demand);
        Some(victims.cost.work)
    }

    fn may_preempt_on(
        &self,
        at: usize,
        demand: &Demand<'_>,
        claim: Claim,
        group: Option<&str>,
    ) -> bool {
        let node = &self.nodes[at];
        let is_reserved = match claim {
            Claim::Fairness { .. } => node
                .reserved
                .is_some_and(|it| it.seat != demand.slot && it.is_delayed_by(demand.end)),
            // Only an older request keeps it from a node, and this plan has served those already.
            Claim::Overtaken(_) => self.awaited.contains_key(&at),
        };
        let ranks = || self.imminent.get(&(at, demand.slot)).map_or(0, |it| it.tasks);
        demand.each.fits_in(node.capacity)
            && !is_reserved
            && (demand.gang.is_none() || ranks() < demand.per_agent())
            && demand
                .group_of(self.state, node.agent)
                .is_some_and(|own| group.is_none_or(|it| it == own))
    }

    fn kill(&mut self, node: usize, victim: &Occupant) {
        self.shares.remove(victim.account, victim.in_all);
        if victim.is_gang {
            let framework = self.state.frameworks.get(&victim.framework);
            self.victims.extend(framework.into_iter().flat_map(|it| it.launches()));
            self.nodes.iter_mut().for_each(|node| node.kill(|it| it.framework == victim.framework));
        } else {
            self.victims.extend(victim.task);
            self.nodes[node].kill(|it| it.task == victim.task);
        }
    }

    /// One more task of a demand starts on a node as soon as the killed ones have exited.
    fn place(&mut self, node: usize, demand: &Demand<'_>) {
        let now = self.state.now;
        let account = demand.seat.account;
        self.nodes[node].add(planned(
            demand,
            1,
            now,
            demand.end.map_or(End::Guessed(now), End::By),
        ));
        self.shares.add(account, demand.each);
        let sum = self.planned.entry(account).or_default();
        *sum = sum.plus(demand.each);
        *self.planned_tasks.entry(demand.slot).or_default() += 1;
        let none = Reservation { is_imminent: true, ..reservation(demand, 0, now) };
        self.imminent.entry((node, demand.slot)).or_insert(none).tasks += 1;
    }

    /// The earliest start of a demand on the nodes that no other one waits for. `stays`: only on those that it has.
    pub(crate) fn earliest(
        &mut self,
        demand: &Demand<'_>,
        guesses: Guesses,
        stays: bool,
    ) -> Option<Wait> {
        self.effort += self.nodes.len() * 4;
        // Where a demand has not started although that holds, it lacks something else, such as a port.
        let is_free = |node: &Node, tasks: usize| {
            let free = self.state.agents.columns(demand.revocable).free(node.agent);
            demand.each.times(tasks).fits_in(free)
                && self.state.backfill.on(node.agent).iter().all(|it| it.seat == demand.slot)
        };
        let is_blocked = |node: &Node| demand.gang.is_none() && is_free(node, 1);
        let may_use =
            |node: &Node| !stays || node.reserved.is_some_and(|it| it.seat == demand.slot);
        let may = |at: usize| {
            may_use(&self.nodes[at])
                && !self.awaited.contains_key(&at)
                && !is_blocked(&self.nodes[at])
        };
        let wait = wait::earliest(self.state, &self.nodes, demand, guesses, may)?;
        let is_gang_blocked = wait.slots.iter().all(|it| is_free(&self.nodes[it.node], it.tasks));
        (!is_gang_blocked).then_some(wait)
    }

    pub(crate) fn reserve(&mut self, demand: &Demand<'_>, wait: &Wait) {
        for slot in &wait.slots {
            let spare = wait::spare(self.state, &self.nodes[slot.node], demand, wait, slot.tasks);
            self.awaited.insert(
                slot.node,
                Reservation { spare, ..reservation(demand, slot.tasks, wait.start) },
            );
        }
    }

    /// Each with the slot of its agent.
    pub(crate) fn reservations(&self) -> impl Iterator<Item = (usize, Reservation)> {
        let imminent = self.imminent.iter().map(|((node, _), it)| {
            (self.nodes[*node].agent, Reservation { spare: self.nodes[*node].free(), ..*it })
        });
        imminent.chain(self.awaited.iter().map(|(node, it)| (self.nodes[*node].agent, *it)))
    }
}

fn reservation(demand: &Demand<'_>, tasks: usize, start: Time) -> Reservation {
    Reservation {
        seat: demand.slot,
        revocable: demand.revocable,
        request: demand.each,
        tasks,
        start,
        spare: Amounts::ZERO,
        is_imminent: false,
    }
}

/// Tasks of a demand that have not started yet.
pub(crate) fn planned(demand: &Demand<'_>, tasks: usize, started: Time, end: End) -> Occupant {
    let amounts = demand.each.times(tasks);
    Occupant {
        task: None,
        tasks,
        framework: demand.seat.framework,
        account: demand.seat.account,
        amounts,
        in_all: amounts,
        is_gang: false,
        started,
        unsaved: Duration::ZERO,
        stop_time: Duration::ZERO,
        end,
        harm: Harm::default(),
    }
}
