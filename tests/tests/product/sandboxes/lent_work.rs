//! What a colleague's lent job can do on a server that only lends, and what the server's settings refuse.

use headroom_proto::v1::{FrameworkInfo, TaskState};
use headroom_tests::{
    Cluster, Done, Framework, Settings, SmallDisk, Started, Workspace, can_run, task, wait_until,
};
use nix::sys::signal::Signal;
use std::{
    fs,
    net::TcpListener,
    os::unix::fs::PermissionsExt as _,
    path::Path,
    process::{self, Command},
};

/// Some CPUs are idle whatever else runs, and no task is preempted for a lack of them.
const LENDS: &str = "lend_only = true\ncpus = 64.0\nreclaim = \"off\"\n";

/// Starts `headroom run` with a token, as people on other machines do.
fn start(cluster: &Cluster, flags: &[&str], line: &str) -> Started {
    let path = |name| cluster.workspace.path().join(name);
    if !path("token").exists() {
        let token = ["token", "create", "colleague", "--role", "*", "--user", "nobody"];
        fs::write(path("token"), cluster.expect_success(&token)).expect("written");
        fs::write(path("ca.pem"), cluster.expect_success(&["ca"])).expect("written");
    }
    let mut command = cluster.command(&["run", "--revocable", "-u", "nobody"]);
    if !flags.contains(&"-m") {
        command.args(["-m", "64MiB"]);
    }
    command.args(flags).args(["--", "sh", "-c", line]);
    command.env("HEADROOM_CREDENTIAL", path("token")).env("HEADROOM_CA", path("ca.pem"));
    Started::new(command, cluster.workspace.path())
}

fn run(cluster: &Cluster, line: &str) -> Done {
    start(cluster, &[], line).done()
}

fn start_named(cluster: &Cluster, name: &str, line: &str) -> Started {
    let mut run =
        start(cluster, &["--name", name], &format!("{line}; echo ready; exec sleep 1000"));
    wait_until("the task is ready", || {
        assert!(!run.has_ended(), "{}", run.err());
        run.out().contains("ready")
    });
    cluster.wait_for_state(name, "running");
    run
}

fn sees_only_what_it_may(cluster: &Cluster, node: &Path) {
    let at = node.display();
    let secret = run(cluster, &format!("cat {at}/app.env"));
    assert!(secret.out.is_empty() && secret.err.contains("app.env is hidden"), "{secret:?}");
    let written = run(cluster, &format!("cat {at}/readme; touch {at}/new"));
    assert!(written.out == "public" && written.err.contains("writable_paths"), "{written:?}");
    let shared = run(cluster, &format!("touch {at}/shared/new ~/own && getent hosts localhost"));
    assert!(shared.code == 0 && node.join("shared/new").exists(), "{shared:?}");
    assert_eq!(run(cluster, "find /home /root -mindepth 1").out, "");

    let mut service = Command::new("sh");
    service.args(["-c", "read line", "--password=word"]).stdin(process::Stdio::piped());
    let mut service = service.spawn().expect("a service");
    let listed = run(cluster, "cat /proc/[0-9]*/cmdline");
    assert!(listed.out.contains("cmdline") && !listed.out.contains("--password"), "{listed:?}");
    service.wait().expect("it exits without its input");
}

/// The script comes from the server of `headroom run`, which is on this machine too.
fn reaches_only_allowed_ports(cluster: &Cluster, [service, proxy]: [u16; 2]) {
    let script = "for port; do : <> /dev/tcp/127.0.0.1/$port && echo $port; done";
    let script = cluster.workspace.write("connect.sh", script).display().to_string();
    let done =
        start(cluster, &["--upload", &script], &format!("bash connect.sh {service} {proxy}"))
            .done();
    assert!(done.out == format!("{proxy}\n") && done.err.contains("not permitted"), "{done:?}");
}

fn leaves_nothing_behind(cluster: &Cluster) {
    let name = format!("left-by-{}", process::id());
    let line =
        format!("for d in /tmp /var/tmp /dev/shm; do echo x > $d/{name}; done; ipcmk -M 4242");
    assert_eq!(run(cluster, &line).code, 0);
    for dir in ["/tmp", "/var/tmp", "/dev/shm"] {
        assert!(!Path::new(dir).join(&name).exists(), "{dir}");
    }
    assert!(!fs::read_to_string("/proc/sysvipc/shm").expect("segments").contains(" 4242 "));
    wait_until("its temporary files are deleted", || {
        let mut find = Command::new("find");
        find.arg(cluster.workspace.state()).args(["-name", &name]);
        find.output().expect("find").stdout.is_empty()
    });
}

fn is_entered_by_exec(cluster: &mut Cluster, settings: &Settings, node: &Path) {
    let host = start_named(cluster, "host", "echo inside > /tmp/note");
    cluster.kill_agent();
    cluster.start_agent(settings, &[]);
    wait_until("the next agent answers", || cluster.headroom(&["exec", "host", "true"]).code == 0);
    let line = format!("cat /tmp/note /proc/2/comm {}/app.env; exit 3", node.display());
    for user in ["nobody", "root"] {
        let done = cluster.headroom(&["exec", "-u", user, "host", "sh", "-c", &line]);
        assert_eq!((done.code, &*done.out), (3, "inside\nsleep\n"), "{done:?}");
    }
    let file = cluster.workspace.write("sent", "copied");
    cluster.expect_success(&["cp", &file.display().to_string(), "host:."]);
    assert_eq!(cluster.expect_success(&["exec", "host", "cat", "sent"]), "copied");

    let count = || cluster.workspace.cgroups.task_pids().len();
    let session = cluster.start(&["exec", "host", "sh", "-c", "sleep 1000 & wait"]);
    wait_until("the command runs", || count() == 3);
    session.signal(Signal::SIGKILL);
    wait_until("it has gone with its caller", || count() == 1);
    host.signal(Signal::SIGTERM);
    let _ = host.done();
}

#[test]
fn a_lent_task_from_elsewhere_is_isolated_and_a_local_one_is_not() {
    if !can_run() {
        return;
    }
    let node = tempfile::tempdir_in("/var/lib").expect("a directory");
    let (node, at) = (node.path(), node.path().display());
    fs::write(node.join("app.env"), "secret").expect("a file");
    fs::write(node.join("readme"), "public").expect("a file");
    fs::create_dir(node.join("shared")).expect("a directory");
    for dir in [node, &node.join("shared")] {
        fs::set_permissions(dir, fs::Permissions::from_mode(0o777)).expect("permissions");
    }
    let paths = format!(
        "readable_paths = ['{at}']\nhidden_paths = ['{at}/app.env']\nwritable_paths = ['{at}/shared']\n"
    );
    let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("a port"));
    let [service, proxy] = listeners.each_ref().map(|it| it.local_addr().expect("bound").port());
    let ports = format!("allowed_host_ports = [{proxy}]\n");
    let settings = Settings::quick().agent(LENDS).agent(&paths).agent(&ports);
    let mut cluster = Cluster::start_separately(&settings);
    sees_only_what_it_may(&cluster, node);
    reaches_only_allowed_ports(&cluster, [service, proxy]);
    leaves_nothing_behind(&cluster);
    is_entered_by_exec(&mut cluster, &settings, node);

    let line = format!("cat {at}/app.env; echo $HEADROOM_LOCAL_PROOF");
    assert_eq!(cluster.run(&["--revocable", "--", "sh", "-c", &line]).out, "secret\n");
    // It has a token, but was started on the node.
    let here = start(&cluster, &["--here"], &line).done();
    assert_eq!(here.out, "secret\n", "{here:?}");
    let guessed = start(&cluster, &["--env", "HEADROOM_LOCAL_PROOF=guess"], &line).done();
    assert_eq!(guessed.out, "\n");
}

#[test]
fn lent_tasks_leave_the_node_its_disk_and_its_processes() {
    if !can_run() {
        return;
    }
    let workspace = Workspace::new();
    let Some(disk) = SmallDisk::mount(workspace.path().join("disk"), 200) else { return };
    let bounds = "lent_disk_floor_mib = 100\nlent_pids_limit = 12\n";
    let settings = Settings::quick().agent(LENDS).agent(bounds);
    let cluster = Cluster::up_in(&settings, workspace, disk.path().join("state"));
    let write = |mib: u32, file: &str| format!("head -c {mib}M /dev/zero > {file}");

    let deleted = "exec 3> file; rm file; head -c 20M /dev/zero >&3; sleep 1000";
    let over = start(&cluster, &["--disk", "10MiB", "--name", "over"], deleted).done();
    assert!(over.code != 0 && over.err.contains("disk request of 10 MiB"), "{over:?}");
    assert_eq!(cluster.task("over")["state"], "failed");

    let small = start_named(&cluster, "small", &write(10, "file"));
    let line = format!("{}; {}; sleep 1000", write(50, "file"), write(50, "/var/tmp/file"));
    // The disk is a tmpfs, so its files count as the task's memory.
    let large = start(&cluster, &["--name", "large", "-m", "192MiB"], &line);
    wait_until("the largest writer is preempted", || {
        let log = fs::read_to_string(cluster.workspace.path().join("up.log")).unwrap_or_default();
        log.lines().any(|line| line.contains("Preempted") && line.contains("large"))
    });
    drop(large);
    wait_until("its space is free", || {
        let found = nix::sys::statvfs::statvfs(disk.path()).expect("the disk");
        found.blocks_available() * found.fragment_size() > 180 << 20
    });
    assert_eq!(cluster.task("small")["state"], "running");

    let _many = start_named(&cluster, "many", "for i in 1 2 3 4 5 6; do sleep 1000 & done; true");
    let more = run(&cluster, "for i in 1 2 3 4 5 6; do sleep 1000 & done");
    assert!(more.code != 0 && more.err.contains("fork"), "{more:?}");
    drop(small);
}

/// The allocator places by the framework's user, and lets an operator's task name another one.
#[tokio::main(flavor = "current_thread")]
async fn the_agent_refuses_root(cluster: &Cluster) {
    let info = FrameworkInfo { name: "mixed".into(), user: "nobody".into(), ..<_>::default() };
    let mut framework = Framework::subscribe(cluster.address(), info).await.expect("subscribed");
    let mut as_root = task("placed", super::small(), "true");
    as_root.command.as_mut().expect("a command").user = "0".into();
    let offer = framework.offer(0.1).await;
    framework.accept(&offer, vec![as_root]).await.expect("accepted");
    let status = framework.update().await;
    assert!(
        status.state() == TaskState::Failed && status.message.contains("allow_root"),
        "{status:?}"
    );
}

#[test]
fn a_node_refuses_users_and_docker_and_gets_no_such_work() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::start_separately(&Settings::quick());
    let _older = cluster.run_named("older", &["-u", "daemon", "-c", "0.1", "--", "sleep", "1000"]);
    cluster.kill_agent();
    let settings = Settings::quick().agent("allowed_users = ['nobody']\nallow_root = false\n");
    cluster.start_agent(&settings, &[]);
    wait_until("the next agent answers", || {
        cluster.headroom(&["exec", "older", "true"]).err.contains("allowed_users")
    });
    let _allowed =
        cluster.run_named("allowed", &["-u", "65534", "-c", "0.1", "--", "sleep", "1000"]);
    for (name, flags, setting) in [
        ("as-root", ["--user", "root"], "allow_root"),
        ("as-daemon", ["--user", "daemon"], "allowed_users"),
        ("in-docker", ["--docker", "image"], "allow_docker"),
    ] {
        let _waiting =
            cluster.start(&[&["run", "--name", name], &flags[..], &["--", "true"]].concat());
        wait_until(setting, || cluster.headroom(&["why", name]).out.contains(setting));
    }
    the_agent_refuses_root(&cluster);
    let done = cluster.headroom(&["exec", "-u", "root", "allowed", "true"]);
    assert!(done.code != 0 && done.err.contains("allow_root"), "{done:?}");
}
