//! Networks and image registries of Docker tasks, with a real daemon, a bridge and a registry.

use std::{fs, net::TcpStream, time::Duration};

use headroom_tests::{
    Cluster, Docker, Done, IMAGE, Registry, Settings, Started, can_run, try_get, wait_for,
    wait_until,
};
use nix::sys::signal::Signal;

/// Serves `well` on port 8080, and prints the node's port that leads there.
const SERVES: &str = "echo well > /tmp/index.html; echo port $PORT0 name $(hostname); \
                      exec busybox httpd -f -h /tmp -p 8080";

fn start() -> Option<(Docker, Cluster)> {
    let docker = can_run().then(|| Docker::start_bridged(&[])).flatten()?;
    let cluster = Cluster::start_separately(&docker.settings(Settings::quick()));
    Some((docker, cluster))
}

fn empty(docker: &Docker, cluster: &Cluster) {
    cluster.wait_until_empty();
    wait_until("no container is left", || docker.containers().is_empty());
}

fn end(run: Started) -> Done {
    run.signal(Signal::SIGINT);
    run.done()
}

fn served(address: &str) -> bool {
    // Docker accepts connections before the task does.
    try_get(address, "/index.html").is_ok_and(|answer| answer == (200, b"well\n".to_vec()))
}

/// The agent's records of the container's addresses.
fn addresses(cluster: &Cluster) -> String {
    let containers = cluster.workspace.state().join("agent/meta/containers");
    let found = fs::read_dir(containers).expect("a directory").flatten();
    let reported = found.filter_map(|dir| fs::read_to_string(dir.path().join("network.json")).ok());
    reported.collect()
}

#[test]
fn a_published_port_stays_open_while_the_agent_restarts() {
    let Some((docker, mut cluster)) = start() else { return };
    let line = ["--network", "bridge", "--publish", "8080", "--docker-parameter", "hostname=web"];
    // The kernel ignores SIGTERM for the first process of a container that does not handle it.
    let line = [&["--grace", "200ms"][..], &line].concat();
    let line = [&line[..], &["--docker", IMAGE, "--", "sh", "-c", SERVES]].concat();
    let web = cluster.run_named("web", &line);
    wait_until("the task prints its port", || web.out().contains("name"));
    let text = web.out();
    let port = text.split(' ').nth(1).expect("a port").to_owned();
    assert!(text.contains("name web"), "{text}");
    let (outside, inside) = (format!("127.0.0.1:{port}"), addresses(&cluster));
    wait_until("the task serves HTTP", || served(&outside));
    let own = inside.split('"').find(|word| word.starts_with("10.213.")).expect("an address");
    assert!(served(&format!("{own}:8080")), "{inside}");
    cluster.kill_agent();
    cluster.start_agent(&docker.settings(Settings::quick()), &[]);
    cluster.wait_until_connected();
    cluster.wait_for_state("web", "running");
    assert!(served(&outside) && addresses(&cluster) == inside);
    let _ = end(web);
    wait_until("the port is free again", || TcpStream::connect(&outside).is_err());
    empty(&docker, &cluster);
}

#[test]
fn a_container_joins_a_docker_network_by_name() {
    let Some((docker, cluster)) = start() else { return };
    let _ = docker.run(&["network", "create", "--subnet=10.214.0.0/24", "blue"]);
    let line =
        ["--network", "blue", "--grace", "200ms", "--docker", IMAGE, "--", "sh", "-c", SERVES];
    let web = cluster.run_named("web", &line);
    let own = wait_for("its address", || {
        addresses(&cluster).split('"').find(|word| word.starts_with("10.214.")).map(str::to_owned)
    });
    wait_until("the task serves HTTP", || served(&format!("{own}:8080")));
    let _ = end(web);
    let line = ["--network", "no-such", "--docker", IMAGE, "--", "true"];
    let done = cluster.run(&line);
    assert_eq!(done.code, 125, "{done:?}");
    assert!(done.err.contains("no-such"), "{done:?}");
    empty(&docker, &cluster);
    let _ = docker.run(&["network", "rm", "blue"]);
}

#[test]
fn a_volume_mounts_a_directory_of_the_sandbox() {
    let Some(docker) = can_run().then(|| Docker::start(&[])).flatten() else { return };
    let cluster = Cluster::up(&docker.settings(Settings::quick()));
    let volume = "work:/work";
    let line = "echo kept > /work/file; cat $MESOS_SANDBOX/work/file";
    let done = cluster.run(&["--docker", IMAGE, "--volume", volume, "--", "sh", "-c", line]);
    assert_eq!((done.code, done.out.as_str()), (0, "kept\n"), "{done:?}");
    empty(&docker, &cluster);
}

#[test]
fn a_task_is_reported_as_running_until_a_crashed_docker_returns() {
    let Some(mut docker) = can_run().then(|| Docker::start(&[])).flatten() else { return };
    let cluster = Cluster::up(&docker.settings(Settings::quick()));
    let run = cluster.run_named("task", &["--docker", IMAGE, "--", "sleep", "1000"]);
    docker.crash();
    std::thread::sleep(Duration::from_millis(500));
    assert_eq!(cluster.task("task")["state"], "running");
    // Without --live-restore, the new daemon ends the container and reports its exit code.
    docker.start_again();
    let done = run.done();
    assert_eq!(done.code, 137, "{done:?}");
    let task = cluster.task("task");
    assert_eq!((&task["state"], &task["reason"]), (&"failed".into(), &"command_failed".into()));
    empty(&docker, &cluster);
}

#[test]
fn images_are_pulled_with_the_tasks_or_the_agents_credentials() {
    let Some(docker) = can_run().then(|| Docker::start(&[])).flatten() else { return };
    let Some(registry) = Registry::start() else { return };
    let image = format!("{}/team/app:1", registry.address());
    let config = registry.config();
    let _ = docker.run(&["tag", IMAGE, &image]);
    let _ = docker.run(&["--config", &config.display().to_string(), "push", &image]);
    let _ = docker.run(&["rmi", &image]);
    let pull = ["--docker", &image, "--", "cat", "/marker"];

    let cluster = Cluster::up(&docker.settings(Settings::quick()));
    let done = cluster.run(&[&["--name", "nobody"][..], &pull].concat());
    assert_eq!(done.code, 125, "{done:?}");
    assert!(done.err.contains("no basic auth credentials"), "{done:?}");
    // The task brings its own credentials.
    let given = cluster.workspace.write(".dockercfg", &registry.credentials());
    let uri = given.display().to_string();
    let done = cluster.run(&[&["--name", "somebody", "--uri", &uri][..], &pull].concat());
    assert_eq!((done.code, done.out.as_str()), (0, "in the image\n"), "{done:?}");
    let _ = docker.run(&["rmi", &image]);
    empty(&docker, &cluster);
    drop(cluster);

    // The agent has the credentials.
    let reported = format!("docker_config = {:?}\n", config.join("config.json"));
    let cluster = Cluster::up(&docker.settings(Settings::quick()).agent(&reported));
    let done = cluster.run(&pull);
    assert_eq!((done.code, done.out.as_str()), (0, "in the image\n"), "{done:?}");
    // `--pull` fetches the image although it is present.
    let done = cluster.run(&[&["--pull"][..], &pull].concat());
    assert_eq!((done.code, done.out.as_str()), (0, "in the image\n"), "{done:?}");
    empty(&docker, &cluster);
}
