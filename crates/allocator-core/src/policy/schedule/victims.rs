//! Which lent tasks are preempted so that one more task fits.

use super::{
    demand::Demand,
    nodes::{End, Harm, Node, Occupant},
};
use crate::{model::slot::AccountSlot, policy::fair_shares::FairShares};
use headroom_types::{resources::Amounts, time::Time};
use smallvec::SmallVec;
use std::time::Duration;

/// A swap for a task of more CPUs than this loses at most [`MAX_CHEAP_WORK`].
const SMALL_CPUS_MILLI: u64 = 1_000;
/// Only tasks with so little unsaved work are preempted for a request that goes beyond its fair share. It is a little
/// more than the default interval of checkpoints.
const MAX_CHEAP_WORK: Duration = Duration::from_secs(15 * 60);
/// A task with more unsaved work than this is preempted only after a longer wait.
const MAX_LOST_CPU_HOURS: u64 = 500;
/// That wait is this part of the further time that the task would lose.
const WAIT_FOR_EACH_LOST: f64 = 0.05;

/// Why a demand may preempt.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Claim {
    /// Its person has less than others, and would hold this much in the end.
    Fairness { lent: Amounts, held: Amounts, waited: Duration },
    /// It has waited very long, while younger jobs have started after this time.
    Overtaken(Time),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, PartialOrd)]
pub(crate) struct Cost {
    pub(crate) harm: Harm,
    /// Unsaved work, in seconds of all lent resources.
    pub(crate) work: f64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Victims {
    pub(crate) occupants: SmallVec<[Occupant; 2]>,
    pub(crate) cost: Cost,
}

/// The victims with the least unsaved work that make room for one task of a demand. `None`: there are too few.
pub(crate) fn on_node(
    node: &Node,
    demand: &Demand<'_>,
    claim: Claim,
    shares: &FairShares,
) -> Option<Victims> {
    let fits = |freed: Amounts| demand.each.fits_in(node.capacity.minus(node.held.minus(freed)));
    if fits(Amounts::ZERO) {
        return Some(Victims::default());
    }
    let search = Search { demand, claim, shares };
    let mut candidates: SmallVec<[_; 16]> =
        node.occupants.iter().filter(|it| search.may_consider(it)).collect();
    let alone = candidates.iter().filter(|it| fits(it.amounts) && search.may_take_alone(it));
    let alone = alone.map(|it| search.victims(&[it])).min_by(Victims::by_cost);
    if !search.stays_in_share() {
        candidates.retain(|it| it.unsaved <= MAX_CHEAP_WORK);
    }
    // By the work lost for each part of what is missing, as a large victim frees more than is of use.
    let missing = node.held.plus(demand.each).minus(node.capacity);
    candidates.retain(|it| !fits(it.amounts) && !it.amounts.min(missing).is_zero());
    let price = |it: &Occupant| search.work(it) / shares.share(it.amounts.min(missing));
    candidates
        .sort_by(|one, other| one.harm.cmp(&other.harm).then(price(one).total_cmp(&price(other))));
    let mut taken = SmallVec::<[&Occupant; 16]>::new();
    let mut freed = Amounts::ZERO;
    for next in candidates {
        let same = taken.iter().filter(|it| it.account == next.account);
        if !fits(freed)
            && search.may_take(next.account, same.fold(next.in_all, |sum, it| sum.plus(it.in_all)))
        {
            freed = freed.plus(next.amounts);
            taken.push(next);
        }
    }
    if !fits(freed) {
        return alone;
    }
    for at in (0..taken.len()).rev() {
        if fits(freed.minus(taken[at].amounts)) {
            freed = freed.minus(taken.remove(at).amounts);
        }
    }
    alone.into_iter().chain([search.victims(&taken)]).min_by(Victims::by_cost)
}

/// Without a bound, one newcomer could throw away days of a wide job that has no checkpoints.
fn max_unsaved(victim: &Occupant, waited: Duration) -> Duration {
    let at_once_s = MAX_LOST_CPU_HOURS * 3_600 * 1_000 / victim.in_all.cpus_milli().max(1);
    Duration::from_secs(at_once_s).saturating_add(waited.div_f64(WAIT_FOR_EACH_LOST))
}

impl Victims {
    pub(crate) fn by_cost(&self, other: &Self) -> std::cmp::Ordering {
        let rank = |it: &Self| (!it.occupants.is_empty(), it.cost.harm);
        rank(self).cmp(&rank(other)).then(self.cost.work.total_cmp(&other.cost.work))
    }
}

struct Search<'a> {
    demand: &'a Demand<'a>,
    claim: Claim,
    shares: &'a FairShares,
}

impl Search<'_> {
    fn may_consider(&self, it: &Occupant) -> bool {
        let own = self.demand.seat;
        it.task.is_some()
            && it.end != End::Now
            && match self.claim {
                Claim::Fairness { waited, .. } => {
                    it.account != own.account
                        && it.unsaved <= max_unsaved(it, waited)
                        && self.shares.exceeds(it.account, self.shares.of_kind(it.account))
                }
                // A reservation outlasts those with a time limit.
                Claim::Overtaken(since) => {
                    it.started > since
                        && it.framework > own.framework
                        && !matches!(it.end, End::By(_))
                }
            }
    }

    fn stays_in_share(&self) -> bool {
        match self.claim {
            Claim::Fairness { lent, .. } => !self.shares.exceeds(self.demand.seat.account, lent),
            Claim::Overtaken(_) => true,
        }
    }

    /// Whether an account keeps its fair share without these amounts.
    fn may_take(&self, from: AccountSlot, amounts: Amounts) -> bool {
        matches!(self.claim, Claim::Overtaken(_))
            || !self.shares.falls_short(from, self.shares.of_kind(from).minus(amounts))
                && self.stays_ahead(from, amounts)
    }

    /// Whether an account would still have as much as the demand's. If not, it would get the next free capacity back.
    fn stays_ahead(&self, from: AccountSlot, amounts: Amounts) -> bool {
        let Claim::Fairness { lent, held, .. } = self.claim else { return true };
        let own = self.demand.seat.account;
        self.shares.is_no_richer((own, lent), (from, self.shares.of_kind(from).minus(amounts)))
            && self.shares.is_no_richer((own, held), (from, self.shares.held(from).minus(amounts)))
    }

    /// Fair shares are rarely whole numbers of tasks. So one task may replace one that is no larger even if either
    /// account passes its share by that, as long as little work is lost.
    fn may_take_alone(&self, it: &Occupant) -> bool {
        let each = self.demand.each;
        let is_swap = self.demand.tasks == 1
            && it.in_all.cpus_milli() <= each.cpus_milli().max(SMALL_CPUS_MILLI)
            && (each.cpus_milli() <= SMALL_CPUS_MILLI || it.unsaved <= MAX_CHEAP_WORK);
        is_swap && self.stays_ahead(it.account, it.in_all)
            || (self.stays_in_share() || it.unsaved <= MAX_CHEAP_WORK)
                && self.may_take(it.account, it.in_all)
    }

    fn work(&self, it: &Occupant) -> f64 {
        self.shares.share(it.in_all) * it.unsaved.as_secs_f64()
    }

    fn victims(&self, occupants: &[&Occupant]) -> Victims {
        let harm = occupants.iter().map(|it| it.harm).max().unwrap_or_default();
        let cost = Cost { harm, work: occupants.iter().map(|it| self.work(it)).sum() };
        Victims { occupants: occupants.iter().map(|it| **it).collect(), cost }
    }
}
