//! A compose file on two machines of a closed cluster, each with its own network and Docker.

use std::{fs::File, sync::mpsc, thread, time::Instant};

use headroom_test_support::needs;
use headroom_tests::{
    Cluster, Daemon, Docker, IMAGE, Link, Network, Settings, Workspace, can_run, program, wait_for,
    wait_until,
};

/// `front` asks `api`, which asks `store`. Only `api` may run anywhere.
const CHAIN: &str = "\
name: chain
x-headroom: {spread: true}
x-all: &all {image: IMAGE, restart: always, stop_grace_period: 200ms}
services:
  front:
    <<: *all
    command: sleep 1000
    deploy: {placement: {constraints: [node.hostname == near]}}
  api:
    <<: *all
    command: sh -c 'busybox wget -qO /tmp/index.html http://store:81 && exec busybox httpd -f -p 80 -h /tmp'
    depends_on: [store]
    deploy: {update_config: {order: start-first}}
    healthcheck: {test: busybox wget -qO- http://127.0.0.1, interval: 200ms}
  store:
    <<: *all
    command: sh -c 'echo stored > /tmp/index.html; exec busybox httpd -f -p 81 -h /tmp'
    deploy: {placement: {constraints: [node.hostname == near]}}
";

/// Joins as the node `far`, and returns with its agent.
fn join(workspace: &Workspace, docker: &Docker, invitation: &str) -> Daemon {
    let mut command = program("headroom");
    command.args(["join", "--hostname", "far", "--state-dir"]).arg(workspace.state());
    command.args(["--cgroup-parent", workspace.cgroups.parent()]);
    command.arg("--docker-socket").arg(docker.socket());
    command.stdin(File::open(workspace.write("invitation", invitation)).expect("the file"));
    Daemon::start(command, &workspace.path().join("join.log"))
}

fn answers(cluster: &Cluster) -> bool {
    let ask = ["exec", "chain-front-1", "--", "busybox", "wget", "-qO-", "http://api"];
    cluster.headroom(&ask).out == "stored\n"
}

fn has_api(docker: &Docker) -> bool {
    !docker.run(&["ps", "--quiet", "--filter", "label=headroom.task=chain-api-1"]).is_empty()
}

#[test]
fn services_find_each_other_across_a_drain_and_the_loss_of_a_node() {
    needs!(Iproute2);
    if !can_run() {
        return;
    }
    let network = Network::new(1);
    let Some(near) = Docker::start_bridged(&[]) else { return };
    let listen = format!("{}:5050", Network::own_address(Link::Agents));
    let settings = near.settings(Settings { listen, ..Settings::quick() });
    let settings = settings.agent("hostname = \"near\"\n").allocator("agent_timeout = \"3s\"\n");
    let cluster = Cluster::up(&settings);
    let invited = cluster.headroom(&["invite", "--json"]).json();
    let invitation = invited["invitation"].as_str().expect("an invitation");
    let (lend, lent) = mpsc::channel();
    thread::scope(|scope| {
        let (_alive, ended) = mpsc::channel::<()>();
        let network = &network;
        scope.spawn(move || {
            network.there(0, move || {
                let far = Docker::start_bridged(&[]).expect("Docker");
                let workspace = Workspace::new();
                let _agent = join(&workspace, &far, invitation);
                lend.send(far).expect("the test");
                let _ = ended.recv();
            });
        });
        let far = lent.recv().expect("the other machine");
        wait_until("it has joined", || cluster.status()["agents"][1]["connected"] == true);
        moves(&cluster, network, &near, &far);
    });
}

fn moves(cluster: &Cluster, network: &Network, near: &Docker, far: &Docker) {
    let file = cluster.workspace.write("compose.yaml", &CHAIN.replace("IMAGE", IMAGE));
    cluster.expect_success(&["job", "run", &file.display().to_string()]);
    assert!(answers(cluster));
    let send_away = || {
        cluster.expect_success(&["deactivate", "near"]);
        cluster.expect_success(&["job", "restart", "chain", "api"]);
        wait_until("it runs on the other machine", || has_api(far) && !has_api(near));
        wait_until("it answers from there", || answers(cluster));
        cluster.expect_success(&["reactivate", "near"]);
    };
    send_away();
    assert_eq!(
        cluster.expect_success(&["exec", "chain-api-1", "cat", "/tmp/index.html"]),
        "stored\n"
    );
    cluster.expect_success(&["drain", "far"]);
    wait_until("it has left", || {
        let (was_there, has_arrived) = (has_api(far), has_api(near));
        assert!((was_there || has_arrived) && answers(cluster), "also while it moves");
        !was_there
    });
    wait_until("it is drained", || cluster.headroom(&["reactivate", "far"]).code == 0);

    send_away();
    network.cut(0, Link::Agents);
    let is_lost =
        || cluster.headroom(&["ps", "--all"]).out.contains("unreachable").then(Instant::now);
    let lost = wait_for("the node counts as lost", is_lost);
    wait_until("it answers again", || answers(cluster));
    println!("it answered {:?} after the loss", lost.elapsed());
    network.heal(0, Link::Agents);
    wait_until("the replaced instance ends", || !has_api(far));
    assert!(has_api(near) && answers(cluster));
    cluster.expect_success(&["job", "stop", "chain"]);
    cluster.wait_until_empty();
}
