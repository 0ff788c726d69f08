//! Supervisors run checks and enforce time limits by themselves: no agent runs in these tests.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::support::{Bench, can_run, output, procs, shell, wait, wait_exit};
use headroom_agent_core::{status_update::Checked, termination::EndCause};
use headroom_agent_runtime::{
    containerizer::Container,
    containers::{Check, CheckKind, Command, ContainerSpec, HealthCheck, Monitoring},
};
use headroom_types::task_status::CheckResult;

fn check_often(kind: CheckKind) -> Check {
    Check { kind, delay_ms: 0, interval_ms: 30, timeout_ms: 5_000, tolerance: None }
}

fn command(line: &str) -> CheckKind {
    CheckKind::Command { command: Command::Shell(line.into()), env: Default::default(), user: None }
}

fn with_health(line: &str, check: Check) -> ContainerSpec {
    let health = HealthCheck { check, consecutive_failures: 3, grace_ms: 0 };
    ContainerSpec {
        monitoring: Monitoring { health: Some(health), ..Monitoring::default() },
        ..shell(line)
    }
}

/// Failures count only after a success.
fn only_after_a_success(spec: &mut ContainerSpec) {
    spec.monitoring.health.as_mut().expect("a health check").grace_ms = 3_600_000;
}

fn with_check(line: &str, kind: CheckKind) -> ContainerSpec {
    let monitoring = Monitoring { check: Some(check_often(kind)), ..Monitoring::default() };
    ContainerSpec { monitoring, ..shell(line) }
}

fn until(container: &Container, what: impl Fn(&Checked) -> bool) -> Checked {
    let mut found = None;
    let is_so = wait(|| {
        found = container.checked();
        found.as_ref().is_some_and(&what)
    });
    let log = std::fs::read_to_string(container.dir().join("supervisor.log")).unwrap_or_default();
    assert!(is_so, "waited in vain: {found:?}; {log}");
    found.expect("found")
}

#[test]
fn a_task_is_killed_at_its_time_limit() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let monitoring = Monitoring { max_completion_ms: Some(200), ..Monitoring::default() };
    let line = "trap '' TERM; while :; do sleep 0.05; done";
    let (_, exit) = bench.run(&ContainerSpec { monitoring, ..shell(line) });
    assert_eq!(exit.cause, Some(EndCause::Overdue));
    assert!(exit.forced, "{exit:?}");
    let monitoring = Monitoring { max_completion_ms: Some(600_000), ..Monitoring::default() };
    let (_, exit) = bench.run(&ContainerSpec { monitoring, ..shell("true") });
    assert_eq!((exit.cause, exit.kill_requested), (None, false));
}

#[test]
fn a_health_check_command_runs_inside_and_kills_an_unhealthy_task() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let sample = "id -un > who; cat /proc/self/cgroup > where; echo looked >&2; test -e well";
    let mut spec = ContainerSpec {
        user: Some("nobody".into()),
        ..with_health("touch well; sleep 1000", check_often(command(sample)))
    };
    // The first checks can run before the task has created the file.
    only_after_a_success(&mut spec);
    let container = bench.containers.launch(&spec).expect("launch");
    let well = until(&container, |checked| checked.healthy == Some(true));
    assert_eq!(well.failures, 0);
    // Each check writes the files again.
    assert!(wait(|| output(&container, "who") == "nobody\n"), "{}", output(&container, "who"));
    let id = format!("guaranteed/{}", spec.id);
    let is_inside = wait(|| output(&container, "where").contains(&id));
    assert!(is_inside, "{}", output(&container, "where"));
    std::fs::remove_file(container.sandbox().join("well")).expect("removed");
    let exit = wait_exit(&container);
    assert_eq!(exit.cause, Some(EndCause::Unhealthy));
    assert!(exit.kill_requested, "{exit:?}");
    let last = container.checked().expect("told");
    assert_eq!((last.healthy, last.failures), (Some(false), 3));
    assert_eq!(last.sequence, well.sequence + 3, "each failure is reported");
    // The task's first moments, and its end: never a check that passes, nor a failure that repeats.
    let stderr = output(&container, "stderr");
    assert!(
        stderr.ends_with("health check failed: looked\n") && stderr.lines().count() <= 2,
        "{stderr}"
    );
    assert!(procs(&container).is_empty());
}

#[test]
fn a_hanging_check_fails_and_leaves_no_process() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let hangs = Check { timeout_ms: 150, ..check_often(command("sleep 1000 & sleep 1000")) };
    let container =
        bench.containers.launch(&with_health("exec sleep 1000", hangs)).expect("launch");
    let first = until(&container, |checked| checked.failures >= 1);
    assert_eq!(first.healthy, Some(false));
    let exit = wait_exit(&container);
    assert_eq!((exit.cause, exit.forced), (Some(EndCause::Unhealthy), false));
    assert!(procs(&container).is_empty());
    // A check whose program does not exist fails as well.
    let argv = CheckKind::Command {
        command: Command::Argv(vec!["/no/such/program".into()]),
        env: Default::default(),
        user: None,
    };
    let (_, exit) = bench.run(&with_health("exec sleep 1000", check_often(argv)));
    assert_eq!(exit.cause, Some(EndCause::Unhealthy));
}

#[test]
fn failures_in_the_grace_period_count_only_after_a_success() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let mut spec = with_health("sleep 1000", check_often(command("echo x >> runs; test -e well")));
    only_after_a_success(&mut spec);
    let container = bench.containers.launch(&spec).expect("launch");
    assert!(wait(|| output(&container, "runs").lines().count() > 6), "the check does not run");
    assert_eq!(container.checked(), None, "a failure was reported");
    std::fs::write(container.sandbox().join("well"), "").expect("well");
    until(&container, |checked| checked.healthy == Some(true));
    std::fs::remove_file(container.sandbox().join("well")).expect("removed");
    assert_eq!(wait_exit(&container).cause, Some(EndCause::Unhealthy));
}

#[test]
fn network_checks_run_on_the_node() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("bound").port();
    let status = Arc::new(AtomicU32::new(200));
    let served = Arc::clone(&status);
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut head = [0; 4096];
            let read = stream.read(&mut head).unwrap_or(0);
            let asked = head[..read].starts_with(b"GET /well HTTP/1.1");
            let code = if asked { served.load(Ordering::Relaxed) } else { 404 };
            let _ = write!(stream, "HTTP/1.1 {code} x\r\nContent-Length: 0\r\n\r\n");
        }
    });
    let http = CheckKind::Http { port, path: "/well".into(), https: false, ipv6: false };
    let container = bench.containers.launch(&with_check("sleep 1000", http)).expect("launch");
    until(&container, |checked| checked.check == Some(CheckResult::Http(Some(200))));
    status.store(503, Ordering::Relaxed);
    let reported = until(&container, |checked| checked.check == Some(CheckResult::Http(Some(503))));
    assert_eq!((reported.healthy, reported.is_health), (None, false), "a check ends nothing");
    container.kill(Some(0)).expect("kill");
    assert_eq!(wait_exit(&container).cause, None);

    let open = CheckKind::Tcp { port, ipv6: false };
    let container = bench.containers.launch(&with_check("sleep 1000", open)).expect("launch");
    until(&container, |checked| checked.check == Some(CheckResult::Tcp(Some(true))));
    // Nothing listens on port 1.
    let closed = CheckKind::Tcp { port: 1, ipv6: false };
    let container = bench.containers.launch(&with_check("sleep 1000", closed)).expect("launch");
    until(&container, |checked| checked.check == Some(CheckResult::Tcp(Some(false))));
}
