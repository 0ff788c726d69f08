//! `headroom run` in the foreground: it submits a job, stays attached to it, and cancels it when its user gives up.

use std::io::{self, BufRead as _, BufReader, Read as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Stdio;
use std::sync::mpsc;
use std::thread;

use headroom_tests::{Cluster, Json, Settings, Started, can_run, program, wait_until};
use nix::sys::signal::Signal;

const FOR_EVER: &str = "echo ready; while :; do sleep 0.1; done";

/// Starts a shell command, and waits until it has said that it is ready. `flags` are separated by spaces.
fn start(cluster: &Cluster, flags: &str, script: &str) -> Started {
    let flags: Vec<_> = flags.split_whitespace().collect();
    let run =
        cluster.start(&[&["run", "-m", "32MiB"], &flags[..], &["--", "sh", "-c", script]].concat());
    wait_until("it is ready", || run.out().contains("ready"));
    run
}

fn wait_until_cancelled(cluster: &Cluster, job: &str) {
    wait_until("it is cancelled", || {
        cluster.headroom(&["inspect", job, "--json"]).json()["state"] == "cancelled"
    });
}

fn separately() -> Option<Cluster> {
    can_run().then(|| Cluster::start_separately(&Settings::quick()))
}

#[test]
fn output_events_and_exit_code_are_the_task_s_own() {
    let Some(cluster) = Cluster::quick() else { return };
    let done = cluster.run(&[
        "--ports",
        "2",
        "--env",
        "WHO=world",
        "--",
        "sh",
        "-c",
        "echo $WHO $((PORT1 > 0)); echo oh >&2; exit 3",
    ]);
    assert_eq!((done.code, &*done.out, &*done.err), (3, "world 1\n", "oh\n"));
    let done = cluster.run(&["--", "sh", "-c", "kill -SEGV $$"]);
    assert!(done.code == 139 && done.err.contains("SIGSEGV"), "{done:?}");

    let done = cluster.run(&["--json", "--name", "j", "--", "echo", "größe 💡"]);
    let lines: Vec<Json> =
        done.out.lines().map(|line| serde_json::from_str(line).expect(line)).collect();
    assert!(lines.iter().all(|line| line["task_id"] == "j"), "{done:?}");
    let text: String = lines.iter().filter_map(|line| line["text"].as_str()).collect();
    let events = lines.iter().filter_map(|line| line["state"].as_str().or(line["event"].as_str()));
    let events: Vec<_> =
        events.filter(|event| !["output", "waiting", "starting"].contains(event)).collect();
    assert_eq!(
        (&*text, &events[..]),
        ("größe 💡\n", &["subscribed", "launching", "running", "finished", "ended"][..])
    );
}

#[test]
fn a_task_is_retried_in_the_foreground() {
    let Some(cluster) = Cluster::quick() else { return };
    let mark = cluster.workspace.path().join("failed-once").display().to_string();
    let script = "test -e $0 && echo second && exit; touch $0; echo first; exit 3";
    let done = cluster.run(&["--retries", "1", "--", "sh", "-c", script, &mark]);
    assert_eq!((done.code, &*done.out), (0, "first\nsecond\n"), "{done:?}");
    let service = start(&cluster, "--restart --name again", "echo ready");
    wait_until("it has started again", || service.out().matches("ready").count() > 1);
    service.signal(Signal::SIGINT);
    let _ = service.done();
    wait_until_cancelled(&cluster, "again");
}

#[test]
fn a_detached_task_stays_unless_it_cannot_start() {
    let Some(cluster) = Cluster::quick() else { return };
    let done = cluster.run(&["--detach", "--name", "d", "--", "echo", "later"]);
    assert_eq!((done.code, &*done.out), (0, "d\n"), "{done:?}");
    assert_eq!(cluster.expect_success(&["logs", "-f", "d"]), "later\n");
    assert_eq!(
        cluster.run(&["--detach", "--restart", "--name", "typo", "--", "no-such-program"]).code,
        127
    );
    wait_until_cancelled(&cluster, "typo");
}

#[test]
fn the_first_interrupt_asks_and_the_second_kills() {
    let Some(cluster) = Cluster::quick() else { return };
    let run = start(
        &cluster,
        "--grace 1h",
        &format!("trap 'echo saved' USR1; trap 'echo politely' TERM; {FOR_EVER}"),
    );
    for (signal, answer) in [(Signal::SIGUSR1, "saved"), (Signal::SIGINT, "politely")] {
        run.signal(signal);
        wait_until(answer, || run.out().contains(answer));
    }
    run.signal(Signal::SIGINT);
    assert_eq!(run.done().code, 137);
}

#[test]
fn a_waiting_task_is_explained_once_and_withdrawn() {
    let Some(cluster) = Cluster::quick() else { return };
    let large = ["run", "--cpus", "4000", "--name"];
    let timed = cluster.start(&[&large[..], &["timed", "--timeout", "6s", "true"]].concat());
    let interrupted = cluster.start(&[&large[..], &["interrupted", "true"]].concat());
    wait_until("it says why", || interrupted.err().contains("4000"));
    interrupted.signal(Signal::SIGTERM);
    assert_eq!(interrupted.done().code, 143);
    let done = timed.done();
    assert!(done.code == 125 && done.err.contains("was not scheduled within 6s"), "{done:?}");
    assert_eq!(done.err.matches("headroom: timed").count(), 1, "{done:?}");
    ["timed", "interrupted"].iter().for_each(|job| wait_until_cancelled(&cluster, job));
}

#[test]
fn an_exit_and_its_output_outlive_the_allocator() {
    let Some(mut cluster) = separately() else { return };
    let go = cluster.workspace.path().join("go").display().to_string();
    let run = start(
        &cluster,
        "",
        &format!("echo ready; until test -e {go}; do sleep 0.1; done; echo two; exit 7"),
    );
    let waiting = cluster.start(&[
        "run",
        "--name",
        "large",
        "-v",
        "--cpus",
        "4000",
        "--timeout",
        "8s",
        "true",
    ]);
    wait_until("it is submitted", || waiting.err().contains("subscribed"));
    cluster.kill_allocator();
    let _ = cluster.workspace.write("go", "");
    let done = waiting.done();
    assert!(done.code == 125 && done.err.contains("was not scheduled within 8s"), "{done:?}");
    let early = cluster.start(&["run", "-m", "32MiB", "--", "echo", "well"]);
    wait_until("it waits for the allocator", || early.err().contains("trying again"));
    cluster.start_allocator(&Settings::quick());
    let done = run.done();
    assert_eq!((done.code, &*done.out), (7, "ready\ntwo\n"), "{done:?}");
    assert_eq!(done.err.matches("the task keeps running").count(), 1, "{done:?}");
    assert_eq!(early.done().out, "well\n");
    wait_until_cancelled(&cluster, "large");
}

#[test]
fn a_command_that_was_away_for_too_long_learns_that_its_task_was_killed() {
    let Some(cluster) = Cluster::quick() else { return };
    let (listener, allocator) =
        (TcpListener::bind("127.0.0.1:0").expect("a port"), cluster.socket());
    let mut command = program("headroom");
    command.args(["--address", &listener.local_addr().expect("an address").to_string()]);
    command.args(["run", "--name", "asleep", "--away", "2s", "--", "sh", "-c", FOR_EVER]);
    let (sender, connections) = mpsc::channel();
    thread::spawn(move || {
        for near in listener.incoming().flatten() {
            let Ok(far) = TcpStream::connect(allocator) else { return };
            for pair in [[&near, &far], [&far, &near]] {
                let [mut from, mut to] = pair.map(|it| it.try_clone().expect("a socket"));
                thread::spawn(move || io::copy(&mut from, &mut to));
            }
            let _ = sender.send([near, far]);
        }
    });
    let run = Started::new(command, cluster.workspace.path());
    wait_until("it is ready", || run.out().contains("ready"));
    // As a laptop that sleeps.
    run.signal(Signal::SIGSTOP);
    wait_until("its lease has expired", || {
        connections.try_iter().flatten().for_each(|socket| _ = socket.shutdown(Shutdown::Both));
        cluster.task("asleep")["state"] == "killed"
    });
    run.signal(Signal::SIGCONT);
    let done = run.done();
    assert!(done.code == 143 && done.err.contains("--away"), "{done:?}");
}

#[test]
fn a_third_interrupt_does_not_wait_even_where_a_call_hangs() {
    let Some(cluster) = separately() else { return };
    let mut run = start(&cluster, "--name left", FOR_EVER);
    cluster.allocator().signal(Signal::SIGSTOP);
    // On a busy machine, two of them may count as one.
    wait_until("it has left", || {
        run.signal(Signal::SIGINT);
        run.has_ended()
    });
    cluster.allocator().signal(Signal::SIGCONT);
    assert_eq!(run.done().code, 130);
    wait_until_cancelled(&cluster, "left");
}

#[test]
fn the_job_of_a_killed_command_is_cancelled() {
    let Some(cluster) = Cluster::quick() else { return };
    let run = start(&cluster, "--name busy", "echo ready; while :; do echo y; sleep 0.01; done");
    assert!(cluster.expect_success(&["logs", "busy"]).starts_with("ready\n"));
    assert!(cluster.expect_success(&["logs", "-n", "1", "busy"]).lines().count() <= 1);
    run.signal(Signal::SIGKILL);
    wait_until_cancelled(&cluster, "busy");
}

#[test]
fn a_slow_reader_gets_all_output_or_an_error_and_a_closed_pipe_cancels() {
    let Some(cluster) = can_run()
        .then(|| Cluster::up(&Settings::quick().agent("log_file_mib = 1\nlog_files = 1\n")))
    else {
        return;
    };
    let piped = |name, script| {
        let mut command = cluster.command(&["run", "--name", name, "--", "sh", "-c", script]);
        let mut run = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("started");
        let mut out = BufReader::new(run.stdout.take().expect("a pipe"));
        out.fill_buf().expect("output");
        (run, out)
    };
    for (name, script, code) in [("slow", "seq 100000", 0), ("lossy", "seq 2000000", 125)] {
        let ((run, mut out), mut text) = (piped(name, script), String::new());
        cluster.expect_success(&["wait", name]);
        out.read_to_string(&mut text).expect("output");
        let done = run.wait_with_output().expect("its exit");
        assert_eq!(done.status.code(), Some(code), "{done:?}");
        assert_eq!(
            String::from_utf8_lossy(&done.stderr).contains("of the output are lost"),
            code != 0
        );
        assert!(code != 0 || text.lines().count() == 100_000);
    }
    let (mut run, out) = piped("closed", "while :; do echo y; sleep 0.05; done");
    drop(out);
    // 128 + SIGPIPE, as a local command would end.
    assert_eq!(run.wait().expect("its exit").code(), Some(141));
    wait_until_cancelled(&cluster, "closed");
}

#[test]
fn other_commands_have_exit_codes_of_their_own() {
    let Some(cluster) = Cluster::quick() else { return };
    for (line, code, message) in [
        (&["logs", "nobody"][..], 4, "no task named \"nobody\""),
        (&["kill", "nobody"], 4, "headroom ps -a"),
        (&["why", "nobody"], 4, "no task, framework or node"),
        (&["drain", "nobody"], 4, "headroom agents"),
        (&["role", "set", "x"], 2, "--weight"),
        (&["top"], 2, "--once"),
        (&["top", "--once"], 0, ""),
    ] {
        let done = cluster.headroom(line);
        assert!(done.code == code && done.err.contains(message), "{line:?}: {done:?}");
    }
    assert!(cluster.headroom(&["top", "--once", "--json"]).json().is_object());
}
