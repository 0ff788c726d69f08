//! Each planted bug changes the observations of a good drill.

use super::{
    super::observations::{Disturbance, Files},
    *,
};

const SINGLE: usize = JobKind::Single as usize;
const SERVICE: usize = JobKind::Service as usize;

fn attempt(job: &str, time_s: Range<f64>, is_complete: bool) -> Attempt {
    let can_write_outside = job == "Slurm";
    Attempt {
        job: job.into(),
        task: 0,
        node: "node1".into(),
        can_write_outside,
        time_s,
        is_complete,
    }
}

/// Each job has the name of its kind. The first attempt of `Single` was interrupted. The faults are 100 s apart.
fn good_drill() -> Observations {
    let files = Files::from([("out".to_owned(), "right".to_owned())]);
    let jobs = JobKind::ALL.map(|kind| Job {
        name: format!("{kind:?}"),
        kind,
        user: USERS[kind as usize % USERS.len()],
        expected: files.clone(),
        received: Some(files.clone()),
    });
    let record = |job: &Job| JobRecord {
        name: job.name.clone(),
        number: job.kind as u64,
        state: if job.kind.is_endless() { RecordState::Cancelled } else { RecordState::Succeeded },
        used_retries: 0,
    };
    let mut attempts: Vec<_> =
        jobs.iter().map(|job| attempt(&job.name, 10.0..20.0, true)).collect();
    attempts.push(attempt("Single", 1.0..5.0, false));
    let disturbance =
        |fault| Disturbance { fault, host: None, time_s: start_s(fault)..start_s(fault) + 5.0 };
    Observations {
        start_unix_s: 0.0,
        allocators: 3,
        has_scratch_directory: false,
        records: jobs.iter().map(record).collect(),
        jobs: jobs.into(),
        failed_commands: Vec::new(),
        attempts,
        disturbances: Fault::all(3).into_iter().map(disturbance).collect(),
        daemon_exits: Vec::new(),
    }
}

fn start_s(fault: Fault) -> f64 {
    f64::from(fault as u8) * 100.0
}

fn with(plant: impl FnOnce(&mut Observations)) -> Vec<Violation> {
    let mut seen = good_drill();
    plant(&mut seen);
    check(&seen)
}

fn single() -> String {
    "Single".to_owned()
}

#[test]
fn a_good_drill_passes() {
    assert_eq!(check(&good_drill()), []);
}

#[test]
fn wrong_short_and_missing_results_are_found() {
    for text in [Some("wrong"), Some("righ"), None] {
        let files = text.map(|text| ("out".to_owned(), text.to_owned())).into_iter().collect();
        let expected = Violation::WrongBytes {
            job: single(),
            path: "out".into(),
            expected_bytes: 5,
            received_bytes: text.map(str::len),
        };
        assert_eq!(with(|seen| seen.jobs[SINGLE].received = Some(files)), [expected]);
    }
    let violations = with(|seen| seen.jobs[SINGLE].received = None);
    assert_eq!(violations, [Violation::NoResults { job: single() }]);
}

#[test]
fn jobs_that_fail_hang_vanish_or_use_a_retry_are_found() {
    for state in [RecordState::Failed, RecordState::Cancelled, RecordState::Unfinished] {
        let violations = with(|seen| seen.records[SINGLE].state = state);
        assert_eq!(violations, [Violation::WrongState { job: single(), state }]);
    }
    let state = RecordState::Failed;
    let violations = with(|seen| seen.records[SERVICE].state = state);
    assert_eq!(violations, [Violation::WrongState { job: "Service".into(), state }]);
    let violations = with(|seen| seen.records[SINGLE].used_retries = 1);
    assert_eq!(violations, [Violation::UsedRetries { job: single(), count: 1 }]);
    let violations = with(|seen| _ = seen.records.remove(SINGLE));
    assert_eq!(violations, [Violation::Forgotten { job: single() }]);
}

#[test]
fn attempts_may_overlap_only_inside_their_sandboxes() {
    let second = |job, time_s| with(|seen| seen.attempts.push(attempt(job, time_s, false)));
    let overlap = |time_s| [Violation::Overlap { job: "Slurm".into(), task: 0, time_s }];
    assert_eq!(second("Slurm", 1.0..12.0), overlap(10.0..12.0));
    // It was frozen, and has woken up after its successor was done.
    assert_eq!(second("Slurm", 1.0..30.0), overlap(10.0..20.0));
    assert_eq!(second("Slurm", 1.0..9.0), []);
    assert_eq!(second("Array", 1.0..12.0), []);
}

#[test]
fn a_command_may_fail_only_while_what_it_needs_is_away() {
    let passes = |job: &str, purpose, start_s: f64, duration_s: f64| {
        let command = FailedCommand {
            job: job.into(),
            purpose,
            time_s: start_s..start_s + duration_s,
            exit_code: Some(125),
            stderr: String::new(),
        };
        with(|seen| seen.failed_commands.push(command)).is_empty()
    };
    let failover_s = start_s(Fault::KillLeader);
    assert!(passes("new", Purpose::RunToEnd, failover_s, 10.0));
    assert!(!passes("new", Purpose::RunToEnd, failover_s, 0.1), "it has not waited for a leader");
    assert!(!passes("Foreground", Purpose::RunToEnd, failover_s, 10.0), "it has left its job");
    assert!(passes("new", Purpose::CallAllocator, start_s(Fault::FillLeaderDisk), 0.1));
    assert!(passes("Single", Purpose::CallNodes, start_s(Fault::CutNode), 0.1));
    assert!(!passes("Single", Purpose::CallAllocator, start_s(Fault::CutNode), 10.0));
    assert!(!passes("Single", Purpose::CallNodes, 9_000.0, 10.0), "everything has healed");
}

#[test]
fn a_crash_and_a_drain_that_never_ends_are_found() {
    let host = Host::Node(0);
    let violations = with(|seen| seen.daemon_exits.push((host, 7.0)));
    assert_eq!(violations, [Violation::DaemonExited { host, time_s: 7.0 }]);
    let violations =
        with(|seen| seen.disturbances[Fault::Drain as usize].time_s.end = f64::INFINITY);
    assert_eq!(violations, [Violation::NotHealed(Fault::Drain)]);
}

#[test]
fn a_drill_without_its_load_or_its_disturbances_fails() {
    let violations = with(|seen| seen.jobs.retain(|job| job.kind != JobKind::Gang));
    assert_eq!(violations, [Violation::MissingKind(JobKind::Gang)]);
    let violations = with(|seen| seen.jobs.iter_mut().for_each(|job| job.user = "ann"));
    assert_eq!(violations, [Violation::MissingUser("bob"), Violation::MissingUser("cat")]);
    let violations = with(|seen| seen.disturbances.retain(|it| it.fault != Fault::KillZooKeeper));
    assert_eq!(violations, [Violation::MissingFault(Fault::KillZooKeeper)]);
    assert_eq!(with(|seen| _ = seen.attempts.pop()), [Violation::NothingInterrupted]);
    let violations = with(|seen| seen.attempts[SINGLE].is_complete = false);
    assert_eq!(violations, [Violation::NotWitnessed { job: single() }]);
    let violations = with(|seen| seen.attempts[SINGLE].can_write_outside = true);
    assert_eq!(violations, [Violation::WrongAccess { job: single() }]);
}
