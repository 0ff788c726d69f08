//! Mesos' Java driver with our libmesos meets wrong masters and faulty frameworks. Each fault is named,
//! and nothing hangs. `cargo xtask test spark` runs these tests.

use std::{
    io::{Read as _, Write as _},
    net::TcpListener,
    path::Path,
    process::Command,
    thread,
    time::Duration,
};

use headroom_tests::{Cluster, Done, Spark, Started, Workspace, free_port, source};

/// libmesos tries an unreachable master for a minute.
const TIMEOUT: Duration = Duration::from_secs(120);

fn start(dir: &Path, master: &str, what: &str) -> Started {
    let mut java = Command::new("java");
    java.arg("-cp").arg(Spark::find().home.join("jars/*")).arg(source("spark/Faults.java"));
    Started::new(
        {
            java.args([master, what]);
            java
        },
        dir,
    )
}

/// What Mesos' driver returns after its end.
fn ended_with(done: &Done, status: &str) {
    for call in ["run", "revive", "kill", "start", "stop"] {
        let line = format!("{call}: DRIVER_{status}\n");
        assert!(done.out.contains(&line), "no {line:?} in {done:?}");
    }
    assert_eq!(done.code, 0, "{done:?}");
}

/// A server that answers each request in the same way.
fn server(answer: impl Fn(&str) -> String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    let answer = answer(&address);
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let mut request = [0; 4096];
            let _ = client.read(&mut request);
            let _ = client.write_all(answer.as_bytes());
        }
    });
    address
}

#[test]
#[ignore = "cargo xtask test spark"]
fn wrong_masters_are_named() {
    let workspace = Workspace::new();
    let chunked = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n";
    let cases = [
        (format!("127.0.0.1:{}", free_port()), "cannot reach the master"),
        (server(|_| "220 mail.example.org ESMTP\r\n".into()), "is no Mesos master"),
        (
            server(|_| "HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n".into()),
            "it has no /api/v1/scheduler",
        ),
        (
            server(|own| {
                format!("HTTP/1.1 307 Moved\r\nlocation: //{own}\r\ncontent-length: 0\r\n\r\n")
            }),
            "redirect in a circle",
        ),
        (
            server(|_| format!("{chunked}7\r\n5\nhello\r\n0\r\n\r\n")),
            "sent something that is no event",
        ),
    ];
    // All at once, because some take a minute.
    let started =
        cases.map(|(master, words)| (start(workspace.path(), &master, ""), master, words));
    for (started, master, words) in started {
        let done = started.done_within(TIMEOUT);
        ended_with(&done, "ABORTED");
        let error = done.out.lines().find(|line| line.starts_with("error: ")).unwrap_or_default();
        assert!(error.contains(words) && error.contains(&master), "no {words:?} in {done:?}");
    }
}

#[test]
#[ignore = "cargo xtask test spark"]
fn faulty_frameworks_end_their_driver() {
    let Some(cluster) = Cluster::quick() else { return };
    let run = |what| start(cluster.workspace.path(), cluster.address(), what).done();
    let threw = run("throw");
    ended_with(&threw, "ABORTED");
    assert!(threw.err.contains("IllegalStateException: on purpose"), "{threw:?}");
    ended_with(&run("stop"), "STOPPED");
    let executor = run("executor");
    assert!(executor.err.contains("has no MesosExecutorDriver"), "{executor:?}");
}
