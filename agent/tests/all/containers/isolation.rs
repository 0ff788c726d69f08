//! Lent and isolated containers: all that a task can do elsewhere works in them too.

use crate::support::{Bench, can_run, checked_by, exited, output, procs, shell, wait, wait_exit};
use headroom_agent_cgroups::Class;
use headroom_agent_core::exit::Outcome;
use headroom_agent_fetcher::Uri;
use headroom_agent_runtime::{
    containerizer::Container,
    containers::{
        Command, ContainerSpec, Isolation, Nesting, Outer, Shared, VolumeSpec, docker::Volume,
    },
    supervisor::landlock_abi,
};
use headroom_test_support::needs;
use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    net::TcpListener,
    os::{
        linux::net::SocketAddrExt as _,
        unix::fs::PermissionsExt as _,
        unix::net::{SocketAddr, UnixListener},
    },
    process, thread,
};

fn isolated(line: &str) -> ContainerSpec {
    let isolation = Isolation { hidden_paths: vec!["/run".into()], ..<_>::default() };
    ContainerSpec {
        class: Class::Revocable,
        user: Some("nobody".into()),
        no_new_privs: true,
        isolation: Some(isolation),
        ..shell(line)
    }
}

fn start(bench: &Bench, spec: &ContainerSpec) -> Container {
    let container = bench.containers.launch(spec).expect("launch");
    let is_ready = || output(&container, "stdout").contains("ready");
    assert!(wait(|| is_ready() || container.exit().is_ok_and(|exit| exit.is_some())));
    assert!(is_ready(), "{:?} {}", container.exit(), output(&container, "stderr"));
    container
}

fn succeeds(bench: &Bench, spec: &ContainerSpec) -> String {
    let (container, exit) = bench.run(spec);
    assert_eq!(exit.outcome, exited(0), "{}", output(&container, "stderr"));
    output(&container, "stdout")
}

/// A directory of the node that isolated tasks see.
fn visible_dir() -> tempfile::TempDir {
    let dir = tempfile::tempdir_in("/var/lib").expect("a directory");
    fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o777)).expect("permissions");
    dir
}

#[test]
fn exits_signals_and_grace_periods_are_those_of_any_task() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    assert_eq!(bench.run(&isolated("sleep 1000 & exit 7")).1.outcome, exited(7));
    assert_eq!(bench.run(&isolated("kill -SEGV $$")).1.outcome, Outcome::Signaled(11));

    let signalled = start(&bench, &isolated("echo ready; exec sleep 1000"));
    assert!(wait(|| !signalled.is_starting()));
    // As the next agent would.
    let adopted = bench.containers.adopt(signalled.dir(), None).expect("adopted");
    adopted.supervisor().expect("it runs").signal_main(10).expect("sent");
    assert_eq!(wait_exit(&signalled).outcome, Outcome::Signaled(10));

    let orphan =
        "trap 'sleep 0.2; echo saved; exit' TERM; echo ready; while :; do sleep 0.05; done";
    let saving = start(&bench, &isolated(&format!("( ({orphan}) & ); exec sleep 1000")));
    saving.kill(Some(600_000)).expect("kill");
    let exit = wait_exit(&saving);
    assert_eq!((exit.outcome, exit.forced), (Outcome::Signaled(15), false));
    assert!(output(&saving, "stdout").ends_with("saved\n"));

    let deaf = start(&bench, &isolated("trap '' TERM; echo ready; sleep 1000"));
    deaf.kill(Some(50)).expect("kill");
    let exit = wait_exit(&deaf);
    assert!(exit.forced && exit.leftovers.is_empty(), "{exit:?}");
}

#[test]
fn checks_and_volumes_work_inside() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let line = "touch /tmp/up /dev/shm/up; until test -e /tmp/seen; do sleep 0.02; done";
    let monitoring = checked_by("test -e /tmp/up -a -e /dev/shm/up && touch /tmp/seen");
    succeeds(&bench, &ContainerSpec { monitoring, ..isolated(line) });

    let volume = VolumeSpec { role: "eng".into(), id: "v".into(), container_path: "data".into() };
    let with_volume = |line| ContainerSpec { volumes: vec![volume.clone()], ..isolated(line) };
    succeeds(&bench, &with_volume("echo kept > $HOME/data/file; mkdir a; touch a/b; ln a/b c"));
    assert_eq!(succeeds(&bench, &with_volume("cat data/file")), "kept\n");

    let node = visible_dir();
    fs::write(node.path().join("file"), "shown").expect("a file");
    let mounting = |read_only| {
        let (host_path, container_path) = (node.path().display().to_string(), "in".to_owned());
        let mounts = vec![Volume { host_path, container_path, read_only, ..Volume::default() }];
        ContainerSpec { mounts, ..isolated("cat in/file") }
    };
    assert_eq!(succeeds(&bench, &mounting(true)), "shown");
    let refused = bench.run(&mounting(false)).1.outcome;
    assert!(matches!(&refused, Outcome::NotStarted(why) if why.contains("writable_paths")));
}

#[test]
fn the_tasks_of_a_group_share_their_directories() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let (command, nesting) = (Command::Argv(Vec::new()), Nesting::Outer);
    let outer = ContainerSpec { command, nesting, class: Class::Revocable, ..shell("") };
    bench.containers.launch(&outer).expect("an outer container");
    let inner = |line, read_only| {
        let shared = vec![Shared { name: "common".into(), container_path: "in".into(), read_only }];
        let (executor, container) = (outer.task.clone(), outer.id.clone());
        let nesting = Nesting::Inner(Outer { executor, container, shares_limits: false, shared });
        ContainerSpec { nesting, ..isolated(line) }
    };
    succeeds(&bench, &inner("echo word > in/file", false));
    assert_eq!(succeeds(&bench, &inner("cat in/file; ! touch in/other", true)), "word\n");
}

/// Returns the URL.
fn serve_once(body: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}/served", listener.local_addr().expect("its address"));
    thread::spawn(move || {
        let (stream, _) = listener.accept().expect("a request");
        BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
        let head = format!("HTTP/1.1 200 OK\r\nETag: \"1\"\r\nContent-Length: {}", body.len());
        write!(&stream, "{head}\r\n\r\n{body}").expect("answered");
    });
    url
}

#[test]
fn the_fetcher_sees_no_more_than_the_task_but_for_its_cache() {
    if !can_run() {
        return;
    }
    let (bench, node) = (Bench::new(), visible_dir());
    let file = node.path().join("input");
    fs::write(&file, "data").expect("a file");
    let uris = vec![Uri { value: file.display().to_string(), ..Uri::default() }];
    let cached = Uri { value: serve_once("cached"), cache: true, ..Uri::default() };
    let cache = bench.containers.layout().cache();
    let line = format!("cat input served; cd {}/* && ! touch x", cache.display());
    let both = [uris.clone(), vec![cached]].concat();
    assert_eq!(succeeds(&bench, &ContainerSpec { uris: both, ..isolated(&line) }), "datacached");
    let isolation = Some(Isolation { hidden_paths: vec![node.path().into()], ..<_>::default() });
    let refused = bench.run(&ContainerSpec { uris, isolation, ..isolated("true") }).1.outcome;
    assert!(
        matches!(&refused, Outcome::NotStarted(why) if why.contains("is hidden")),
        "{refused:?}"
    );
}

#[test]
fn unix_sockets_of_the_node_are_closed_as_far_as_the_kernel_can() {
    if !can_run() {
        return;
    }
    needs!(Python);
    let (bench, node) = (Bench::new(), visible_dir());
    let (name, file) = (format!("headroom-test-{}", process::id()), node.path().join("socket"));
    let address = SocketAddr::from_abstract_name(&name).expect("a name");
    let _listeners =
        [UnixListener::bind_addr(&address), UnixListener::bind(&file)].map(Result::unwrap);
    fs::set_permissions(&file, fs::Permissions::from_mode(0o777)).expect("permissions");
    let script = format!(
        "from socket import *\nown = socket(AF_UNIX); own.bind('/tmp/own'); own.listen()\n\
         for to in '/tmp/own', '\\0{name}', '{}': print(socket(AF_UNIX).connect_ex(to) == 0)",
        file.display()
    );
    let command = Command::Argv(["python3", "-c", &script].map(String::from).into());
    let printed = succeeds(&bench, &ContainerSpec { command, ..isolated("") });
    let connected: Vec<_> = printed.lines().map(|line| line == "True").collect();
    assert_eq!(connected, [true, landlock_abi() < 6, landlock_abi() < 9]);
}

#[test]
fn a_lent_task_has_the_idle_io_class_until_it_is_promoted() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    assert!(!succeeds(&bench, &shell("ionice")).contains("idle"));
    let spec = ContainerSpec { class: Class::Revocable, ..shell("sleep 1000 & echo ready; wait") };
    let mut container = start(&bench, &spec);
    let idle = |container: &Container| {
        let pids = procs(container).into_iter().map(|pid| pid.to_string());
        let classes =
            process::Command::new("ionice").arg("-p").args(pids).output().expect("ionice");
        String::from_utf8_lossy(&classes.stdout).matches("idle").count()
    };
    assert_eq!(idle(&container), 2);
    let promoted = ContainerSpec { class: Class::Guaranteed, ..spec };
    bench.containers.promote(&mut container, promoted).expect("promoted");
    assert_eq!((procs(&container).len(), idle(&container)), (2, 0));
}

#[test]
fn paced_output_arrives_whole() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let spec = ContainerSpec { class: Class::Revocable, ..shell("head -c 20000000 /dev/zero") };
    assert_eq!(succeeds(&bench, &spec).len(), 20_000_000);
}
