//! What happens on somebody's behalf has their present rights: calls of their tasks, and starts of their
//! jobs.

use super::launches::proxy;
use headroom_test_support::{link_program, needs};
use headroom_tests::{Cluster, Done, Started, free_port, program, wait_until};
use std::{fs, os::unix::process::CommandExt as _, process::Command};

const NOBODY: u32 = 65_534;
const GRANT: [&str; 6] = ["grant", "spark", "--role", "eng", "--user", "nobody"];
const RUN: [&str; 5] = ["run", "--cpus", "0.01", "--memory", "64MiB"];

/// A cluster of one machine with the tokens `spark` and `watch`, and a task `victim` that root runs as nobody.
struct Machine {
    cluster: Cluster,
    /// A copy of the program that every user can start.
    program: String,
}

impl Machine {
    fn start() -> Option<Self> {
        let cluster = Cluster::quick()?;
        let copy = cluster.workspace.path().join("headroom");
        link_program(program("headroom").get_program(), &copy);
        let spark = [&["token", "create"], &GRANT[1..]].concat();
        let watch = ["token", "create", "watch", "--viewer"];
        for (file, line) in [("spark", &spark[..]), ("watch", &watch), ("ca.pem", &["ca"])] {
            let _ = cluster.workspace.write(file, &cluster.expect_success(line));
        }
        let victim = ["-d", "--name", "victim", "--user", "nobody", "--", "sleep", "1000"];
        cluster.expect_success(&[&RUN[..], &victim].concat());
        Some(Self { cluster, program: copy.display().to_string() })
    }

    fn with_token(&self, name: &str, line: &[&str]) -> Done {
        let dir = self.cluster.workspace.path();
        let mut command = self.cluster.command(line);
        command.env("HEADROOM_CREDENTIAL", dir.join(name)).env("HEADROOM_CA", dir.join("ca.pem"));
        Started::new(command, dir).done()
    }

    /// `headroom run` with the token `spark`, which names no user.
    fn spark_runs(&self, line: &[&str]) -> Done {
        self.with_token("spark", &[&RUN[..], &["--role", "eng"], line].concat())
    }

    /// The words that run `headroom` without a token, in a task.
    fn in_task<'a>(&'a self, line: &[&'a str]) -> Vec<&'a str> {
        [&["env", "HOME=/", &self.program, "--address", self.cluster.address()], line].concat()
    }

    fn sparks_task_calls(&self, line: &[&str]) -> Done {
        self.spark_runs(&[&["--"], &self.in_task(line)[..]].concat())
    }

    /// Kills the process of a service, and waits until it is held back.
    fn crash_until_held(&self, service: &str) -> String {
        self.cluster.wait_for_state(service, "running");
        self.cluster.expect_success(&["exec", service, "touch", "crash"]);
        let why = || self.cluster.headroom(&["why", service]).out;
        wait_until("it is held back", || why().contains("has lost a right"));
        why()
    }
}

fn assert_refused(done: &Done, words: &str) {
    assert!(done.code != 0 && done.err.contains(words), "{words}: {done:?}");
}

#[test]
fn a_task_has_no_more_rights_than_its_launcher() {
    let Some(machine) = Machine::start().filter(|_| headroom_tests::can_identify_tasks()) else {
        return;
    };
    let nested = |line: &[&str]| machine.sparks_task_calls(&[&RUN[..], line].concat());
    assert_refused(&nested(&["--role", "prod", "--", "id"]), "spark may not use the role prod");
    let done = nested(&["--role", "eng", "--", "cat", "/proc/self/status"]);
    assert!(done.out.contains("NoNewPrivs:\t1") && done.out.contains("Seccomp:\t2"), "{done:?}");
    let listed = machine.sparks_task_calls(&["ps"]);
    assert!(listed.out.contains(" eng ") && !listed.out.contains("victim"), "{listed:?}");
    assert_refused(&machine.sparks_task_calls(&["kill", "victim"]), "can open only itself");
    let kill = [&["--manage-jobs", "--"], &machine.in_task(&["kill", "victim"])[..]].concat();
    assert_refused(&machine.spark_runs(&kill), "than its launcher");

    let done = machine.spark_runs(&["-d", "--name", "left", "--", "sleep", "1000"]);
    assert_eq!(done.code, 0, "{done:?}");
    machine.cluster.wait_for_state("left", "running");
    machine.cluster.expect_success(&["revoke", "spark"]);
    let line = machine.in_task(&[&RUN[..], &["--role", "eng", "--", "id"]].concat());
    let from = |task| machine.cluster.headroom(&[&["exec", task, "--"], &line[..]].concat());
    assert_refused(&from("left"), "was revoked");
    assert_eq!(from("victim").code, 0, "a task that root launched is a user of the machine");
}

/// Fails when the file `crash` appears in its sandbox, and counts its starts in `starts`.
fn service(machine: &Machine, name: &str) -> (String, impl Fn() -> usize + use<>) {
    let starts = machine.cluster.workspace.write(name, "");
    std::os::unix::fs::chown(&starts, Some(NOBODY), None).expect("given away");
    let script =
        format!("echo >> {}; until test -e crash; do sleep 0.1; done; exit 3", starts.display());
    (script, move || fs::read_to_string(&starts).expect("a file").len())
}

#[test]
fn a_job_starts_only_while_its_owner_has_the_rights() {
    let Some(machine) = Machine::start() else { return };
    let (cluster, (script, starts)) = (&machine.cluster, service(&machine, "starts"));
    let done = machine.spark_runs(&["-d", "--restart", "--name", "web", "--", "sh", "-c", &script]);
    assert_eq!(done.code, 0, "{done:?}");
    let done = machine.spark_runs(&[
        "--queue",
        "--name",
        "first",
        "--",
        "sh",
        "-c",
        "until test -e go; do sleep 0.1; done",
    ]);
    assert_eq!(done.code, 0, "{done:?}");
    let done = machine.spark_runs(&["--after", "first", "--name", "second", "--", "true"]);
    assert_eq!(done.code, 0, "{done:?}");
    cluster.wait_for_state("first", "running");
    cluster.wait_for_state("web", "running");

    let reported = cluster.expect_success(&["revoke", "spark"]);
    assert!(
        reported.contains("job run-web, active tasks: 1") && reported.contains("run-second"),
        "{reported}"
    );
    assert!(!reported.contains("victim"), "{reported}");
    assert_refused(&cluster.headroom(&["job", "restart", "spark/web"]), "has lost a right");
    cluster.expect_success(&["exec", "first", "touch", "go"]);
    assert!(machine.crash_until_held("web").contains("spark may not run tasks as nobody"));
    wait_until("both were offered a place", || {
        let log = cluster.allocator().log();
        let is_held = |job| log.lines().any(|it| it.contains("lost a right") && it.contains(job));
        is_held("run-web") && is_held("run-second")
    });
    assert_eq!(starts(), 1);
    assert!(!cluster.expect_success(&["job", "history"]).contains("second"));

    cluster.expect_success(&GRANT);
    wait_until("it starts again", || starts() == 2);
    cluster.expect_success(&["wait", "spark/second"]);
}

#[test]
fn a_local_users_job_needs_that_users_grant() {
    let Some(machine) = Machine::start().filter(|_| headroom_tests::can_identify_tasks()) else {
        return;
    };
    let (cluster, (script, _)) = (&machine.cluster, service(&machine, "starts"));
    cluster.expect_success(&["grant", "user:nobody", "--user", "root"]);
    let mut command = Command::new(&machine.program);
    command.args(["--address", cluster.address()]).args(RUN).env("HOME", "/").current_dir("/");
    command.args(["-d", "--restart", "--name", "web", "--user", "root", "--", "sh", "-c", &script]);
    command.uid(NOBODY).gid(NOBODY);
    let done = Started::new(command, cluster.workspace.path()).done();
    assert_eq!(done.code, 0, "{done:?}");
    cluster.wait_for_state("web", "running");
    let reported = cluster.expect_success(&["revoke", "user:nobody"]);
    assert!(reported.contains("job run-web"), "{reported}");
    assert!(machine.crash_until_held("web").contains("may run tasks only as nobody"));
}

#[test]
fn a_token_gets_its_own_user_and_sees_only_its_own_messages() {
    needs!(Curl);
    let Some(machine) = Machine::start() else { return };
    assert_eq!(machine.spark_runs(&["--", "id", "-un"]).out, "nobody\n");
    let project = "{name: app, services: {web: {x-headroom: {command: sleep 1000}}}}";
    let file = machine.cluster.workspace.write("compose.yaml", project).display().to_string();
    let done = machine.with_token("spark", &["job", "run", "--role", "eng", &file]);
    assert_eq!(done.code, 0, "{done:?}");
    assert_eq!(machine.with_token("spark", &["exec", "app/web", "id", "-un"]).out, "nobody\n");
    assert_eq!(
        machine.cluster.headroom(&["job", "list", "--json"]).json()["jobs"][0]["owner"],
        "spark"
    );
    assert_refused(&machine.with_token("watch", &["job", "logs", "spark/app"]), "belongs to spark");

    assert_ne!(machine.spark_runs(&["--name", "get", "--", "/secret-path"]).code, 0);
    assert!(machine.with_token("spark", &["why", "get"]).out.contains("secret-path"));
    let seen = machine.with_token("watch", &["why", "get"]);
    assert!(seen.out.contains("has finished") && !seen.out.contains("secret-path"), "{seen:?}");
    assert_refused(&machine.with_token("spark", &["why", "victim"]), "named \"victim\"");

    let as_root = machine.with_token("spark", &["exec", "-u", "root", "app/web", "id"]);
    assert_refused(&as_root, "spark may not run tasks as root");

    let address = format!("127.0.0.1:{}", free_port());
    let _proxy = proxy(&machine.cluster, &address);
    let status = |host: &str| {
        let mut curl = Command::new("curl");
        curl.args(["-s", "-o", "/dev/null", "-w", "%{http_code}", "-H", &format!("Host: {host}")]);
        curl.arg(format!("http://{address}/state")).output().expect("curl").stdout
    };
    assert_eq!((status(&address), status("other.example:6166")), (b"200".into(), b"403".into()));
}
