//! Tests the reclaimer with given measurements.

use super::*;
use std::ops::Range;

const TASK: LentTask = task(7, Time::ZERO);

const fn task(number: u64, since: Time) -> LentTask {
    let handle = TaskHandle::from_number(number);
    LentTask { handle, since, work: Duration::from_secs(1), is_of_job: false, memory_mib: 100 }
}

/// Of a node with two CPUs.
fn signals(protected: u64) -> Signals<'static> {
    Signals {
        capacity_cpus_milli: 2_000,
        protected_cpus_milli: Some(protected),
        memory_available_milli: Some(500),
        memory_total_mib: 1_000,
        lent: &[TASK],
    }
}

fn reclaimer() -> Reclaimer {
    Reclaimer::new(Policy::default())
}

fn at(check: u64) -> Time {
    Time::from_millis(check * 100)
}

#[test]
fn lent_tasks_may_use_all_that_is_idle() {
    let mut reclaimer = reclaimer();
    for check in 0..100 {
        assert_eq!(reclaimer.check(at(check), &signals(check * 19)), []);
    }
}

#[test]
fn a_busy_node_lends_nothing_until_it_is_calm() {
    let mut reclaimer = reclaimer();
    assert_eq!(reclaimer.check(at(0), &signals(1_950)), [Action::Lending(false, BUSY)]);
    for check in 1..5 {
        assert_eq!(reclaimer.check(at(check), &signals(100)), []);
    }
    assert_eq!(reclaimer.check(at(5), &signals(100)), [Action::Lending(true, CALM)]);
}

const OLD: LentTask = task(1, Time::ZERO);
const YOUNG: LentTask = task(2, Time::from_millis(1));

fn short_of_memory(lent: &[LentTask]) -> Signals<'_> {
    Signals { memory_available_milli: Some(40), lent, ..signals(0) }
}

/// The kills in some checks: the check, the task, and its grace period.
fn kills<'a>(
    reclaimer: &mut Reclaimer,
    checks: Range<u64>,
    signals: impl Fn(u64) -> Signals<'a>,
) -> Vec<(u64, TaskHandle, Option<u64>)> {
    let kills = checks.flat_map(|check| {
        let actions = reclaimer.check(at(check), &signals(check));
        actions.into_iter().filter_map(move |action| match action {
            Action::Kill(task, kill) => Some((check, task, kill.grace_ms)),
            _ => None,
        })
    });
    kills.collect()
}

#[test]
fn low_memory_kills_one_task_at_a_time_youngest_first() {
    // The younger one ends at once.
    let signals = |check| short_of_memory(if check == 0 { &[OLD, YOUNG] } else { &[OLD] });
    let killed = kills(&mut reclaimer(), 0..20, signals);
    assert_eq!(killed, [(0, YOUNG.handle, Some(0)), (10, OLD.handle, Some(0))]);
}

#[test]
fn a_killed_task_that_does_not_end_spares_the_others_for_some_seconds_only() {
    let killed = kills(&mut reclaimer(), 0..70, |_| short_of_memory(&[OLD, YOUNG]));
    let order = [(0, YOUNG.handle), (30, OLD.handle), (60, YOUNG.handle)];
    assert_eq!(killed, order.map(|(check, task)| (check, task, Some(0))));
}

#[test]
fn a_starved_task_in_its_grace_period_loses_it_when_memory_runs_out() {
    let phases = |check| match check {
        0..=3_000 => signals(2_000),
        _ => short_of_memory(&[TASK]),
    };
    let killed = kills(&mut reclaimer(), 0..3_015, phases);
    assert_eq!(killed, [(3_000, TASK.handle, None), (3_010, TASK.handle, Some(0))]);
}

#[test]
fn a_starved_task_may_use_its_grace_period_before_the_next_one_is_killed() {
    let starved = |_| Signals { lent: &[OLD, YOUNG], ..signals(2_000) };
    let killed = kills(&mut reclaimer(), 0..3_050, starved);
    assert!(killed.len() > 1 && killed.iter().all(|(_, task, _)| *task == YOUNG.handle));
}

/// Returns the check that kills the task.
fn starve(protected: impl Fn(u64) -> u64) -> Option<u64> {
    let mut reclaimer = reclaimer();
    let is_killed = |check: &u64| {
        let actions = reclaimer.check(at(*check), &signals(protected(*check)));
        actions.contains(&Action::Kill(TASK.handle, Kill::new(Reason::Preempted, STARVATION)))
    };
    (0..10_000).find(is_killed)
}

#[test]
fn a_starved_task_is_killed() {
    assert_eq!(starve(|_| 1_990), Some(3_000));
}

#[test]
fn a_starved_task_of_a_job_is_left_to_the_allocator() {
    const OF_JOB: LentTask = LentTask { is_of_job: true, ..YOUNG };
    let starved = |_| Signals { lent: &[OF_JOB], ..signals(2_000) };
    assert!(kills(&mut reclaimer(), 0..10_000, starved).is_empty());
}

#[test]
fn a_short_pause_of_the_owner_does_not_save_a_starved_task() {
    assert_eq!(starve(|check| if check == 2_000 { 0 } else { 1_990 }), Some(3_000));
}

#[test]
fn a_task_that_was_starved_lives_on_when_its_owner_ends() {
    assert_eq!(starve(|check| if check < 2_900 { 2_000 } else { 0 }), None);
}

#[test]
fn a_task_that_gets_a_tenth_of_the_node_is_not_starved() {
    assert_eq!(starve(|check| if check % 10 == 0 { 0 } else { 1_990 }), None);
}

fn memory(available_milli: u64, lent: &[LentTask]) -> Signals<'_> {
    Signals { memory_available_milli: Some(available_milli), lent, ..signals(0) }
}

#[test]
fn a_shortage_that_ends_by_itself_costs_no_task() {
    let mut reclaimer = reclaimer();
    let mut actions = Vec::new();
    // The owner takes memory for a second, and the kernel frees some of lent tasks meanwhile.
    for check in 0..100 {
        let available = if (10..20).contains(&check) { 60 } else { 300 };
        let done = reclaimer.check(at(check), &memory(available, &[OLD, YOUNG]));
        actions.extend(done.into_iter().map(|action| (check, action)));
    }
    let expected = [
        (10, Action::Lending(false, MEMORY)),
        (10, Action::Freeze(true)),
        (10, Action::FreeMemory(40)),
        (24, Action::Lending(true, CALM)),
        (24, Action::Freeze(false)),
    ];
    assert_eq!(actions, expected);
}

#[test]
fn a_shortage_that_stays_costs_the_task_that_loses_the_least_for_its_memory() {
    let large = LentTask { memory_mib: 10_000, work: Duration::from_secs(60), ..OLD };
    let lent = [large, YOUNG];
    let signals = |check| if check < 103 { memory(60, &lent) } else { memory(300, &lent[1..]) };
    assert_eq!(kills(&mut reclaimer(), 0..300, signals), [(100, large.handle, Some(0))]);
}

#[test]
fn a_task_that_frees_next_to_nothing_is_spared() {
    let small = LentTask { memory_mib: 1, work: Duration::ZERO, ..YOUNG };
    let large = LentTask { memory_mib: 500, work: Duration::from_secs(3_600), ..OLD };
    let lent = [small, large];
    let signals = |_| short_of_memory(&lent);
    assert_eq!(kills(&mut reclaimer(), 0..5, signals), [(0, large.handle, Some(0))]);
}

#[test]
fn stopped_tasks_go_on_when_there_is_a_little_more_than_when_they_were_stopped() {
    let mut reclaimer = reclaimer();
    assert!(reclaimer.check(at(0), &memory(60, &[OLD])).contains(&Action::Freeze(true)));
    let later: Vec<_> =
        (1..300).flat_map(|check| reclaimer.check(at(check), &memory(90, &[OLD]))).collect();
    assert_eq!(later, [Action::Freeze(false)]);
}

#[test]
fn the_fastest_allocation_is_noticed_as_soon_as_with_a_fixed_interval() {
    for (total_mib, start_ms) in [2, 24, 256, 4_096]
        .into_iter()
        .flat_map(|gib: u64| (0..2_000).step_by(37).map(move |start_ms: u64| (gib << 10, start_ms)))
    {
        // Two CPUs take 16 MiB in each millisecond.
        let available = |ms: u64| {
            let taken_mib = ms.saturating_sub(start_ms) * 16;
            (total_mib * 9 / 10).saturating_sub(taken_mib) * 1_000 / total_mib
        };
        let (mut reclaimer, mut ms) = (reclaimer(), 0);
        while reclaimer.is_lending() {
            assert!(available(ms.max(100) - 100) >= 100, "{total_mib} MiB, from {start_ms} ms");
            let signals = Signals { memory_total_mib: total_mib, ..memory(available(ms), &[OLD]) };
            reclaimer.check(Time::from_millis(ms), &signals);
            ms += reclaimer.next_check(&signals).as_millis() as u64;
        }
    }
}

#[test]
fn a_calm_node_is_checked_once_a_second() {
    let calm = Signals { memory_total_mib: 64 << 10, ..signals(500) };
    assert_eq!(reclaimer().next_check(&calm), MAX_CHECK_INTERVAL);
    let busy = Signals { protected_cpus_milli: Some(1_700), ..calm };
    assert_eq!(reclaimer().next_check(&busy), MIN_CHECK_INTERVAL);
}

#[test]
fn enough_small_tasks_are_killed_at_once() {
    let task = |number| LentTask {
        handle: TaskHandle::from_number(number),
        since: Time::ZERO,
        work: Duration::ZERO,
        is_of_job: false,
        memory_mib: 8,
    };
    let lent: Vec<_> = (1..=24).map(task).collect();
    let signals = Signals {
        memory_available_milli: Some(54),
        memory_total_mib: 2_000,
        lent: &lent,
        ..Signals::default()
    };
    let mut reclaimer = Reclaimer::new(Policy::default());
    let kills = [0, 10_000].map(|ms| {
        let actions = reclaimer.check(Time::from_millis(ms), &signals);
        actions.iter().filter(|action| matches!(action, Action::Kill(..))).count()
    });
    assert_eq!(kills, [0, 12]);
    assert_eq!(larger_half(vec![(1, 2), (2, 4), (3, 3), (4, 0)]), [2, 3]);
}
