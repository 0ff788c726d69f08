//! Checks, signals and time limits of tasks in Docker containers, with a real daemon.

use std::fs;

use headroom_proto::v1::{
    Check, Command, Container, DockerContainer, DockerNetwork, FrameworkInfo, HealthCheck,
    HttpCheck, Reason, Resources, TaskInfo, TaskState, TaskStatus, TcpCheck, check, check_status,
    container,
};
use headroom_tests::{Cluster, Docker, Framework, IMAGE, Settings, can_run, task, wait_until};

/// Starts a node with Docker and a framework. Returns none if the test cannot run here.
async fn start(flags: &[&'static str]) -> Option<(Docker, Cluster, Framework)> {
    let docker = can_run().then(|| Docker::start(flags))??;
    let cluster = Cluster::up(&docker.settings(Settings::quick()));
    let info = FrameworkInfo { name: "checks".into(), ..Default::default() };
    let framework = Framework::subscribe(cluster.address(), info).await.expect("in");
    Some((docker, cluster, framework))
}

fn inside(name: &str, network: DockerNetwork, line: &str) -> TaskInfo {
    let docker =
        DockerContainer { image: IMAGE.into(), network: network.into(), ..Default::default() };
    let container = Container { kind: Some(container::Kind::Docker(docker)) };
    let small = Resources { cpus: 0.1, memory_mib: 64.0, ..Default::default() };
    TaskInfo { container: Some(container), ..task(name, small, line) }
}

fn check_of(kind: check::Kind) -> Check {
    Check {
        kind: Some(kind),
        delay_ms: Some(0),
        interval_ms: Some(50),
        timeout_ms: Some(10_000),
        tolerance: None,
    }
}

fn command(line: &str) -> check::Kind {
    check::Kind::Command(Command { shell: line.into(), ..Default::default() })
}

/// Failures count after the first success, or after `grace_ms`.
fn health(check: Check, grace_ms: u64) -> Option<HealthCheck> {
    let (check, grace_ms) = (Some(check), Some(grace_ms));
    Some(HealthCheck { check, consecutive_failures: Some(2), grace_ms })
}

/// Reads updates of a running task until `is_so` holds for one.
async fn until(framework: &mut Framework, is_so: impl Fn(&TaskStatus) -> bool) {
    loop {
        let status = framework.update().await;
        assert_eq!(status.state(), TaskState::Running, "{status:?}");
        if is_so(&status) {
            return;
        }
    }
}

async fn last(framework: &mut Framework) -> TaskStatus {
    loop {
        let status = framework.update().await;
        if status.state() != TaskState::Running {
            return status;
        }
    }
}

async fn launch(framework: &mut Framework, task: TaskInfo) {
    let offer = framework.offer(0.1).await;
    framework.accept(&offer, vec![task]).await.expect("launched");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_health_check_command_runs_in_the_container_and_kills_an_unhealthy_task() {
    let Some((docker, cluster, mut framework)) = start(&[]).await else { return };
    let line = "echo well > $MESOS_SANDBOX/well; trap 'exit 3' TERM; while :; do sleep 0.1; done";
    let watch = command("echo looked >&2; test -e /marker && test -e $MESOS_SANDBOX/well");
    let health_check = health(check_of(watch), 60_000);
    let web = TaskInfo { health_check, ..inside("web", DockerNetwork::None, line) };
    launch(&mut framework, web).await;
    until(&mut framework, |status| status.healthy == Some(true)).await;
    let reported = cluster.sandbox_file("stderr").expect("the task's output");
    fs::remove_file(cluster.sandbox_file("well").expect("a sandbox")).expect("removed");
    let status = last(&mut framework).await;
    assert_eq!(status.state(), TaskState::Killed, "{status:?}");
    assert_eq!((status.reason(), status.healthy), (Reason::HealthCheck, Some(false)));
    assert_eq!(status.exit_code, Some(3), "the task got SIGTERM: {status:?}");
    // Its first moments, and its end: never a check that passes, nor a failure that repeats.
    let reported = fs::read_to_string(reported).expect("readable");
    assert!(
        reported.ends_with("check failed: looked\n") && reported.lines().count() <= 2,
        "{reported}"
    );

    // A check that hangs counts as failed, and its process is killed.
    let hangs = Check { timeout_ms: Some(300), ..check_of(command("sleep 1000")) };
    let slow = TaskInfo {
        health_check: health(hangs, 0),
        kill_grace_ms: Some(100),
        ..inside("slow", DockerNetwork::None, "exec sleep 1000")
    };
    launch(&mut framework, slow).await;
    let status = last(&mut framework).await;
    assert_eq!((status.state(), status.reason()), (TaskState::Killed, Reason::HealthCheck));
    drop(framework);
    cluster.wait_until_empty();
    wait_until("no container is left", || docker.containers().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn network_checks_run_in_the_containers_network() {
    let Some((docker, cluster, mut framework)) = start(&[]).await else { return };
    // On the node, nothing listens on this port: 127.0.0.1 is the container's own.
    let line = "echo well > /tmp/index.html; exec busybox httpd -f -h /tmp -p 127.0.0.1:31999";
    let http = HttpCheck { port: 31_999, path: "/index.html".into(), ..Default::default() };
    let tcp = TcpCheck { port: 31_999, ..Default::default() };
    let web = TaskInfo {
        check: Some(check_of(check::Kind::Http(http))),
        health_check: health(check_of(check::Kind::Tcp(tcp)), 60_000),
        kill_grace_ms: Some(100),
        max_completion_ms: Some(15_000),
        ..inside("web", DockerNetwork::None, line)
    };
    launch(&mut framework, web).await;
    let answered = |status: &TaskStatus| {
        let found = status.check.as_ref().and_then(|check| check.kind);
        matches!(found, Some(check_status::Kind::Http(http)) if http.status_code == Some(200))
    };
    until(&mut framework, |status| status.healthy == Some(true) && answered(status)).await;
    let status = last(&mut framework).await;
    assert_eq!((status.state(), status.reason()), (TaskState::Failed, Reason::MaxCompletionTime));
    drop(framework);
    cluster.wait_until_empty();
    wait_until("no container is left", || docker.containers().is_empty());
}

#[tokio::test]
async fn a_signal_for_the_program_reaches_its_container() {
    let Some((_docker, cluster, _)) = start(&[]).await else { return };
    let line = "trap 'echo saved; exit 4' USR1; echo ready; while :; do sleep 0.1; done";
    let run = cluster.run_named("saves", &["--docker", IMAGE, "--", "sh", "-c", line]);
    wait_until("the task is ready", || run.out().contains("ready"));
    run.signal(nix::sys::signal::Signal::SIGUSR1);
    let done = run.done();
    assert_eq!((done.code, done.out.as_str()), (4, "ready\nsaved\n"), "{done:?}");
}

#[test]
fn a_container_is_warned_of_its_time_limit_and_goes_on_from_its_checkpoint() {
    let Some(docker) = can_run().then(|| Docker::start(&[])).flatten() else { return };
    let cluster = Cluster::up(&docker.settings(Settings::quick()));
    let script = "cd /mnt/mesos/sandbox/state; trap 'echo saved > n; exit 85' USR1; [ ! -e n ] || exec cat n; sleep 600 & wait";
    let flags =
        ["--checkpoint", "state", "--max-time", "10m", "--signal", "USR1@590", "--docker", IMAGE];
    let done = cluster.run(&[&flags[..], &["--", "sh", "-c", script]].concat());
    assert_eq!((done.code, &*done.out), (0, "saved\n"), "{done:?}");
}
