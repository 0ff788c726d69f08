//! The nodes that one plan looks at: what is free on each, and when its tasks are expected to exit.

use crate::model::{
    agents::Agent, backfill::Reservation, executor::Kind, slot::AccountSlot, state::State,
    tasks::Task,
};
use headroom_types::{
    ids::{FrameworkId, TaskHandle},
    resources::Amounts,
    task_status::TaskState,
    time::Time,
};
use std::time::Duration;

/// The most that a preempted task gets for its warning signal and its grace period together.
pub const MAX_STOP_TIME: Duration = Duration::from_secs(120);
/// A task that is still there so long after its kill or its time limit is not waited for.
const MAX_EXIT_DELAY: Duration = Duration::from_secs(180);

/// When a task exits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// It has been killed.
    Now,
    /// By its time limit.
    By(Time),
    /// It has no limit, and is taken to run as long again as it has so far.
    Guessed(Time),
    /// It is a service.
    Never,
}

impl End {
    pub(crate) const fn time(self) -> Time {
        match self {
            Self::Now => Time::ZERO,
            Self::By(time) | Self::Guessed(time) => time,
            Self::Never => Time::from_nanos(u64::MAX),
        }
    }
}

/// What a preemption does to a task. The milder is preferred, whatever work it loses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Harm {
    #[default]
    StartsAgain,
    Outage,
    Fails,
}

/// What can only be stopped as a whole: a task, an executor with its tasks, or the ranks of a gang on this node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Occupant {
    /// `None`: it is only planned.
    pub(crate) task: Option<TaskHandle>,
    pub(crate) tasks: usize,
    pub(crate) framework: FrameworkId,
    pub(crate) account: AccountSlot,
    pub(crate) amounts: Amounts,
    /// With the ranks on other nodes.
    pub(crate) in_all: Amounts,
    pub(crate) is_gang: bool,
    pub(crate) started: Time,
    pub(crate) unsaved: Duration,
    /// For how much longer its signal lets it run once it is preempted.
    pub(crate) stop_time: Duration,
    pub(crate) end: End,
    pub(crate) harm: Harm,
}

#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) agent: usize,
    /// What tasks of this kind may hold in all. After a reclaim they may hold more.
    pub(crate) capacity: Amounts,
    /// What the occupants hold that have not been killed.
    pub(crate) held: Amounts,
    /// Those that exit first come first.
    pub(crate) occupants: Vec<Occupant>,
    /// Of the last step, for a request that waits for tasks to exit.
    pub(crate) reserved: Option<Reservation>,
}

impl Node {
    pub(crate) fn of(state: &State, slot: usize, revocable: bool) -> Option<Self> {
        let agent = state.agents.at(slot)?;
        if !agent.takes_work() || !revocable && agent.lends_only {
            return None;
        }
        let occupants = occupants(state, agent, revocable);
        let sum = |sum: Amounts, it: &Occupant| sum.plus(it.amounts);
        // Offers are answered or expire soon, and then their resources may be free again.
        let capacity = match revocable {
            true => agent.lendable,
            false => occupants.iter().fold(agent.free_amounts().plus(agent.offered.amounts), sum),
        };
        let held = occupants.iter().filter(|it| it.end != End::Now).fold(Amounts::ZERO, sum);
        let mut reserved = state.backfill.on(slot).iter().copied();
        let reserved = reserved.find(|it| it.revocable == revocable && !it.is_imminent);
        Some(Self { agent: slot, capacity, held, occupants, reserved })
    }

    /// What is free once the killed tasks have exited.
    pub(crate) fn free(&self) -> Amounts {
        self.capacity.minus(self.held)
    }

    pub(crate) fn add(&mut self, occupant: Occupant) {
        self.held = self.held.plus(occupant.amounts);
        let at = self.occupants.partition_point(|it| it.end.time() <= occupant.end.time());
        self.occupants.insert(at, occupant);
    }

    /// Takes the occupants that `is_killed` for gone.
    pub(crate) fn kill(&mut self, is_killed: impl Fn(&Occupant) -> bool) {
        for occupant in self.occupants.iter_mut().filter(|it| it.end != End::Now && is_killed(it)) {
            occupant.end = End::Now;
            self.held = self.held.minus(occupant.amounts);
        }
        self.occupants.sort_by_key(|it| it.end.time());
    }
}

fn occupants(state: &State, agent: &Agent, revocable: bool) -> Vec<Occupant> {
    let tasks = agent.tasks.iter().filter_map(|handle| state.tasks.by_handle.get(handle));
    let mut all: Vec<Occupant> = Vec::with_capacity(agent.tasks.len());
    for task in tasks.filter(|task| task.revocable == revocable && task.state.holds_resources()) {
        let new = occupant(state, task);
        // An executor has a lower handle than its tasks.
        let whole = match task.kind {
            Kind::In(executor) => all.iter_mut().rfind(|it| it.task == Some(executor)),
            _ if new.is_gang && new.end != End::Now => {
                all.iter_mut().rfind(|it| it.framework == new.framework && it.end != End::Now)
            }
            _ => None,
        };
        match whole {
            Some(whole) => {
                whole.tasks += new.tasks;
                whole.amounts = whole.amounts.plus(new.amounts);
                whole.in_all = whole.in_all.max(whole.amounts);
            }
            None => all.push(new),
        }
    }
    all.sort_by_key(|it| it.end.time());
    all
}

fn occupant(state: &State, task: &Task) -> Occupant {
    let now = state.now;
    let framework = state.frameworks.get(&task.framework);
    let seat = framework.and_then(|it| state.seats.of(it).find(|seat| seat.role == task.role));
    let terms = framework.map(|it| it.info.terms).unwrap_or_default();
    let is_service = framework.is_some_and(|it| it.info.hands_over);
    let ran = task.run_time(now);
    let killed_at = task.kill.as_ref().map_or(task.since, |kill| kill.at);
    let own_limit = terms.time_limit.filter(|limit| ran < limit.saturating_add(MAX_EXIT_DELAY));
    let own_deadline = own_limit.map(|limit| now + limit.saturating_sub(ran));
    let operators = state.deadline_of(task).filter(|at| now.since(*at) < MAX_EXIT_DELAY);
    let end = match own_deadline.into_iter().chain(operators).min() {
        _ if task.state == TaskState::Killing && now.since(killed_at) < MAX_EXIT_DELAY => End::Now,
        Some(deadline) => End::By(deadline.max(now)),
        _ if is_service => End::Never,
        _ => End::Guessed(now + ran),
    };
    let lead = terms.signal_lead.min(MAX_STOP_TIME / 2);
    let stop_time = if end == End::Now { lead.saturating_sub(now.since(killed_at)) } else { lead };
    let harm = match (terms.runs_once, is_service) {
        (true, _) => Harm::Fails,
        (false, true) => Harm::Outage,
        (false, false) => Harm::StartsAgain,
    };
    // What is reserved for a role does not become free for others.
    let amounts = match task.reserved.is_empty() {
        true => task.request.amounts,
        false => task.request.amounts.minus(task.reserved.sum().amounts),
    };
    let is_gang = terms.is_gang;
    Occupant {
        task: Some(task.handle),
        tasks: usize::from(!task.kind.is_executor()),
        framework: task.framework,
        account: task.account,
        amounts,
        in_all: if is_gang { seat.map_or(amounts, |seat| seat.held) } else { amounts },
        is_gang,
        started: now.earlier_by(ran),
        unsaved: task.unsaved(now),
        stop_time,
        end,
        harm,
    }
}
