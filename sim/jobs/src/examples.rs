//! Single cases that need simulated time, or more data than a test of the programs should write.

mod deploy_policy;
mod drained_service;
mod lost_results;
mod names;
mod owners_kill;

use crate::{
    agent::{BRIEF, SAVING},
    descriptions,
    world::World,
};
use headroom_jobs::{
    engine::{Explanation, Retry, Selected, Uploaded},
    job::{Job, JobState},
    task::Outcome,
};
use headroom_proto::v1::{Checkpointing, EarlierJob, JobTask};
use headroom_types::{
    report::{AgentReport, TaskUsage, Usage},
    resources::Amounts,
    task_status::TaskState,
};
use std::time::Duration;

fn world(agents: usize) -> World {
    World::new(1, agents, Amounts::of(4_000, 4_000_000), None).expect("a world")
}

fn submit(world: &mut World, name: &str, task: JobTask, earlier: Option<EarlierJob>) {
    let mut framework = descriptions::framework(None, vec![task]);
    framework.name = format!("run-{name}");
    framework.job.get_or_insert_default().earlier.extend(earlier);
    world.leader.submit("root", framework).expect("a job");
}

fn pass(world: &mut World, seconds: u64) {
    let until = world.now + Duration::from_secs(seconds);
    while world.now < until {
        world.advance().expect("a step");
    }
}

fn job(world: &World, number: u64) -> &Job {
    world.leader.jobs.engine.job(number).expect("a job")
}

fn cancel(world: &mut World, number: u64, task_id: Option<&str>) {
    let selected = Selected { number, task_id: task_id.map(str::to_owned) };
    let how = ("root", None, None);
    world.leader.change(|jobs, core| jobs.cancel(core, &selected, how)).expect("a live job");
}

#[test]
fn a_scheduled_run_that_hangs_or_has_no_node_is_reported() {
    for agents in [0, 1] {
        let mut world = world(agents);
        let task = JobTask { schedule: "* * * * *".into(), ..descriptions::task("tick", "hang") };
        submit(&mut world, "tick", task, None);
        let mut missed = Vec::new();
        while world.now < Duration::from_secs(125) {
            world.advance().expect("a step");
            missed.append(&mut world.leader.jobs.events);
        }
        missed.retain(|event| event.kind == "job.missed");
        let cause = if agents == 0 { "has not started" } else { "has not finished" };
        assert!(matches!(&missed[..], [one] if one.text.contains(cause)), "{missed:?}");
        assert!(job(&world, 1).is_failing(125_000));
    }
}

#[test]
fn a_task_waits_only_for_the_one_with_its_index_also_under_the_next_leader() {
    // More than an array considers at once.
    const SIZE: u32 = 1_200;
    const CANCELLED: u32 = 1_100;
    for or_cancel in [false, true] {
        let mut world = world(2);
        submit(&mut world, "first", descriptions::array(SIZE, BRIEF), None);
        (1..=CANCELLED).for_each(|index| cancel(&mut world, 1, Some(&format!("part-{index}"))));
        let on = EarlierJob { number: 1, or_cancel, ..EarlierJob::default() };
        let by_index = EarlierJob { same_index: true, ..on.clone() };
        submit(&mut world, "each", descriptions::array(SIZE, BRIEF), Some(by_index));
        for (name, index) in [("good", SIZE), ("bad", 1)] {
            let one = EarlierJob { index: Some(index), ..on.clone() };
            submit(&mut world, name, descriptions::task(name, BRIEF), Some(one));
        }
        for _ in 0..3 {
            world.doom_leader();
            pass(&mut world, 30);
        }
        let each = job(&world, 2).counts();
        assert_eq!(each.succeeded, SIZE - CANCELLED);
        assert_eq!(each.cancelled, if or_cancel { CANCELLED } else { 0 });
        assert_eq!(job(&world, 3).state(), JobState::Finished(Outcome::Succeeded));
        if or_cancel {
            assert_eq!(job(&world, 4).state(), JobState::Finished(Outcome::Cancelled));
            continue;
        }
        assert!(job(&world, 4).header().dependencies[0].is_unsatisfiable);
        let retry = Retry::Named(vec!["part-1".into()]);
        world.leader.change(|jobs, core| jobs.retry(core, (1, &retry), None)).expect("a retry");
        pass(&mut world, 30);
        assert_eq!(job(&world, 2).counts().succeeded, SIZE - CANCELLED + 1);
        assert_eq!(job(&world, 4).state(), JobState::Finished(Outcome::Succeeded));
    }
}

#[test]
fn only_the_task_whose_predecessor_has_failed_cannot_start() {
    let mut world = world(1);
    submit(&mut world, "first", descriptions::array(100, BRIEF), None);
    cancel(&mut world, 1, Some("part-1"));
    let by_index = EarlierJob { number: 1, same_index: true, ..EarlierJob::default() };
    // The node has no capacity for all of them.
    submit(&mut world, "each", descriptions::array(100, "hang"), Some(by_index));
    pass(&mut world, 60);
    assert!(job(&world, 1).is_finished());
    assert!(!job(&world, 2).header().dependencies[0].is_unsatisfiable);
    for (task_id, expected) in [(None, false), (Some("part-1"), true), (Some("part-100"), false)] {
        let selected = Selected { number: 2, task_id: task_id.map(str::to_owned) };
        let why = world
            .leader
            .change(|jobs, core| Ok(jobs.engine.why(core.now, core.machine.state(), &selected)));
        let is_impossible = matches!(why, Ok(Some(Explanation::Own(why))) if why.impossible);
        assert_eq!(is_impossible, expected, "{task_id:?}");
    }
    (2..=100).for_each(|index| cancel(&mut world, 2, Some(&format!("part-{index}"))));
    pass(&mut world, 30);
    assert!(job(&world, 2).header().dependencies[0].is_unsatisfiable);
}

#[test]
fn the_large_sweeps_of_one_user_push_out_only_their_own_lines() {
    let mut world = world(1);
    submit(&mut world, "small", descriptions::task("small", BRIEF), None);
    pass(&mut world, 5);
    for number in 2..=10 {
        let framework = descriptions::framework(None, vec![descriptions::array(1_000, BRIEF)]);
        let mut submission =
            headroom_allocator_service::jobs::submission::of_framework("ann".into(), framework)
                .expect("a submission");
        submission.rows = vec!["x".repeat(7_900); 1_000].into();
        submission.is_paused = true;
        world.leader.change(|jobs, core| jobs.submit(core, submission)).expect("a job");
        cancel(&mut world, number, None);
        pass(&mut world, 2);
    }
    let expired = world.leader.change(|jobs, core| {
        jobs.engine.expire(core.now, core.machine.state());
        Ok(())
    });
    expired.expect("a leader");
    let without_lines = (1..=10).filter(|number| job(&world, *number).header().is_spec_expired);
    assert_eq!(without_lines.collect::<Vec<_>>(), [2]);
}

const IDLE: Usage = Usage { cpus_milli: Some(0), memory_milli_mib: Some(0) };

fn lending(risk_milli: u16) -> AgentReport {
    AgentReport {
        lending: true,
        usage: IDLE,
        system_forecast: IDLE,
        risk_milli: Some(risk_milli),
        ..AgentReport::default()
    }
}

/// Two nodes. Only the first one lends, and runs these tasks.
fn with_lent(tasks: JobTask) -> World {
    let mut world = world(2);
    // The node on which they starve remains the first choice for new tasks.
    world.agents[0].node_report = lending(10);
    let mut framework = descriptions::framework(None, vec![tasks]);
    framework.accepts_revocable = true;
    framework.only_revocable = true;
    world.leader.submit("root", framework).expect("a job");
    pass(&mut world, 5);
    world
}

/// For so many seconds, the first node's tasks report this wait and no CPU time.
fn report_waits(world: &mut World, wait_ms: f64, seconds: u64) {
    for task in world.agents[0].tasks.values_mut() {
        task.usage = TaskUsage { usage: IDLE, wait_ms: Some(wait_ms), ..TaskUsage::default() };
    }
    pass(world, seconds);
}

/// As [`with_lent`], when the tasks have starved for ten minutes.
fn with_starved(tasks: JobTask) -> World {
    let mut world = with_lent(tasks);
    report_waits(&mut world, 1e3, 600);
    world
}

#[test]
fn a_task_with_rare_time_slices_moves_if_it_waits_between_them_and_stays_if_it_sleeps() {
    for (wait_ms, moves) in [(10e3, 1), (1e3, 0)] {
        let mut world = with_lent(descriptions::task("long", "compute"));
        world.agents[1].node_report = lending(20);
        for _ in 0..36 {
            report_waits(&mut world, wait_ms, 1);
            report_waits(&mut world, 0.0, 9);
        }
        assert_eq!(world.agents[1].launched.len(), moves, "waits of {wait_ms} ms");
    }
}

#[test]
fn a_task_that_is_slow_to_move_keeps_its_new_slot_and_can_be_cancelled() {
    for (fails_over, loses_kill) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut tasks = descriptions::array(2, SAVING);
        tasks.wanted.get_or_insert_default().resources.get_or_insert_default().cpus = 1.2;
        let mut world = with_starved(tasks);
        // This leaves capacity for one of them.
        let busy = Usage { cpus_milli: Some(1_700), ..IDLE };
        world.agents[1].node_report =
            AgentReport { usage: busy, system_forecast: busy, ..lending(20) };
        pass(&mut world, 300);
        let held = world.agents[0].tasks.values().map(|task| task.held.clone());
        let (moving, staying): (Vec<_>, Vec<_>) =
            held.partition(|it| it.state == TaskState::Killing);
        assert_eq!((moving.len(), staying.len()), (1, 1));
        if fails_over {
            world.doom_leader();
            pass(&mut world, 30);
        }
        if loses_kill {
            // As if the leader had died between the record and the order.
            let selected = Selected { number: 1, task_id: Some(moving[0].name.to_string()) };
            let how = ("root", None, None);
            let lost =
                world.leader.change(|jobs, core| Ok(jobs.engine.cancel(core.now, &selected, how)));
            assert_eq!(lost.expect("a leader").expect("a live job").len(), 1);
        } else {
            cancel(&mut world, 1, Some(&moving[0].name));
        }
        pass(&mut world, 10);
        let still_runs = world.agents[0].tasks.contains_key(&moving[0].handle);
        assert!(!still_runs, "failover: {fails_over}, lost kill: {loses_kill}");
    }
}

#[test]
fn a_new_leader_saves_the_checkpoints_of_a_moving_task_as_lent_work() {
    let mut task = descriptions::task("long", SAVING);
    task.checkpoint = Some(Checkpointing { directory: "state".into(), interval_ms: 60_000 });
    let mut world = with_starved(task);
    world.agents[1].node_report = lending(20);
    pass(&mut world, 60);
    assert!(world.agents[0].tasks.values().any(|task| task.held.state == TaskState::Killing));
    world.doom_leader();
    pass(&mut world, 120);
    let orders =
        world.leader.change(|jobs, core| Ok(jobs.engine.take_uploads(core.now.time, 64, |_| true)));
    let uploads = orders.expect("a leader").into_iter().flat_map(|order| order.uploads);
    assert_eq!(uploads.map(|upload| upload.is_lent).collect::<Vec<_>>(), [true]);
}

#[test]
fn a_starved_task_stays_until_another_node_lends_and_then_starts_there() {
    let mut world = with_starved(descriptions::task("long", "compute"));
    let launches = |world: &World| [0, 1].map(|node| world.agents[node].launched.len());
    assert_eq!(launches(&world), [1, 0]);
    world.agents[1].node_report = lending(20);
    pass(&mut world, 60);
    assert_eq!(launches(&world), [1, 1]);
}

#[test]
fn the_output_of_an_array_is_gathered_until_it_finishes() {
    let mut world = world(1);
    let array = JobTask { max_running: 1, ..descriptions::array(40, BRIEF) };
    submit(&mut world, "many", array, None);
    let mut sizes = Vec::new();
    while !job(&world, 1).is_finished() {
        world.advance().expect("a step");
        let answered = world.leader.change(|jobs, core| {
            for order in jobs.engine.take_uploads(core.now.time, 64, |_| true) {
                sizes.push(order.uploads.len());
                let answers = vec![Uploaded::Output(None); order.uploads.len()];
                jobs.engine.uploaded(core.now, order, answers);
            }
            Ok(())
        });
        answered.expect("a leader");
    }
    assert_eq!(sizes.iter().sum::<usize>(), 40);
    assert!((2..=world.now.as_secs() / 5 + 1).contains(&(sizes.len() as u64)), "{sizes:?}");
}
