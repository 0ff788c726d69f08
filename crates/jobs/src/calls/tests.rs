use super::{
    interruptions::{INTERRUPTION_WINDOW, MAX_INTERRUPTIONS},
    *,
};
use crate::attempt::Attempt;
use headroom_types::{ids::FrameworkId, task_status::TaskState};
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
    queue.report(Time::ZERO, worker, Report::default(), ROOM);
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
    assert!(queue.report(Time::ZERO, first(0), Report::default(), ROOM).must_exit);
    for index in [1, 2] {
        assert_eq!(take(&mut queue, first(index), 1), [1]);
        fail(&mut queue, first(index), 0);
    }
    assert_eq!(endings(&queue), [(1, Ending::Failed)]);
}

#[test]
fn shared_files_stay_while_a_worker_may_download_them_and_survive_a_restart() {
    let files =
        |revision: u64| SharedFiles { revision, objects: vec![format!("files-{revision}")] };
    let mut queue = with_calls(1);
    queue.share(files(1));
    take(&mut queue, first(0), 1);
    for revision in [2, 3, 2] {
        queue.share(files(revision));
    }
    let named = |queue: &Queue| ["files-1", "files-2", "files-3"].map(|uri| queue.names(uri));
    assert_eq!(named(&queue), [true, false, true]);
    for restored in [Queue::restore(queue.snapshot()), Queue::restore(queue.changes.clone())] {
        assert_eq!((restored.shared_files(), named(&restored)), (&files(3), [false, false, true]));
    }
    fail(&mut queue, first(0), 0);
    assert_eq!(named(&queue), [false, false, true]);
    queue.close();
    assert_eq!(named(&queue), [false; 3]);
}

fn report_interruption(queue: &mut Queue, now: Time, worker: WorkerId, cause: CallInterruption) {
    let failure = Failure { interruption: Some(cause), ..Failure::default() };
    let report = Report { outcomes: vec![Outcome::failed(1, failure)], ..Report::default() };
    queue.report(now, worker, report, ROOM);
}

fn exit_with(queue: &mut Queue, now: Time, id: WorkerId, exit_code: u32, cause: Option<Cause>) {
    let attempt = Attempt::new("pool-0".into(), FrameworkId::from_number(1), TaskState::Failed, 0);
    let verdict = match cause {
        Some(_) => Verdict::Interrupted(Interruption::NodeNotReady),
        None => Verdict::Failed(verdict::Failure::ExitCode),
    };
    let attempt = Attempt { cause, verdict, ..attempt };
    let failures = vec![FailedWorker { id, attempt, exit_code }];
    queue.observe(now, Workers { failures, ..Workers::default() });
}

fn interruptions(queue: &Queue) -> Vec<Option<CallInterruption>> {
    queue.read(0).0.into_iter().map(|outcome| outcome.failure?.interruption).collect()
}

#[test]
fn each_kind_of_interruption_uses_no_retry_and_has_a_bound() {
    for cause in [
        CallInterruption::TransferFailed,
        CallInterruption::WorkerLost,
        CallInterruption::WorkerError,
        CallInterruption::DiskFull,
    ] {
        let mut queue = with_calls(1);
        for attempt in 1..=MAX_INTERRUPTIONS + 1 {
            let now = Time::ZERO + INTERRUPTION_WINDOW * attempt;
            let worker = WorkerId { index: 0, attempt };
            assert_eq!(take(&mut queue, worker, 1), [1], "{cause:?}");
            match cause {
                CallInterruption::WorkerLost => {
                    queue.observe(now, Workers { exited: vec![attempt], ..Workers::default() });
                }
                CallInterruption::WorkerError => exit_with(&mut queue, now, worker, 75, None),
                CallInterruption::DiskFull => {
                    exit_with(&mut queue, now, worker, 1, Some(Cause::NoSpace))
                }
                _ => report_interruption(&mut queue, now, worker, cause),
            }
        }
        assert_eq!(interruptions(&queue), [Some(cause)]);
    }
}

#[test]
fn a_full_disk_under_many_workers_is_one_interruption_and_leaves_the_retries() {
    let mut queue = with_calls(1);
    queue.set_retries(1);
    for index in 0..200 {
        assert_eq!(take(&mut queue, first(index), 1), [1]);
        report_interruption(&mut queue, Time::ZERO, first(index), CallInterruption::DiskFull);
    }
    for index in [200, 201] {
        assert_eq!(take(&mut queue, first(index), 1), [1]);
        fail(&mut queue, first(index), 0);
    }
    assert_eq!(interruptions(&queue), [None]);
}

#[test]
fn starts_that_the_cluster_prevents_are_paused_and_have_the_same_bound() {
    let mut queue = with_calls(1);
    for attempt in 1..=MAX_INTERRUPTIONS {
        let now = Time::ZERO + INTERRUPTION_WINDOW * attempt;
        assert_eq!(queue.demand(now), Demand::Workers(1));
        exit_with(&mut queue, now, first(0), 1, Some(Cause::NoSpace));
        assert_eq!((queue.demand(now), endings(&queue)), (Demand::Workers(0), vec![]));
    }
    let now = Time::ZERO + INTERRUPTION_WINDOW * (MAX_INTERRUPTIONS + 1);
    exit_with(&mut queue, now, first(0), 1, Some(Cause::NoSpace));
    assert_eq!(interruptions(&queue), [Some(CallInterruption::DiskFull)]);
}

#[test]
fn a_call_that_is_repeated_for_a_lost_argument_is_no_failure_of_the_job() {
    let mut queue = with_calls(1);
    take(&mut queue, first(0), 1);
    report_interruption(&mut queue, Time::ZERO, first(0), CallInterruption::ArgumentLost);
    assert_eq!(interruptions(&queue), [Some(CallInterruption::ArgumentLost)]);
    queue.repeat(call(1));
    let mut restored = Queue::restore(queue.changes);
    assert_eq!(take(&mut restored, first(0), 1), [1]);
    restored.close();
    assert_eq!(restored.demand(Time::ZERO), Demand::Closed { problem: None });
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
        queue
            .report(Time::ZERO, first(0), Report { outcomes, output, ..Report::default() }, 1_000)
            .refused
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
        let orders = self.queue.report(Time::ZERO, id, report, 3_000);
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
