//! The state machine of a gang: it collects offers for all ranks, starts them, and starts again after a failure.

use std::time::{Duration, Instant};

use headroom_client::layout::{self, Layout};
use headroom_proto::v1::{Offer, Resources, Wanted};

use crate::attempt::Attempt;

/// A gang that may be smaller starts when no further offer has come for this long. The allocator
/// sends all its offers at once.
const OFFERS_COMPLETE: Duration = Duration::from_millis(300);

#[derive(Clone, Debug)]
pub struct GangSpec {
    pub name: String,
    pub size: usize,
    /// The fewest ranks that it starts with.
    pub min_size: usize,
    /// Of each rank.
    pub resources: Resources,
    pub ports: u32,
    pub max_restarts: u32,
    /// Bounds the starts, also those that came too late for their offers.
    pub max_placements: u32,
}

#[derive(Debug)]
enum Phase<F> {
    Placing { offers: Vec<Offer>, start_at: Option<Instant> },
    Running(Attempt<F>),
}

/// `F` describes the failure of a rank.
#[derive(Debug)]
pub struct Gang<F> {
    spec: GangSpec,
    phase: Phase<F>,
    placements: u32,
    restarts: u32,
}

/// What to do about new offers.
#[derive(Debug, PartialEq, Eq)]
pub enum Collected {
    /// For further offers, or for [`Gang::start_at`].
    Wait,
    Start,
    /// These offers, by id.
    Decline(Vec<String>),
}

/// Where the ranks start.
#[derive(Debug)]
pub struct Placement {
    pub offers: Vec<Offer>,
    pub layout: Layout,
    /// By rank.
    pub task_ids: Vec<String>,
}

/// What follows when no task is left.
#[derive(Debug, PartialEq, Eq)]
pub enum Next<F> {
    Succeeded,
    /// With the rank that failed first.
    Failed(usize, F),
    /// Nothing has run: request resources again.
    PlaceAgain,
    /// With the number of this restart.
    Restart(u32),
}

impl<F: Clone> Gang<F> {
    #[must_use]
    pub const fn new(spec: GangSpec) -> Self {
        let phase = Phase::Placing { offers: Vec::new(), start_at: None };
        Self { spec, phase, placements: 0, restarts: 0 }
    }

    /// Forgets all offers, and returns what to request in one decision.
    pub fn request(&mut self) -> Vec<Wanted> {
        self.phase = Phase::Placing { offers: Vec::new(), start_at: None };
        let resources = || Some(self.spec.resources.clone());
        let wanted = |name| Wanted { name, resources: resources(), ..Wanted::default() };
        self.task_ids().map(wanted).collect()
    }

    /// By rank. A task of a later start has another id, so that it has other logs.
    fn task_ids(&self) -> impl Iterator<Item = String> {
        (0..self.spec.size).map(|rank| match self.placements {
            0 => format!("{}-{rank}", self.spec.name),
            start => format!("{}-{rank}.{start}", self.spec.name),
        })
    }

    pub fn collect(&mut self, new: Vec<Offer>, now: Instant) -> Collected {
        let Phase::Placing { offers, start_at } = &mut self.phase else {
            return Collected::Decline(new.into_iter().map(|offer| offer.offer_id).collect());
        };
        offers.extend(new);
        let slots = |offer| layout::places(offer, &self.spec.resources, self.spec.ports);
        let slots: usize = offers.iter().map(slots).sum();
        if slots >= self.spec.size {
            return Collected::Start;
        }
        *start_at = (slots >= self.spec.min_size).then(|| now + OFFERS_COMPLETE);
        Collected::Wait
    }

    /// When to start with fewer ranks, unless more offers come.
    pub const fn start_at(&self) -> Option<Instant> {
        match self.phase {
            Phase::Placing { start_at, .. } => start_at,
            Phase::Running(_) => None,
        }
    }

    /// If the gang held that offer, returns its other offers: decline them, and request again.
    pub fn rescinded(&self, offer_id: &str) -> Option<Vec<String>> {
        let Phase::Placing { offers, .. } = &self.phase else { return None };
        let ids = offers.iter().map(|offer| offer.offer_id.clone());
        let others: Vec<_> = ids.filter(|id| id != offer_id).collect();
        (others.len() < offers.len()).then_some(others)
    }

    /// Begins an attempt on the collected offers. `None`: one runs already.
    pub fn start(&mut self) -> Option<Placement> {
        let Phase::Placing { offers, .. } = &mut self.phase else { return None };
        let (offers, spec) = (std::mem::take(offers), &self.spec);
        let layout = Layout::of(&spec.name, &offers, &spec.resources, spec.ports, spec.size);
        let task_ids: Vec<_> = self.task_ids().take(layout.members.len()).collect();
        self.phase = Phase::Running(Attempt::new(task_ids.clone()));
        self.placements += 1;
        Some(Placement { offers, layout, task_ids })
    }

    /// `None` while the gang waits for offers.
    pub const fn attempt(&self) -> Option<&Attempt<F>> {
        if let Phase::Running(attempt) = &self.phase { Some(attempt) } else { None }
    }

    pub const fn attempt_mut(&mut self) -> Option<&mut Attempt<F>> {
        if let Phase::Running(attempt) = &mut self.phase { Some(attempt) } else { None }
    }

    /// Decides once no task of the attempt is left. `is_stopping`: the user has asked to stop.
    pub fn next(&mut self, is_stopping: bool) -> Option<Next<F>> {
        let attempt = self.attempt()?;
        let Some((rank, failure)) = attempt.failed().cloned() else { return Some(Next::Succeeded) };
        Some(match attempt.is_misplaced() {
            _ if is_stopping => Next::Failed(rank, failure),
            true if self.placements < self.spec.max_placements => Next::PlaceAgain,
            false if self.restarts < self.spec.max_restarts => {
                self.restarts += 1;
                Next::Restart(self.restarts)
            }
            _ => Next::Failed(rank, failure),
        })
    }
}

#[cfg(test)]
mod tests {
    use headroom_proto::v1::{Reason, TaskStatus};

    use super::*;

    fn cpus(cpus: f64) -> Resources {
        Resources { cpus, ..Resources::default() }
    }

    fn offer(id: &str, count: f64) -> Vec<Offer> {
        let resources = Some(cpus(count));
        vec![Offer { offer_id: id.into(), resources, revocable: true, ..Offer::default() }]
    }

    fn gang(size: usize, min_size: usize) -> Gang<u8> {
        let (name, resources) = ("g".to_owned(), cpus(1.0));
        let (ports, max_restarts, max_placements) = (0, 1, 9);
        Gang::new(GangSpec { name, size, min_size, resources, ports, max_restarts, max_placements })
    }

    #[test]
    fn it_starts_with_all_ranks_or_soon_with_the_fewest() {
        let (mut gang, now) = (gang(3, 2), Instant::now());
        assert_eq!((gang.collect(offer("a", 1.0), now), gang.start_at()), (Collected::Wait, None));
        assert_eq!(gang.collect(offer("b", 1.0), now), Collected::Wait);
        assert_eq!(gang.start_at(), Some(now + OFFERS_COMPLETE));
        assert_eq!((gang.rescinded("a"), gang.rescinded("x")), (Some(vec!["b".to_owned()]), None));
        assert_eq!(gang.collect(offer("c", 4.0), now), Collected::Start);
        assert_eq!(gang.start().unwrap().task_ids, ["g-0", "g-1", "g-2"]);
        assert_eq!(gang.collect(offer("d", 1.0), now), Collected::Decline(vec!["d".to_owned()]));
    }

    #[test]
    fn a_launch_that_came_too_late_is_no_restart() {
        let mut gang = gang(1, 1);
        let nexts = [Reason::InvalidOffers, Reason::default(), Reason::default()].map(|reason| {
            gang.request();
            gang.collect(offer("a", 1.0), Instant::now());
            let task_id = gang.start().unwrap().task_ids.remove(0);
            let status = TaskStatus { task_id, reason: reason.into(), ..TaskStatus::default() };
            gang.attempt_mut().unwrap().exited(&status, Some(7));
            gang.next(false).unwrap()
        });
        assert_eq!(nexts, [Next::PlaceAgain, Next::Restart(1), Next::Failed(0, 7)]);
    }
}
