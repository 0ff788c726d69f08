//! The restart, update and placement keys of a Compose file's `deploy`.

use super::{job, pass, submit, world};
use crate::{descriptions, world::World};
use headroom_proto::v1::{DeployPolicy, JobTask};

fn instances(command: &str, policy: DeployPolicy) -> Vec<JobTask> {
    (0..6)
        .map(|number| JobTask {
            deploy: Some(policy),
            ..descriptions::instance(0, number, command)
        })
        .collect()
}

/// For each node.
fn serving(world: &World, command: &str) -> Vec<usize> {
    let nodes = world.agents.iter().map(|agent| agent.tasks.values());
    nodes
        .map(|tasks| tasks.filter(|task| task.serves() && task.command == command).count())
        .collect()
}

#[test]
fn an_update_replaces_instances_in_groups_with_a_pause() {
    for (parallelism, expected) in [(None, [1, 2, 3]), (Some(2), [2, 4, 6]), (Some(0), [6, 6, 6])] {
        let policy = DeployPolicy {
            update_parallelism: parallelism,
            update_delay_ms: Some(100_000),
            ..Default::default()
        };
        let mut world = world(1);
        let id = world
            .leader
            .submit("root", descriptions::framework(None, instances("old", policy)))
            .unwrap();
        pass(&mut world, 30);
        world
            .leader
            .submit("root", descriptions::framework(Some(id), instances("new", policy)))
            .unwrap();
        for count in expected {
            pass(&mut world, 90);
            assert_eq!([serving(&world, "new"), serving(&world, "old")], [[count], [6 - count]]);
        }
    }
}

#[test]
fn no_node_gets_more_instances_than_allowed_also_under_the_next_leader() {
    let policy = DeployPolicy { max_per_node: Some(2), ..Default::default() };
    let mut world = world(2);
    world.leader.submit("root", descriptions::framework(None, instances("web", policy))).unwrap();
    for _ in 0..5 {
        world.doom_leader();
        pass(&mut world, 60);
        assert_eq!(serving(&world, "web"), [2, 2]);
    }
}

#[test]
fn a_restart_waits_for_its_delay_and_a_long_run_renews_the_retries() {
    let policy = DeployPolicy {
        restart_delay_ms: Some(10_000),
        restart_window_ms: Some(20_000),
        ..Default::default()
    };
    let mut world = world(1);
    submit(
        &mut world,
        "web",
        JobTask { deploy: Some(policy), retries: 1, ..descriptions::task("web", "web") },
        None,
    );
    for runs_s in [30, 30, 30, 5] {
        pass(&mut world, runs_s);
        assert_eq!(serving(&world, "web"), [1]);
        world.agents[0].tasks.values_mut().for_each(|task| task.exit(1));
        pass(&mut world, 9);
        assert_eq!(serving(&world, "web"), [0]);
    }
    assert!(job(&world, 1).is_finished());
}
