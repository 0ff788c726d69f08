//! What tasks in Docker containers see of the node and keep there, with a real daemon.

use std::fs;

use headroom_proto::v1::{
    AcceptRequest, Command, Container, DockerContainer, DockerVolume, FrameworkInfo, Operation,
    Parts, Reservation, Reserved, Resources, TaskInfo, TaskState, Volume, container,
    operation::Operation as Kind,
};
use headroom_tests::{Cluster, Docker, Framework, IMAGE, Settings, can_run, task, wait_until};

const CPUS: f64 = 0.1;
const DISK_MIB: f64 = 50.0;

/// A node with Docker, or none where the test cannot run.
fn start() -> Option<(Docker, Cluster)> {
    let docker = can_run().then(|| Docker::start(&[])).flatten()?;
    let cluster = Cluster::up(&docker.settings(Settings::quick()));
    Some((docker, cluster))
}

fn empty(docker: &Docker, cluster: &Cluster) {
    cluster.wait_until_empty();
    wait_until("no container is left", || docker.containers().is_empty());
}

/// Runs `line` in a container; what it needs of the sandbox and the volume is in `docker`.
fn inside(name: &str, line: &str, docker: DockerContainer) -> TaskInfo {
    let docker = DockerContainer { image: IMAGE.into(), ..docker };
    let container = Container { kind: Some(container::Kind::Docker(docker)) };
    let small = Resources { cpus: CPUS, memory_mib: 64.0, ..Default::default() };
    TaskInfo { container: Some(container), ..task(name, small, line) }
}

fn part(volume: Option<Volume>) -> Reserved {
    Reserved {
        resources: Some(Resources { disk_mib: DISK_MIB, ..Default::default() }),
        reservations: vec![Reservation { role: "db".into(), ..Default::default() }],
        volume,
    }
}

/// Runs tasks one after the other, and returns how the last one ended.
async fn run(framework: &mut Framework, task: TaskInfo, operations: Vec<Operation>) -> TaskState {
    let offer = framework.offer(CPUS).await;
    let request = AcceptRequest {
        caller: Some(framework.caller.clone()),
        offer_ids: vec![offer.offer_id],
        tasks: vec![task],
        refuse_ms: Some(0),
        operations,
    };
    framework.client.accept(request).await.expect("launched");
    loop {
        let status = framework.update().await;
        if status.state() != TaskState::Running {
            println!("{status:?}");
            return status.state();
        }
    }
}

async fn subscribe(cluster: &Cluster) -> Framework {
    let info = FrameworkInfo { name: "db".into(), role: "db".into(), ..Default::default() };
    Framework::subscribe(cluster.address(), info).await.expect("in")
}

/// The way in which Marathon's documents keep a database: a persistent volume in the sandbox, and a volume of the
/// container that names it there.
#[tokio::test(flavor = "multi_thread")]
async fn a_persistent_volume_is_seen_where_the_task_wants_it() {
    let Some((docker, cluster)) = start() else { return };
    let mut framework = subscribe(&cluster).await;
    let (id, container_path) = ("v1".into(), "mysqldata".into());
    let kept = part(Some(Volume { id, container_path, ..Default::default() }));
    let uses = |name: &str, line: &str, path: &str| {
        let (host_path, container_path) = (path.into(), "/var/lib/mysql".into());
        let volume = DockerVolume { host_path, container_path, ..Default::default() };
        let docker = DockerContainer { volumes: vec![volume], ..Default::default() };
        let task = inside(name, line, docker);
        let resources = Resources { disk_mib: DISK_MIB, ..task.resources.clone().expect("some") };
        TaskInfo { resources: Some(resources), reserved: vec![kept.clone()], ..task }
    };
    let does = |kind: fn(Parts) -> Kind, part: Reserved| Operation {
        operation: Some(kind(Parts { parts: vec![part] })),
    };
    let made = vec![does(Kind::Reserve, part(None)), does(Kind::Create, kept.clone())];
    let writes = uses("one", "echo kept > /var/lib/mysql/file", "mysqldata");
    assert_eq!(run(&mut framework, writes, made).await, TaskState::Finished);
    let reads = "test $(cat /var/lib/mysql/file) = kept && \
                 test $(cat $MESOS_SANDBOX/mysqldata/file) = kept && \
                 echo deeper > /var/lib/mysql/deeper";
    let reads = uses("two", reads, "./mysqldata/");
    assert_eq!(run(&mut framework, reads, Vec::new()).await, TaskState::Finished);
    // A part of it, which is made.
    let part = uses("three", "echo part > /var/lib/mysql/part", "mysqldata/sub");
    assert_eq!(run(&mut framework, part, Vec::new()).await, TaskState::Finished);
    let volume = cluster.workspace.state().join("agent/volumes/db/v1");
    assert_eq!(fs::read_to_string(volume.join("sub/part")).expect("kept"), "part\n");
    assert_eq!(fs::read_to_string(volume.join("deeper")).expect("kept"), "deeper\n");
    drop(framework);
    empty(&docker, &cluster);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_of_docker_s_outlives_its_task() {
    let Some((docker, cluster)) = start() else { return };
    let mut framework = subscribe(&cluster).await;
    let uses = |name: &str, line: &str| {
        let (volume_name, container_path) = ("kept".into(), "/data".into());
        let volume = DockerVolume { volume_name, container_path, ..Default::default() };
        inside(name, line, DockerContainer { volumes: vec![volume], ..Default::default() })
    };
    let writes = uses("one", "echo kept > /data/file");
    assert_eq!(run(&mut framework, writes, Vec::new()).await, TaskState::Finished);
    let reads = uses("two", "test $(cat /data/file) = kept");
    assert_eq!(run(&mut framework, reads, Vec::new()).await, TaskState::Finished);
    drop(framework);
    empty(&docker, &cluster);
    assert_eq!(docker.run(&["volume", "rm", "kept"]), "kept");
}

/// As in Mesos: a framework's user is one of the node.
#[tokio::test(flavor = "multi_thread")]
async fn the_image_decides_who_runs_where_its_user_is_kept() {
    let Some((docker, cluster)) = start() else { return };
    docker.image_with("app:1", "USER 1234");
    let mut framework = subscribe(&cluster).await;
    let container = DockerContainer { runs_as_image_user: true, ..Default::default() };
    for (name, user) in [("one", "root"), ("two", "nobody")] {
        let mut task = inside(name, "test $(id -u) = 1234", container.clone());
        if let Some(Container { kind: Some(container::Kind::Docker(docker)) }) = &mut task.container
        {
            docker.image = "app:1".into();
        }
        let command = task.command.take().expect("a command");
        task.command = Some(Command { user: user.into(), ..command });
        assert_eq!(run(&mut framework, task, Vec::new()).await, TaskState::Finished, "{user}");
    }
    drop(framework);
    empty(&docker, &cluster);
}

#[test]
fn a_fetched_file_is_a_volume_and_paths_of_the_node_are_made() {
    let Some((docker, cluster)) = start() else { return };
    let given = cluster.workspace.write("app.conf", "fetched\n");
    let (uri, made) = (given.display().to_string(), cluster.workspace.path().join("made/here"));
    let at_node = format!("{}:/here", made.display());
    let line = ["--uri", &uri, "--volume", "app.conf:/etc/app.conf:ro", "--volume", &at_node];
    let command = ["--docker", IMAGE, "--", "sh", "-c", "cat /etc/app.conf; echo x > /here/file"];
    let done = cluster.run(&[&line[..], &command].concat());
    assert_eq!((done.code, done.out.as_str()), (0, "fetched\n"), "{done:?}");
    assert_eq!(fs::read_to_string(made.join("file")).expect("made"), "x\n");
    empty(&docker, &cluster);
}

#[test]
fn a_task_is_told_no_more_of_its_agent_than_by_mesos() {
    let Some((docker, cluster)) = start() else { return };
    let done = cluster.run(&["--docker", IMAGE, "--", "env"]);
    let names = done.out.lines().filter_map(|line| line.split_once('=')).map(|(name, _)| name);
    let mut ours: Vec<_> = names.filter(|name| name.starts_with("MESOS_")).collect();
    ours.sort_unstable();
    let right = ["MESOS_ALLOCATION_ROLE", "MESOS_CONTAINER_NAME", "MESOS_SANDBOX"];
    assert_eq!(ours, right, "{done:?}");
    empty(&docker, &cluster);
}
