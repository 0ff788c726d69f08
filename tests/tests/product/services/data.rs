//! No way to stop a service makes it start on an empty volume.

use super::{Shop, container};
use crate::callers::Person;
use headroom_tests::{Daemon, Docker, IMAGE, Settings, Workspace, wait_until};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use std::{collections::BTreeSet, fs};

/// Each start adds a line to each volume. The image of `cache` has `VOLUME /data`.
const NOTES: &str = "\
services:
  db: {<<: *base, restart: always, command: sh -c 'echo >> /data/shop-db-1; exec sleep 1000', volumes: ['data:/data']}
  cache:
    {<<: *base, image: cache, restart: always, command: sh -c 'echo >> /data/shop-cache-1; exec sleep 1000', environment: [V=1]}
volumes: {data: }
";

/// The node `far`, with a Docker of its own.
struct Far {
    agent: Option<Daemon>,
    docker: Docker,
    workspace: Workspace,
}

impl Far {
    fn start_agent(&mut self, shop: &Shop) {
        let settings = self.docker.settings(Settings::quick()).agent("hostname = \"far\"\n");
        let command = shop.cluster.agent_command(&settings, "far", self.workspace.cgroups.parent());
        self.agent = Some(Daemon::start(command, &self.workspace.path().join("agent.log")));
        wait_until("it has joined", || {
            shop.headroom(&["why", "far"]).out.contains("accepts new tasks")
        });
    }

    /// As a power cut: nobody sees the containers exit.
    fn lose_power(&mut self, shop: &Shop) {
        self.agent.take().expect("an agent").kill();
        let state = shop.cluster.workspace.state().join("far").display().to_string();
        for entry in fs::read_dir("/proc").expect("processes").flatten() {
            let line = fs::read(entry.path().join("cmdline")).unwrap_or_default();
            let cgroup = fs::read_to_string(entry.path().join("cgroup")).unwrap_or_default();
            let is_there = String::from_utf8_lossy(&line).contains(&state)
                || cgroup.contains(&format!("/{}/supervisors", self.workspace.cgroups.parent()));
            if let Some(pid) =
                entry.file_name().to_str().and_then(|pid| pid.parse().ok()).filter(|_| is_there)
            {
                let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
            }
        }
        let running = self.docker.run(&["ps", "--quiet"]);
        let _ = self.docker.run(&[&["kill"][..], &Vec::from_iter(running.lines())].concat());
        wait_until("it counts as lost", || shop.ok(&["why", "far"]).contains("is lost"));
    }
}

/// Waits until the task runs, and its only volume has a line for each start.
fn has_started(docker: &Docker, task: &str, times: usize) {
    wait_until(&format!("start {times} of {task}"), || {
        let volumes =
            fs::read_dir(docker.socket().with_file_name("data/volumes")).expect("volumes");
        let read =
            |volume: fs::DirEntry| fs::read_to_string(volume.path().join("_data").join(task)).ok();
        Vec::from_iter(volumes.flatten().filter_map(read)) == ["\n".repeat(times)]
            && !container(docker, task).is_empty()
    });
}

#[test]
fn data_outlives_a_crash_a_change_a_stop_and_the_loss_of_its_node() {
    let settings = Settings::quick().allocator("agent_timeout = \"3s\"\nagent_loss_limit = 1\n");
    let Some(mut shop) = Shop::start(settings.clone()) else {
        return;
    };
    let docker = Docker::start_bridged(&[]).expect("a second Docker");
    let mut far = Far { agent: None, docker, workspace: Workspace::new() };
    [&shop.docker, &far.docker]
        .iter()
        .for_each(|docker| docker.image_with("cache", "VOLUME /data"));
    far.start_agent(&shop);
    shop.write(NOTES);
    shop.ok(&["job", "run", "--node", "far"]);
    has_started(&far.docker, "shop-cache-1", 1);

    let _ = far.docker.run(&["kill", &container(&far.docker, "shop-cache-1")]);
    has_started(&far.docker, "shop-cache-1", 2);
    shop.write(&NOTES.replace("V=1", "V=2"));
    shop.ok(&["job", "run", "--detach"]);
    has_started(&far.docker, "shop-cache-1", 3);

    shop.write(&NOTES.replace("'data:/data'", "'data:/data', './compose.yaml:/settings:ro'"));
    shop.refuses("it runs on far");
    has_started(&far.docker, "shop-db-1", 1);

    shop.write(NOTES);
    shop.ok(&["job", "stop"]);
    assert_eq!(far.docker.containers(), [""; 0], "it has waited");
    wait_until("the history has it", || shop.ok(&["job", "history", "shop"]).contains("shop-db-1"));
    let _ = shop.docker.run(&["volume", "create", "shop_data"]);
    assert!(shop.refuses("the volume shop_data is on").contains("far"));
    let _ = shop.docker.run(&["volume", "rm", "shop_data"]);
    shop.ok(&["job", "run"]);
    has_started(&far.docker, "shop-db-1", 2);

    far.lose_power(&shop);
    far.start_agent(&shop);
    has_started(&far.docker, "shop-db-1", 3);
    has_started(&far.docker, "shop-cache-1", 5);

    // The allocator that stops the job has never seen it run.
    far.lose_power(&shop);
    shop.cluster.kill_allocator();
    fs::remove_dir_all(shop.cluster.workspace.state().join("allocator/ended"))
        .expect("its history");
    shop.cluster.start_allocator(&settings);
    shop.cluster.wait_until_connected();
    shop.ok(&["job", "stop"]);
    wait_until("the history has it", || shop.ok(&["job", "history", "shop"]).contains("shop-db-1"));
    shop.refuses("cannot tell whether far has data");
    assert_eq!(shop.docker.run(&["volume", "ls", "--quiet"]), "", "nothing has started here");
}

#[test]
fn a_caller_who_may_not_use_docker_is_told_so_and_not_that_the_node_is_lost() {
    let Some(shop) = Shop::start(Settings::quick()) else { return };
    shop.docker.image_with("cache", "VOLUME /data");
    shop.write(NOTES);
    shop.ok(&["job", "run"]);
    has_started(&shop.docker, "shop-db-1", 1);
    shop.ok(&["job", "stop"]);
    wait_until("the history has it", || shop.ok(&["job", "history", "shop"]).contains("shop-db-1"));
    // A cluster's only node is chosen whatever it answers.
    let docker = Docker::start_bridged(&[]).expect("a second Docker");
    let mut far = Far { agent: None, docker, workspace: Workspace::new() };
    far.start_agent(&shop);

    let file = shop.cluster.workspace.path().join("shop/compose.yaml").display().to_string();
    let done = Person::at(&shop.cluster).headroom(&["job", "run", &file]);
    assert!(done.code != 0 && done.err.contains("may not use Docker"), "{done:?}");
}

#[test]
fn a_project_moves_from_docker_compose_with_its_anonymous_volumes() {
    let Some(shop) = Shop::start(Settings::quick()) else { return };
    shop.docker.image_with("cache", "VOLUME /data");
    let labels = ["project=shop", "service=cache", "container-number=1"]
        .map(|it| format!("--label=com.docker.compose.{it}"));
    let start = [
        "run",
        "--detach",
        "--network=none",
        "--name=composed",
        &labels[0],
        &labels[1],
        &labels[2],
        "cache",
    ];
    let _ = shop.docker.run(&[&start[..], &["sleep", "1000"]].concat());
    let _ = shop.docker.run(&["exec", "composed", "sh", "-c", "echo >> /data/shop-cache-1"]);
    shop.write(NOTES);
    shop.refuses("docker compose down");
    let _ = shop.docker.run(&["rm", "--force", "composed"]);
    shop.ok(&["job", "run"]);
    has_started(&shop.docker, "shop-cache-1", 2);

    // The agent keeps the rule too, at each start.
    let _ = shop.docker.run(&[
        "run",
        "-d",
        "--network=none",
        "--name=writer",
        "-v=shop_data:/d",
        IMAGE,
        "sleep",
        "1000",
    ]);
    shop.refuses("writer on");
    shop.ok(&["job", "restart", "db"]);
    wait_until("it is refused", || {
        shop.ok(&["ps", "--all", "--json"]).contains("writer writes its volume shop_data")
    });
    let _ = shop.docker.run(&["rm", "--force", "writer"]);
    has_started(&shop.docker, "shop-db-1", 2);
    shop.ok(&["job", "stop"]);
}

#[test]
fn a_service_waits_while_a_volume_that_it_has_used_is_missing() {
    let Some(mut shop) = Shop::start(Settings::quick()) else { return };
    shop.docker.image_with("cache", "VOLUME /data");
    shop.write(NOTES);
    shop.ok(&["job", "run"]);
    let tasks = ["shop-db-1", "shop-cache-1"];
    tasks.iter().for_each(|task| has_started(&shop.docker, task, 1));
    wait_until("the job has both on record", || {
        shop.ok(&["inspect", "shop", "--json"]).matches("used_volumes").count() == 2
    });
    shop.cluster.kill_allocator();
    for task in tasks {
        let _ = shop.docker.run(&["kill", &container(&shop.docker, task)]);
    }
    wait_until("the containers are gone", || shop.docker.containers().is_empty());
    for volume in shop.docker.run(&["volume", "ls", "--quiet"]).lines() {
        let _ = shop.docker.run(&["volume", "rm", volume]);
    }
    shop.cluster.start_allocator(&Settings::quick());
    for task in tasks {
        wait_until("it says why", || {
            shop.headroom(&["inspect", task, "--json"]).out.contains("no longer has it")
        });
    }
    assert_eq!(shop.docker.run(&["volume", "ls", "--quiet"]), "");
    // Also while the node is still trying the next start.
    let mut counts = BTreeSet::new();
    wait_until("they have failed again", || {
        let why = shop.headroom(&["why", "shop"]).out;
        assert!(why.contains("no longer has it"), "{why}");
        counts.extend(why.split_once("times").map(|(count, _)| count.to_owned()));
        counts.len() > 2
    });

    let _ = shop.docker.run(&["volume", "create", "shop_data"]);
    has_started(&shop.docker, "shop-db-1", 1);
    shop.ok(&["job", "stop"]);
    shop.ok(&["job", "run"]);
    has_started(&shop.docker, "shop-cache-1", 1);
}

/// Each start prints how many there were, and its host name. The first one deletes a file of the image.
const COUNTER: &str = "\
services:
  counter:
    <<: *base
    environment: [V=1]
    deploy: {restart_policy: {condition: any, delay: 1s}}
    command:
      - sh
      - -c
      - |
        echo >> /starts; starts=$$(wc -l < /starts)
        [ $$starts = 1 ] && busybox rm /marker
        echo $$starts $$(hostname) $$OF_IMAGE $$(ls /marker 2> /dev/null) > /state
        exec sleep 1000
";

#[test]
fn files_outside_of_volumes_outlive_crashes_but_no_change() {
    let settings = Settings::quick().allocator("agent_timeout = \"3s\"\nagent_loss_limit = 1\n");
    let Some(shop) = Shop::start(settings) else { return };
    let docker = Docker::start_bridged(&[]).expect("a second Docker");
    let mut far = Far { agent: None, docker, workspace: Workspace::new() };
    for docker in [&shop.docker, &far.docker] {
        docker.image_with("counter", "ENV OF_IMAGE=set");
    }
    let text = COUNTER.replace("environment", "image: counter\n    environment");
    let state = || shop.headroom(&["exec", "shop-counter-1", "cat", "/state"]).out;
    let until_start = |number: u32| {
        wait_until(&format!("start {number}"), || state().starts_with(&format!("{number} ")));
    };
    let crash = |docker: &Docker| docker.run(&["kill", &container(docker, "shop-counter-1")]);
    let saved = |docker: &Docker| {
        docker.run(&["images", "--all", "--quiet", "--filter=label=headroom.saved-files.agent"])
    };

    // Another node would do as well, and has more capacity.
    shop.write(&text);
    shop.ok(&["job", "run"]);
    far.start_agent(&shop);
    until_start(1);
    let first = state();
    // More often than an image has commits.
    for number in 2..=19 {
        crash(&shop.docker);
        until_start(number);
    }
    assert_eq!(state(), first.replacen('1', "19", 1));
    assert!(first.ends_with(" set\n"), "{first}");
    wait_until("the merged layers are gone", || saved(&shop.docker).lines().count() <= 3);
    shop.write(&text.replace("V=1", "V=2"));
    shop.ok(&["job", "run"]);
    until_start(1);
    crash(&shop.docker);
    until_start(2);
    shop.ok(&["job", "stop"]);
    wait_until("its saved files are gone", || saved(&shop.docker).is_empty());

    shop.ok(&["job", "run", "--node", "far"]);
    until_start(1);
    far.lose_power(&shop);
    far.start_agent(&shop);
    until_start(2);
    shop.ok(&["job", "stop"]);
}

#[test]
fn a_stop_first_service_leaves_a_drained_node_before_it_starts_on_another() {
    let Some(shop) = Shop::start(Settings::quick().agent("hostname = \"near\"\n")) else { return };
    let docker = Docker::start_bridged(&[]).expect("a second Docker");
    let mut far = Far { agent: None, docker, workspace: Workspace::new() };
    shop.write("services: {scheduler: {<<: *base, restart: always, command: sleep 1000}}");
    shop.ok(&["job", "run"]);
    far.start_agent(&shop);
    shop.ok(&["drain", "near"]);
    wait_until("it has moved", || !container(&far.docker, "shop-scheduler-1").is_empty());
    assert_eq!(container(&shop.docker, "shop-scheduler-1"), "");
    shop.ok(&["job", "stop"]);
}

#[test]
fn a_constraint_is_not_ignored_if_several_nodes_would_do() {
    let Some(shop) = Shop::start(Settings::quick()) else { return };
    let docker = Docker::start_bridged(&[]).expect("a second Docker");
    let mut far = Far { agent: None, docker, workspace: Workspace::new() };
    far.start_agent(&shop);
    let deploy = "{placement: {constraints: [node.hostname == far]}}";
    shop.write(&format!("services: {{db: {{<<: *base, command: sleep 1000, deploy: {deploy}}}}}"));
    let done = shop.headroom(&["job", "run"]);
    assert!(done.code == 2 && done.err.contains("count only with --spread"), "{done:?}");
    assert!(shop.ok(&["job", "run", "--node", "far"]).contains("running on far"));
    shop.ok(&["job", "stop"]);
}
