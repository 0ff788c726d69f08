//! Tasks of frameworks with a token: they gain nothing beyond their user, however they are started, and
//! common programs run in them all the same.

use super::launches::{offer_of, proxy, resources};
use headroom_test_support::{copy_program, needs};
use headroom_tests::{
    Cluster, Done, MesosFramework, Settings, Started, Workspace, can_run, free_port, wait_for,
};
use serde_json::json;
use std::{
    fs,
    os::unix::fs::{PermissionsExt as _, chown},
    process::Command,
};

const NOBODY: u32 = 65_534;
/// What the kernel says of a process that can gain nothing (proc(5)).
const CONFINED: [&str; 5] = [
    "NoNewPrivs:\t1",
    "CapEff:\t0000000000000000",
    "CapBnd:\t0000000000000000",
    "CapAmb:\t0000000000000000",
    "Seccomp:\t2",
];
/// Threads, processes with a lock, shared memory as MPI's ranks of one node have it, and a copy from one
/// process to another.
const PYTHON: &str = r#"
import ctypes, os, threading
from multiprocessing import Pool, Value, shared_memory
def rank(number):
    board = shared_memory.SharedMemory("NAME")
    board.buf[number] = number
    board.close()
    return number * number
if __name__ == "__main__":
    board = shared_memory.SharedMemory("NAME", create=True, size=64)
    with Pool(4) as ranks:
        assert sum(ranks.map(rank, range(8))) == 140
    assert bytes(board.buf[:8]) == bytes(range(8))
    board.close(); board.unlink()
    threads = [threading.Thread(target=os.getpid) for _ in range(8)]
    [thread.start() for thread in threads]; [thread.join() for thread in threads]
    class Part(ctypes.Structure):
        _fields_ = [("at", ctypes.c_void_p), ("size", ctypes.c_size_t)]
    here, there = ctypes.create_string_buffer(5), ctypes.create_string_buffer(b"rank")
    parts = [Part(ctypes.addressof(buffer), 5) for buffer in (here, there)]
    libc = ctypes.CDLL(None)
    assert libc.process_vm_readv(os.getpid(), ctypes.byref(parts[0]), 1, ctypes.byref(parts[1]), 1, 0) == 5
    print(here.value.decode())
"#;

/// Runs a command with the token `spark`, which may do so as root and as nobody.
fn run(cluster: &Cluster, user: &str, line: &[&str]) -> Done {
    let place = |name| cluster.workspace.path().join(name);
    let mut command = cluster.command(&["run", "--memory", "512MiB", "--user", user, "--"]);
    command
        .args(line)
        .env("HEADROOM_CREDENTIAL", place("spark"))
        .env("HEADROOM_CA", place("ca.pem"));
    Started::new(command, cluster.workspace.path()).done()
}

fn make_token(cluster: &Cluster) {
    let place = |name| cluster.workspace.path().join(name);
    let line = ["token", "create", "spark", "--role", "*", "--user", "nobody", "--user", "root"];
    for (name, line) in [("spark", &line[..]), ("ca.pem", &["ca"])] {
        let done = cluster.headroom(line);
        assert_eq!(done.code, 0, "{done:?}");
        fs::write(place(name), done.out).expect("written");
    }
}

#[test]
fn a_tokens_tasks_gain_nothing() {
    let Some(cluster) = Cluster::quick() else { return };
    make_token(&cluster);
    // As `su` and `sudo` are.
    let becomes_root = cluster.workspace.path().join("id");
    copy_program("/usr/bin/id", &becomes_root);
    fs::set_permissions(&becomes_root, fs::Permissions::from_mode(0o4755)).expect("permissions");
    for user in ["root", "nobody"] {
        let status = run(&cluster, user, &["cat", "/proc/self/status"]);
        assert!(CONFINED.iter().all(|line| status.out.contains(line)), "{user}: {status:?}");
        for line in [
            &["unshare", "--user", "true"][..],
            &["unshare", "--net", "true"],
            &["mount", "-t", "tmpfs", "none", "/mnt"],
            &["setpriv", "--reuid", "1", "true"],
            &["dmesg"],
        ] {
            let done = run(&cluster, user, line);
            let has_run = !done.err.contains("cannot execute");
            assert!(done.code != 0 && has_run, "{user} {line:?}: {done:?}");
        }
    }
    let done = run(&cluster, "nobody", &[&becomes_root.display().to_string(), "-u"]);
    assert_eq!(done.out.trim(), NOBODY.to_string(), "{done:?}");
}

#[test]
fn whatever_a_token_starts_is_confined() {
    let Some(cluster) = Cluster::quick() else { return };
    make_token(&cluster);
    let found = cluster.workspace.path().join("found");
    fs::create_dir(&found).expect("a directory");
    fs::set_permissions(&found, fs::Permissions::from_mode(0o1777)).expect("permissions");
    let publish = |source: &str, name: &str| {
        let file = found.join(name).display().to_string();
        json!({"value": format!("cat {source} >{file}.$$ && mv {file}.$$ {file}; sleep 1000")})
    };
    let note = |name: &str| publish("/proc/self/status", name);
    let address = format!("127.0.0.1:{}", free_port());
    let _proxy = proxy(&cluster, &address);
    let info = json!({"name": "f", "user": "nobody", "role": "*"});
    let framework = MesosFramework::subscribe(&address, &info).expect("subscribed");
    let offer = offer_of(&framework);
    let task = |name: &str, more: serde_json::Value| {
        let mut task =
            json!({"name": name, "task_id": {"value": name}, "agent_id": offer["agent_id"]});
        task["resources"] = resources();
        more.as_object().into_iter().flatten().for_each(|(key, value)| task[key] = value.clone());
        task
    };
    let check = |name: &str| json!({"type": "COMMAND", "command": note(name), "delay_seconds": 0.0, "timeout_seconds": 1000.0});
    let mut fetching = publish("status", "fetcher");
    fetching["uris"] = json!([{"value": "file:///proc/self/status"}]);
    let executor = json!({"executor_id": {"value": "e"}, "command": note("executor"), "resources": resources()});
    let inner = json!({"type": "DEFAULT", "executor_id": {"value": "d"}, "resources": resources(),
        "framework_id": {"value": framework.id()}});
    let tasks = json!([
        task("plain", json!({"command": note("command"), "health_check": check("health")})),
        task(
            "checked",
            json!({"command": {"value": "sleep 1000"}, "check": {
            "type": "COMMAND", "command": {"command": note("check")}, "delay_seconds": 0.0, "timeout_seconds": 1000.0}})
        ),
        task("fetching", json!({"command": fetching})),
        task("executed", json!({"executor": executor})),
    ]);
    let group = json!({"tasks": [task("grouped", json!({"command": note("group")}))]});
    let operations = json!([
        {"type": "LAUNCH", "launch": {"task_infos": tasks}},
        {"type": "LAUNCH_GROUP", "launch_group": {"executor": inner, "task_group": group}},
    ]);
    let accept = json!({"offer_ids": [offer["id"]], "operations": operations});
    framework.call(json!({"type": "ACCEPT", "accept": accept})).expect("accepted");
    for name in ["command", "health", "check", "fetcher", "executor", "group"] {
        let status = wait_for(name, || fs::read_to_string(found.join(name)).ok());
        assert!(CONFINED.iter().all(|line| status.contains(line)), "{name}: {status}");
        assert!(status.contains("Uid:\t65534\t65534\t65534\t65534"), "{name}: {status}");
    }
}

#[test]
fn common_programs_run_in_a_tokens_tasks() {
    needs!(Curl, Java, Python);
    let Some(cluster) = Cluster::quick() else { return };
    make_token(&cluster);
    let python = PYTHON.replace("NAME", cluster.workspace.cgroups.parent());
    let page = format!("http://{}/version", cluster.address());
    for (line, said) in [
        (&["sh", "-c", "echo a | cat; (exit 3) || echo b"][..], "a\nb\n"),
        (&["bash", "-c", "set -m; sleep 0.1 & wait; echo c"], "c\n"),
        (&["python3", "-c", &python], "rank\n"),
        (&["curl", "-sf", "-o", "/dev/null", "-w", "%{http_code}", &page], "200"),
        (&["java", "-XX:+PrintFlagsFinal", "-version"], "UseSerialGC"),
        (&["sleep", "0.1"], ""),
    ] {
        for user in ["nobody", "root"] {
            let done = run(&cluster, user, line);
            assert!(done.code == 0 && done.out.contains(said), "{user} {line:?}: {done:?}");
        }
    }
}

#[test]
fn an_agent_without_root_confines_them_too() {
    if !can_run() {
        return;
    }
    let workspace = Workspace::new();
    let (copy, state) = (workspace.path().join("headroom"), workspace.path().join("nobody"));
    copy_program(headroom_tests::program("headroom").get_program(), &copy);
    fs::create_dir(&state).expect("a directory");
    chown(&state, Some(NOBODY), Some(NOBODY)).expect("given away");
    let cluster = Cluster::up_with(&Settings::quick(), workspace, state, |up| {
        let mut command = Command::new("setpriv");
        command.args(["--reuid=65534", "--regid=65534", "--clear-groups"]).arg(&copy);
        command.args(up.get_args());
        command
    });
    make_token(&cluster);
    let status = run(&cluster, "nobody", &["cat", "/proc/self/status"]);
    let confined = [CONFINED[0], CONFINED[1], CONFINED[3], CONFINED[4]];
    assert!(confined.iter().all(|line| status.out.contains(line)), "{status:?}");
}
