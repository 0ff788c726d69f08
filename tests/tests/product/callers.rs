//! Who may do what on one machine, without any setting: root operates the cluster, and everybody
//! else runs and ends tasks as themselves.

use headroom_test_support::{link_program, needs};
use headroom_tests::{Cluster, Done, LONG, MesosFramework, Settings, Started, can_run, program};
use nix::unistd::{Uid, setfsuid};
use serde_json::json;
use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::Command,
};

/// The system's user without rights.
const NOBODY: u32 = 65_534;

/// An ordinary user of the cluster's machine.
pub(crate) struct Person<'a> {
    cluster: &'a Cluster,
    program: PathBuf,
}

impl<'a> Person<'a> {
    pub(crate) fn at(cluster: &'a Cluster) -> Self {
        // The build's own folder may be closed to others.
        let program = cluster.workspace.path().join("headroom");
        link_program(headroom_tests::program("headroom").get_program(), &program);
        Self { cluster, program }
    }

    fn run(&self, mut command: Command) -> Done {
        command.uid(NOBODY).gid(NOBODY).current_dir("/").env("HOME", "/");
        Started::new(command, self.cluster.workspace.path()).done()
    }

    pub(crate) fn headroom(&self, line: &[&str]) -> Done {
        let mut command = Command::new(&self.program);
        command.args(["--address", self.cluster.address()]).args(line);
        self.run(command)
    }
}

/// Connections that this thread opens meanwhile belong to the ordinary user.
fn as_nobody<T>(work: impl FnOnce() -> T) -> T {
    let own = setfsuid(Uid::from_raw(NOBODY));
    let done = work();
    setfsuid(own);
    done
}

/// Sends a request over HTTP/1.1, and returns the whole answer.
fn ask(address: &str, line: &str, headers: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(address).expect("a connection");
    let host = if headers.contains("Host:") { "" } else { "Host: localhost\r\n" };
    let length = body.len();
    write!(
        stream,
        "{line} HTTP/1.1\r\n{host}{headers}Content-Length: {length}\r\nConnection: close\r\n\r\n{body}"
    )
    .expect("sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    answer
}

const JSON: &str = "Content-Type: application/json\r\n";

#[test]
fn an_ordinary_user_runs_sees_and_ends_their_own_tasks() {
    needs!(Python);
    let Some(cluster) = Cluster::quick() else { return };
    let person = Person::at(&cluster);
    let done = person.headroom(&["run", "--memory", "64MiB", "--", "id", "-un"]);
    assert_eq!((done.code, done.out.as_str()), (0, "nobody\n"), "{done:?}");

    let _of_root = cluster.run_named("theirs", &["--", "sh", "-c", "echo secret; sleep 1000"]);
    let line = ["run", "--memory", "64MiB", "--detach", "--name", "own", "--"];
    let done = person.headroom(&[&line[..], &["sh", "-c", "echo mine; sleep 1000"]].concat());
    assert_eq!(done.code, 0, "{done:?}");
    cluster.wait_for_state("own", "running");
    let listed = person.headroom(&["ps"]).out;
    assert!(listed.contains("own") && listed.contains("theirs"), "{listed}");
    for line in [&["status"][..], &["agents"], &["roles"], &["frameworks"], &["why", "theirs"]] {
        let done = person.headroom(line);
        assert_eq!(done.code, 0, "{line:?}: {done:?}");
    }
    assert_eq!(person.headroom(&["logs", "own"]).out, "mine\n");
    let done = person.headroom(&["kill", "own"]);
    assert_eq!(done.code, 0, "{done:?}");
    cluster.wait_for_state("own", "killed");
    // The output of finished tasks is read by another call.
    cluster.expect_success(&["kill", "theirs"]);
    cluster.wait_for_state("theirs", "killed");
    assert_eq!(cluster.expect_success(&["job", "logs", "theirs"]), "secret\n");
    let done = person.headroom(&["job", "logs", "root/theirs"]);
    assert!(done.out.is_empty() && done.err.contains("belongs to root"), "{done:?}");

    let mut example = Command::new("python3");
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/mesos/run.py");
    // The clone may be closed to others, but not to this shell.
    let script = fs::read_to_string(script).expect("an example");
    example.args(["-c", &script, cluster.address(), "test $(id -un) = nobody"]);
    let done = person.run(example);
    assert_eq!(done.code, 0, "{done:?}");
    let mut of_root = Command::new("python3");
    of_root.args(["-c", &script, cluster.address(), "test $(id -un) = root"]);
    let done = Started::new(of_root, cluster.workspace.path()).done();
    assert_eq!(done.code, 0, "{done:?}");
}

/// What an ordinary user tries with the command line, and words of the refusal.
fn attempts(node: &str) -> Vec<(Vec<&str>, &'static str)> {
    let (own, operator, other) =
        ("may run tasks only as nobody", "only root and the user", "belongs to root");
    vec![
        (vec!["run", "--user", "root", "--", "id"], own),
        (vec!["run", "--user", "+0", "--", "id"], own),
        (vec!["run", "--user", "daemon", "--", "id"], own),
        (vec!["run", "--docker", "busybox", "--", "id"], "may not use Docker"),
        (vec!["kill", "theirs"], other),
        (vec!["logs", "theirs"], other),
        (vec!["teardown", "run-theirs"], other),
        (vec!["deactivate", node], operator),
        (vec!["drain", node], operator),
        (vec!["reactivate", node], operator),
        (vec!["gone", node], operator),
        (vec!["lending", "off"], operator),
        (vec!["role", "set", "x", "--weight", "2"], operator),
        (vec!["quota", "set", "x", "--limit", "cpus=1"], operator),
        (vec!["registry", "save", "/tmp/never-written.jsonl"], operator),
    ]
}

#[test]
fn what_is_not_theirs_is_refused_by_name() {
    if !can_run() {
        return;
    }
    // The task gets its place, though nobody may write to that socket.
    let docker = "docker_socket = \"/no/such/socket\"\n[attributes]\ndocker = \"yes\"\n";
    let settings = Settings::quick().agent(docker);
    let cluster = Cluster::up(&settings);
    let person = Person::at(&cluster);
    let _of_root = cluster.run_named("theirs", &["--", "sleep", "1000"]);
    let node = cluster.node()["hostname"].as_str().expect("a name").to_owned();
    let mut faults = Vec::new();
    for (line, words) in attempts(&node) {
        let done = person.headroom(&line);
        if done.code == 0 || !done.err.contains(words) {
            faults.push(format!("{line:?}: {done:?}"));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    assert_eq!(cluster.task("theirs")["state"], "running");
    assert_eq!(cluster.node()["standing"], "active");
}

#[test]
fn the_mesos_api_has_the_same_rules() {
    let Some(cluster) = Cluster::quick() else { return };
    let address = cluster.address();
    let line = ["--env", "KEY=hidden", "--", "sh", "-c", "echo hidden; sleep 1000"];
    let _of_root = cluster.run_named("theirs", &line);
    let of_root = json!({"name": "f", "user": "root", "failover_timeout": 1000});
    let framework = MesosFramework::subscribe(address, &of_root).expect("subscribed");

    let denied = |info: &serde_json::Value| {
        let refused = as_nobody(|| MesosFramework::subscribe(address, info));
        refused.expect_err("a refusal")
    };
    assert!(denied(&of_root).contains("may run tasks only as nobody, not as root"));
    let again = json!({"name": "f", "user": "", "id": {"value": framework.id()}});
    assert!(denied(&again).contains("belongs to root"), "{}", denied(&again));
    let stolen = as_nobody(|| framework.call(json!({"type": "TEARDOWN"})));
    assert!(stolen.expect_err("a refusal").contains("belongs to"), "with its stream id");

    let teardown = format!("frameworkId={}", framework.id());
    let read_log = r#"{"type":"READ_FILE","read_file":{"path":"/master/log","offset":0}}"#;
    let drain = r#"{"type":"DRAIN_AGENT","drain_agent":{"agent_id":{"value":"A1-1"}}}"#;
    for (line, headers, body) in [
        ("POST /teardown", "", teardown.as_str()),
        ("POST /master/machine/down", JSON, "[]"),
        ("PUT /weights", JSON, "[]"),
        ("DELETE /quota/x", "", ""),
        ("POST /api/v1", JSON, drain),
        ("POST /api/v1", JSON, read_log),
        ("GET /files/read?path=/master/log", "", ""),
        ("GET /logging/toggle?level=1&duration=1mins", "", ""),
    ] {
        let answer = as_nobody(|| ask(address, line, headers, body));
        assert!(answer.starts_with("HTTP/1.1 403"), "{line} {body}: {answer}");
        let words =
            if line == "POST /teardown" { "belongs to root" } else { "only root and the user" };
        assert!(answer.contains(words), "{line} {body}: {answer}");
    }
    for path in ["/state", "/tasks", "/master/frameworks"] {
        let answer = as_nobody(|| ask(address, &format!("GET {path}"), "", ""));
        assert!(answer.contains("theirs") && !answer.contains("hidden"), "{path}: {answer}");
    }
    let agent = cluster.agent_address();
    let state = as_nobody(|| ask(&agent, "GET /state", "", ""));
    assert!(state.contains("theirs") && !state.contains("hidden"), "{state}");
    assert!(ask(&agent, "GET /state", "", "").contains("hidden"), "root sees commands");
    let sandbox = cluster.sandbox_file("stdout").expect("a file");
    let read = format!("GET /files/read?path={}&offset=0", sandbox.display());
    assert!(as_nobody(|| ask(&agent, &read, "", "")).contains("belongs to root"));
    assert!(ask(&agent, &read, "", "").contains("hidden"));
}

/// Root would mount them, also over files that `su` and `sudo` trust.
#[test]
fn an_ordinary_users_task_mounts_nothing_of_the_node() {
    let Some(cluster) = Cluster::quick() else { return };
    let info = json!({"name": "f", "user": ""});
    let framework = as_nobody(|| MesosFramework::subscribe(cluster.address(), &info));
    let framework = framework.expect("subscribed");
    let offer = loop {
        let event = framework.event(LONG).expect("an offer");
        if let Some(offer) = event["offers"]["offers"].get(0) {
            break offer.clone();
        }
    };
    let scalar = |name: &str, value: f64| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
    let volume = json!({"container_path": "/etc", "host_path": "/tmp", "mode": "RO"});
    let task = json!({
        "name": "t", "task_id": {"value": "t"}, "agent_id": offer["agent_id"],
        "resources": [scalar("cpus", 0.1), scalar("mem", 32.0)],
        "command": {"value": "true"}, "container": {"type": "MESOS", "volumes": [volume]},
    });
    let launch = json!({"type": "LAUNCH", "launch": {"task_infos": [task]}});
    let accept = json!({"offer_ids": [offer["id"]], "operations": [launch]});
    as_nobody(|| framework.call(json!({"type": "ACCEPT", "accept": accept}))).expect("accepted");
    let status = loop {
        let event = framework.event(LONG).expect("an update");
        if event["type"] == "UPDATE" {
            break event["update"]["status"].clone();
        }
    };
    assert_eq!(status["state"], "TASK_ERROR", "{status}");
    let why = status["message"].as_str().unwrap_or_default();
    assert!(why.contains("may not mount paths of the node"), "{why}");
}

/// Whoever can open them can lock them, and keep a daemon from starting again.
#[test]
fn the_daemons_locks_are_closed_to_others() {
    let Some(cluster) = Cluster::quick() else { return };
    let state = cluster.workspace.state();
    let names = ["agent/lock", "allocator/lock", "allocator/registry.redb"];
    let mut locks = names.map(|name| state.join(name)).to_vec();
    locks.extend(cluster.workspace.cgroups.parents());
    assert!(locks.len() > names.len(), "{locks:?}");
    for lock in locks {
        assert!(fs::File::open(&lock).is_ok(), "{}", lock.display());
        let opened = as_nobody(|| fs::File::open(&lock));
        assert!(opened.is_err(), "{}", lock.display());
    }
}

#[test]
fn web_pages_of_others_have_no_rights() {
    let Some(cluster) = Cluster::quick() else { return };
    let agent = cluster.agent_address();
    let foreign = [
        "Origin: http://evil.example\r\n",
        "Host: evil.example:5050\r\n",
        "Sec-Fetch-Site: cross-site\r\nSec-Fetch-Mode: no-cors\r\n",
    ];
    for headers in foreign {
        for (address, path) in [
            (cluster.address(), "/state?jsonp=steal"),
            (cluster.address(), "/logging/toggle?level=1&duration=1mins"),
            (cluster.address(), "/metrics"),
            (agent.as_str(), "/state?jsonp=steal"),
        ] {
            let answer = ask(address, &format!("GET {path}"), headers, "");
            assert!(answer.starts_with("HTTP/1.1 403"), "{headers}{path}: {answer}");
        }
        let subscribe = r#"{"type":"SUBSCRIBE"}"#;
        let headers = format!("{headers}{JSON}");
        let answer = ask(cluster.address(), "POST /api/v1/scheduler", &headers, subscribe);
        assert!(answer.starts_with("HTTP/1.1 403"), "{headers}: {answer}");
    }
}

#[test]
fn a_task_of_root_operates_nothing_but_may_be_a_framework() {
    if !can_run() || !headroom_tests::can_identify_tasks() {
        return;
    }
    let cluster = Cluster::up(&Settings::quick());
    let program = program("headroom").get_program().to_string_lossy().into_owned();
    let inside = |line: &[&str]| {
        let command = ["--", "env", &program, "--address", cluster.address()];
        cluster.run(&[&command[..], line].concat())
    };
    let done = inside(&["lending", "off"]);
    assert!(done.code != 0 && done.err.contains("no task may"), "{done:?}");
    let done = inside(&["run", "--memory", "64MiB", "--", "id", "-un"]);
    assert_eq!((done.code, done.out.as_str()), (0, "root\n"), "{done:?}");
    let done = inside(&["run", "--user", "nobody", "--", "id"]);
    assert!(done.code != 0 && done.err.contains("only as root"), "{done:?}");
}

/// The lines of the record of changes that have these words.
fn recorded(cluster: &Cluster, words: &str) -> Vec<serde_json::Value> {
    let record = cluster.workspace.state().join("allocator/audit.log");
    let record = fs::read_to_string(record).expect("a record");
    let lines = record.lines().map(|line| serde_json::from_str(line).expect("JSON"));
    lines.filter(|line: &serde_json::Value| line["message"].as_str() == Some(words)).collect()
}

#[test]
fn a_user_who_was_made_an_operator_is_one_but_no_task_of_theirs_is() {
    if !can_run() || !headroom_tests::can_identify_tasks() {
        return;
    }
    let cluster = Cluster::up(&Settings::quick());
    let person = Person::at(&cluster);
    let switch = |mode: &str| person.headroom(&["lending", mode]);
    assert!(switch("off").err.contains("headroom grant user:"), "{:?}", switch("off"));
    let refused = recorded(&cluster, "refused");
    assert_eq!(refused[0]["span"]["who"], "nobody", "{refused:?}");
    let done = cluster.headroom(&["grant", "user:nobody", "--operator"]);
    assert_eq!(done.code, 0, "{done:?}");
    assert_eq!(switch("off").code, 0, "{:?}", switch("off"));
    let set = recorded(&cluster, "an operator set a switch for lending");
    assert_eq!(set[0]["span"]["who"], "nobody", "{set:?}");

    let program = person.program.to_str().expect("a path");
    let line = ["run", "--memory", "64MiB", "--", "env", program, "--address", cluster.address()];
    let done = person.headroom(&[&line[..], &["lending", "on"]].concat());
    assert!(done.code != 0 && done.err.contains("no task may"), "{done:?}");
    let done = cluster.headroom(&["revoke", "user:nobody"]);
    assert_eq!(done.code, 0, "{done:?}");
    assert_ne!(switch("on").code, 0);
}
