//! Decisions that follow from the time alone.

use headroom_agent_core::{
    order::StoredOrder,
    status_update::Kill,
    task::{Place, Task},
    tasks::{Action, Input, Now, Tasks},
};
use headroom_types::{task_status::Reason, time::Time};
use std::{collections::BTreeSet, time::Duration};

const TIMEOUT_S: u64 = 60;

/// One task, the time in seconds, and the date at its zero.
struct Agent(Tasks, u64, u64);

impl Agent {
    /// Starts a task with a grace period of 5 s.
    fn with(place: Place) -> Self {
        let order = StoredOrder { handle: 1, ..StoredOrder::default() };
        let mut task = Task::new(order, "f".into(), "t".into(), place);
        task.grace_ms = Some(5_000);
        let mut agent = Self(Tasks::new(Duration::from_secs(TIMEOUT_S)), 0, 1_000_000);
        agent.apply(Input::Launch(Box::new(task)));
        agent.apply(Input::Launched(1, "c".into()));
        agent
    }

    fn apply(&mut self, input: Input) -> Vec<Action> {
        let mut actions = Vec::new();
        let time = Time::ZERO + Duration::from_secs(self.1);
        self.0.apply(Now { time, unix_ms: (self.2 + self.1) * 1_000 }, input, &mut actions);
        actions
    }

    /// The next agent, by whose date so many seconds have passed.
    fn restarted(&self, seconds: i64) -> Self {
        let kill = self.0.get(1).unwrap().kill.clone();
        let order = StoredOrder { handle: 1, ..StoredOrder::default() };
        let task = Task::new(order, "f".into(), "t".into(), Place::Alone);
        let date_s = (self.2 + self.1).saturating_add_signed(seconds);
        let mut next = Self(Tasks::new(Duration::from_secs(TIMEOUT_S)), 0, date_s);
        next.apply(Input::Adopt(Box::new(task.recovered("c".into(), None, kill))));
        next
    }

    /// Whether the agent ends the task after this many seconds, and within which grace period.
    fn ends_after(&mut self, seconds: u64) -> Option<Option<u64>> {
        self.1 += seconds;
        self.apply(Input::Tick).into_iter().find_map(|action| match action {
            Action::Kill(1, grace_ms) => Some(grace_ms),
            Action::Force(1) => Some(None),
            _ => None,
        })
    }
}

/// F8: a task of root stops its supervisor.
#[test]
fn a_task_is_killed_by_force_if_its_supervisor_does_not_end_it() {
    let mut agent = Agent::with(Place::Alone);
    assert_eq!(agent.ends_after(1_000), None);
    agent.apply(Input::Kill(1, Kill::new(Reason::KilledByFramework, "")));
    assert_eq!(agent.ends_after(9), None, "the supervisor has 5 s more than the task");
    assert_eq!(agent.ends_after(1), Some(None));
}

#[test]
fn a_request_that_a_full_disk_kept_back_is_repeated_for_the_rest_of_its_time() {
    let mut agent = Agent::with(Place::Alone);
    agent.apply(Input::Kill(1, Kill::new(Reason::KilledByFramework, "")));
    agent.apply(Input::Undelivered(1));
    assert_eq!(agent.ends_after(2), Some(Some(3_000)));
    assert_eq!(agent.ends_after(2), None);
}

#[test]
fn a_reclaim_or_a_drain_cuts_the_warning_of_a_move_short() {
    let drain = Kill { warning_ms: 60_000, ..Kill::new(Reason::AgentDraining, "") };
    for (second, seconds) in [(Kill::immediate_preemption("no memory"), 5), (drain, 60)] {
        let mut agent = Agent::with(Place::Alone);
        agent.apply(Input::Started(1));
        agent.apply(Input::Kill(
            1,
            Kill { warning_ms: 960_000, ..Kill::new(Reason::Preempted, "") },
        ));
        assert_eq!(agent.ends_after(300), None);
        agent.apply(Input::Kill(1, second));
        assert!(agent.ends_after(seconds).is_some());
    }
}

#[test]
fn a_warned_task_keeps_the_rest_of_its_lead_when_the_agent_restarts() {
    let kill = Kill { warning_ms: 60_000, ..Kill::new(Reason::Preempted, "") };
    let mut first = Agent::with(Place::Alone);
    first.apply(Input::Started(1));
    first.apply(Input::Kill(1, kill.clone()));
    assert_eq!(first.ends_after(10), None);
    for (away_s, left_s) in [(20, 30), (-3_600, 60), (3_600, 0)] {
        let mut next = first.restarted(away_s);
        // The allocator repeats its order.
        for input in [Input::Kill(1, kill.clone()), Input::Recovered] {
            let actions = next.apply(input);
            assert!(matches!(actions[..], [Action::StoreKill(1)]), "{actions:?}");
        }
        let waited_s = (0..=60).position(|second| next.ends_after(second.min(1)).is_some());
        assert_eq!(waited_s, Some(left_s));
    }
}

/// G13: the time ran while the image was being pulled.
#[test]
fn an_executor_must_register_in_time_from_its_start_on() {
    let mut agent = Agent::with(Place::Executor);
    assert_eq!(agent.ends_after(TIMEOUT_S * 10), None);
    agent.apply(Input::Started(1));
    assert_eq!(agent.ends_after(TIMEOUT_S - 1), None);
    assert_eq!(agent.ends_after(1), Some(Some(0)));
    let mut agent = Agent::with(Place::Executor);
    agent.apply(Input::Started(1));
    agent.apply(Input::Subscribed(1, BTreeSet::new()));
    assert_eq!(agent.ends_after(TIMEOUT_S * 10), None);
}
