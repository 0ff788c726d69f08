use super::*;
use crate::attempt::Attempt;
use headroom_allocator_core::{ids::FrameworkId, tasks::TaskState};
use proptest::prelude::*;

const ROOM: usize = usize::MAX;

fn call(id: u64) -> Call {
    Call { id, batch: (id, 1), data: "x".repeat(100), objects: vec![format!("object-{}", id % 3)] }
}

fn with_calls(count: u64) -> Queue {
    let mut queue = Queue::default();
    queue.submit((1..=count).map(call).collect(), ROOM);
    queue
}

const fn first(index: u32) -> WorkerId {
    WorkerId { index, attempt: 1 }
}

fn take(queue: &mut Queue, worker: WorkerId, max_calls: usize) -> Vec<u64> {
    queue.report(worker, Report::default(), ROOM);
    queue.hand_out(worker, max_calls).iter().map(|call| call.id).collect()
}

fn fail(queue: &mut Queue, worker: WorkerId, active: usize) {
    let attempt = Attempt::new("pool-0".into(), FrameworkId::from_number(1), TaskState::Failed, 0);
    let seen = Workers {
        failures: vec![FailedWorker { id: worker, attempt, exit_code: 1 }],
        active,
        ..Workers::default()
    };
    queue.observe(Time::ZERO, seen);
}

fn endings(queue: &Queue) -> Vec<(u64, Ending)> {
    queue.read(0).0.iter().map(|outcome| (outcome.id, outcome.ending)).collect()
}

#[test]
fn a_crash_fails_only_the_call_that_was_alone_in_its_worker() {
    let mut queue = with_calls(6);
    assert_eq!(take(&mut queue, first(0), 9), [1, 2, 3]);
    fail(&mut queue, first(0), 0);
    assert_eq!((endings(&queue), take(&mut queue, first(1), 9)), (vec![], vec![1]));
    fail(&mut queue, first(1), 0);
    assert_eq!(endings(&queue), [(1, Ending::Failed)]);
}

#[test]
fn a_preemption_uses_no_retry_and_a_failure_does() {
    let mut queue = with_calls(1);
    queue.set_retries(1);
    take(&mut queue, first(0), 1);
    queue.observe(Time::ZERO, Workers { exited: vec![1], ..Workers::default() });
    assert!(queue.report(first(0), Report::default(), ROOM).must_exit);
    for index in [1, 2] {
        assert_eq!(take(&mut queue, first(index), 1), [1]);
        fail(&mut queue, first(index), 0);
    }
    assert_eq!(endings(&queue), [(1, Ending::Failed)]);
}

#[test]
fn calls_fail_when_no_worker_can_start() {
    let mut queue = with_calls(2);
    for index in 0..3 {
        fail(&mut queue, first(index), 1);
    }
    assert_eq!((queue.demand(Time::ZERO), endings(&queue)), (Demand::Workers(0), vec![]));
    queue.observe(Time::ZERO, Workers::default());
    assert_eq!(endings(&queue), [(1, Ending::Failed), (2, Ending::Failed)]);
    queue.submit(vec![call(3)], ROOM);
    assert_eq!(queue.demand(Time::ZERO), Demand::Workers(1));
}

#[test]
fn a_full_queue_takes_neither_calls_nor_large_outcomes_nor_output() {
    let mut queue = Queue::default();
    queue.submit((1..=9).map(call).collect(), 1_000);
    assert_eq!((queue.last_id(), take(&mut queue, first(0), 1)), (2, vec![1]));
    let mut report = |bytes| {
        let outcomes = vec![Outcome { id: 1, data: "x".repeat(bytes), ..Outcome::default() }];
        let output = vec![Text::default()];
        queue.report(first(0), Report { outcomes, output, ..Report::default() }, 1_000).refused
    };
    assert_eq!((report(5_000), report(5)), (vec![1], vec![]));
    assert_eq!(
        (endings(&queue), queue.output.read(0)),
        (vec![(1, Ending::Returned)], (vec![], true))
    );
}

#[derive(Clone, Debug)]
enum Event {
    Submit,
    Cancel(u64),
    /// A worker finishes its first call, and may not get the answer to its report.
    Work(usize, bool),
    Preempt(usize),
    /// With so many lines of the journal lost.
    Restart(usize),
    Compact,
}

/// An executor and three workers, which behave as the Python client does.
#[derive(Default)]
struct World {
    queue: Queue,
    journal: Vec<Change>,
    last_id: u64,
    open: BTreeSet<u64>,
    cursor: u64,
    /// Each with the calls that it holds, and the outcomes that it has to report.
    workers: [(BTreeSet<u64>, Vec<Outcome>); 3],
    exited: [u32; 3],
}

impl World {
    fn apply(&mut self, event: &Event) {
        match *event {
            Event::Submit => {
                self.last_id += 1;
                self.open.insert(self.last_id);
            }
            Event::Cancel(id) => {
                self.open.remove(&id);
                self.queue.release(id);
            }
            Event::Work(index, is_answered) => self.work(index, is_answered),
            Event::Preempt(index) => {
                self.workers[index] = Default::default();
                self.exited[index] += 1;
            }
            Event::Restart(lost) => {
                self.journal.truncate(self.journal.len().saturating_sub(lost));
                self.queue = Queue::restore(self.journal.clone());
                self.queue.release_all_but(&self.open);
                self.cursor = 0;
            }
            Event::Compact => self.journal = self.queue.snapshot().collect(),
        }
        self.queue.submit(self.open.iter().copied().map(call).collect(), 3_000);
        let seen = Workers { exited: self.exited.to_vec(), ..Workers::default() };
        self.queue.observe(Time::ZERO, seen);
        let (outcomes, cursor) = self.queue.read(self.cursor);
        self.cursor = cursor;
        for outcome in outcomes {
            assert_eq!(outcome.data, outcome.id.to_string());
            assert!(self.open.remove(&outcome.id), "{} has finished twice", outcome.id);
            self.queue.release(outcome.id);
        }
        self.journal.append(&mut self.queue.changes);
    }

    fn work(&mut self, index: usize, is_answered: bool) {
        let id = WorkerId { index: index as u32, attempt: self.exited[index] + 1 };
        let (holding, outcomes) = &mut self.workers[index];
        let done = holding.pop_first();
        outcomes.extend(done.map(|id| Outcome { id, data: id.to_string(), ..Outcome::default() }));
        let report =
            Report { holding: holding.clone(), outcomes: outcomes.clone(), ..Report::default() };
        let orders = self.queue.report(id, report, 3_000);
        let calls = self.queue.hand_out(id, 3);
        if is_answered {
            outcomes.clear();
            holding.retain(|id| !orders.cancelled.contains(id));
            holding.extend(calls.iter().map(|call| call.id));
        }
    }
}

proptest! {
    #[test]
    fn each_call_finishes_once_whatever_fails(events in prop::collection::vec(prop_oneof![
        4 => Just(Event::Submit),
        1 => (1..30_u64).prop_map(Event::Cancel),
        4 => (0..3_usize, any::<bool>()).prop_map(|(index, is_answered)| Event::Work(index, is_answered)),
        1 => (0..3_usize).prop_map(Event::Preempt),
        1 => prop_oneof![0..3_usize, Just(usize::MAX)].prop_map(Event::Restart),
        1 => Just(Event::Compact),
    ], 0..80)) {
        let mut world = World::default();
        for event in &events { world.apply(event); }
        for turn in 0..600 { world.apply(&Event::Work(turn % 3, true)); }
        prop_assert_eq!(world.open, BTreeSet::new());
        let queue = world.queue;
        prop_assert_eq!((queue.bytes(), queue.objects.len(), queue.running().count()), (0, 0, 0));
    }
}
