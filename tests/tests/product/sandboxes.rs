//! Sandboxes and endpoints as Mesos' clients know them, and the duties of Mesos' command executor.

mod images;
mod launches;
mod lent_work;

use std::fs;

use headroom_proto::v1::{
    Check, Command, FrameworkInfo, HealthCheck, HttpCheck, Reason, Resources, TaskInfo, TaskState,
    check, check_status,
};
use headroom_tests::{
    Cluster, Framework, Settings, can_run, get, get_json, task, wait_for, wait_until,
};

fn small() -> Resources {
    Resources { cpus: 0.1, memory_mib: 64.0, ..Default::default() }
}

async fn subscribed(cluster: &Cluster) -> Framework {
    // The framework survives the absence of the agent.
    let info =
        FrameworkInfo { name: "checks".into(), failover_timeout_ms: 600_000, ..Default::default() };
    Framework::subscribe(cluster.address(), info).await.expect("in")
}

#[test]
fn the_agents_endpoints_show_a_task_and_its_sandbox() {
    let Some(cluster) = Cluster::quick() else { return };
    let line = "env; echo ready; while [ ! -e go ]; do sleep 0.05; done";
    let run = cluster.run_named("web", &["--", "sh", "-c", line]);
    let pages = cluster.agent_address();
    let state = wait_for("the task is shown as running", || {
        let state = get_json(&pages, "/slave(1)/state");
        let task = &state["frameworks"][0]["executors"][0]["tasks"][0];
        (task["state"] == "TASK_RUNNING").then(|| state.clone())
    });
    let agent = state["id"].as_str().expect("an id");
    assert_eq!(state["pid"], format!("slave(1)@{pages}"));
    assert_eq!(
        state["flags"]["work_dir"],
        cluster.workspace.state().join("agent").display().to_string()
    );
    assert!(state["resources"]["cpus"].as_f64() > Some(0.0), "{state}");
    let framework = &state["frameworks"][0];
    let executor = &framework["executors"][0];
    let place = executor["directory"].as_str().expect("a directory");
    let id = framework["id"].as_str().expect("an id");
    let container = executor["container"].as_str().expect("an id");
    let below = format!("/slaves/{agent}/frameworks/{id}/executors/web/runs/{container}");
    assert!(place.ends_with(&below), "{place}");
    // The task's environment, read from its output as the web interface reads it.
    let text = wait_for("the task's output", || {
        let piece = get_json(&pages, &format!("/files/read?path={place}/stdout&offset=0"));
        piece["data"].as_str().filter(|data| data.ends_with("ready\n")).map(str::to_owned)
    });
    for line in [
        format!("MESOS_SANDBOX={place}"),
        format!("MESOS_DIRECTORY={place}"),
        format!("MESOS_SLAVE_ID={agent}"),
        format!("MESOS_FRAMEWORK_ID={id}"),
        "MESOS_EXECUTOR_ID=web".to_owned(),
        format!("MESOS_AGENT_ENDPOINT={pages}"),
        format!("MESOS_SLAVE_PID=slave(1)@{pages}"),
        "MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD=5secs".to_owned(),
        "MESOS_ALLOCATION_ROLE=*".to_owned(),
    ] {
        assert!(text.lines().any(|found| found == line), "no {line} in {text}");
    }
    let latest = format!("/frameworks/{id}/executors/web/runs/latest/stdout");
    let (status, whole) = get(&pages, &format!("/files/download?path={latest}"));
    assert_eq!((status, String::from_utf8(whole).expect("utf-8")), (200, text));
    let statistics = get_json(&pages, "/monitor/statistics");
    let own = &statistics[0];
    assert_eq!((&own["executor_id"], &own["framework_id"]), (&"web".into(), &id.into()));
    assert!(own["statistics"]["mem_total_bytes"].as_u64() > Some(0), "{own}");
    assert!(own["statistics"]["cpus_user_time_secs"].is_number(), "{own}");
    assert_eq!(own["statistics"]["mem_limit_bytes"], 64 << 20);
    // The shell, and now and then its `sleep`.
    assert!(own["statistics"]["processes"].as_u64() >= Some(1), "{own}");
    assert_eq!(get_json(&pages, "/containers")[0]["container_id"], container);
    let metrics = get_json(&pages, "/metrics/snapshot");
    assert_eq!(metrics["slave/tasks_running"], 1.0);
    assert!(metrics["slave/cpus_used"].as_f64() > Some(0.0), "{metrics}");
    // The pages still show the task after its end.
    fs::write(std::path::Path::new(place).join("go"), "").expect("go");
    assert_eq!(run.done().code, 0);
    wait_until("the task is shown as ended", || {
        let ended = &get_json(&pages, "/state")["frameworks"][0]["completed_executors"][0];
        ended["completed_tasks"][0]["state"] == "TASK_FINISHED" && ended["directory"] == place
    });
    cluster.wait_until_empty();
}

#[test]
fn files_in_the_sandbox_can_be_read_from_elsewhere_and_no_others() {
    let Some(cluster) = Cluster::quick() else { return };
    let line = "mkdir out; echo 1,2 > out/result.csv; ln -s result.csv out/latest; mkfifo pipe; \
                ln -s /etc/hostname host; ln -s / root";
    assert_eq!(cluster.run(&["--name", "job", "--", "sh", "-c", line]).code, 0);
    let read = |file: &str| cluster.headroom(&["logs", "job", "--file", file]);
    for file in ["out/result.csv", "out/latest", "out/../out/result.csv"] {
        let done = read(file);
        assert_eq!((done.code, done.out.as_str()), (0, "1,2\n"), "{file}: {done:?}");
    }
    for file in ["host", "root/etc/hostname", "/etc/hostname", "../../latest", "pipe", "out", "no"]
    {
        let done = read(file);
        assert_eq!((done.code, done.out.as_str()), (1, ""), "{file}: {done:?}");
        assert!(done.err.contains(&format!("no file {file:?}")), "{file}: {done:?}");
    }
    cluster.wait_until_empty();
}

#[test]
fn uris_are_fetched_before_the_task_starts() {
    let Some(cluster) = Cluster::quick() else { return };
    let data = cluster.workspace.write("data.txt", "fetched\n");
    let data = data.display().to_string();
    let done = cluster.run(&["--uri", &data, "--", "cat", "data.txt"]);
    assert_eq!((done.code, done.out.as_str()), (0, "fetched\n"), "{done:?}");
    let missing = format!("{data}.missing");
    let done = cluster.run(&["--uri", &missing, "--", "true"]);
    assert_eq!(done.code, 125, "{done:?}");
    assert!(done.err.contains(&missing) && done.err.contains("No such file"), "{done:?}");
    cluster.wait_until_empty();
}

#[tokio::test(flavor = "multi_thread")]
async fn health_checks_continue_without_the_agent_and_kill_the_task() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick();
    let mut cluster = Cluster::start_separately(&settings);
    let mut framework = subscribed(&cluster).await;
    let check_of = Command { shell: "test -e well".into(), ..Default::default() };
    let check = Check {
        kind: Some(check::Kind::Command(check_of)),
        delay_ms: Some(0),
        interval_ms: Some(50),
        timeout_ms: None,
        tolerance: None,
    };
    // Failures do not count before the task has created the file.
    let health =
        HealthCheck { check: Some(check), consecutive_failures: Some(2), grace_ms: Some(60_000) };
    let line = "touch well; exec sleep 1000";
    let web = TaskInfo { health_check: Some(health), ..task("web", small(), line) };
    let offer = framework.offer(0.1).await;
    framework.accept(&offer, vec![web]).await.expect("launched");
    loop {
        let status = framework.update().await;
        assert_eq!(status.state(), TaskState::Running, "{status:?}");
        if status.healthy == Some(true) {
            assert_eq!(status.reason(), Reason::HealthCheck);
            break;
        }
    }
    cluster.kill_agent();
    fs::remove_file(cluster.sandbox_file("well").expect("a sandbox")).expect("removed");
    wait_until("the supervisor kills the task", || {
        cluster.workspace.cgroups.task_pids().is_empty()
    });
    cluster.start_agent(&settings, &[]);
    loop {
        let status = framework.update().await;
        if status.state() != TaskState::Running {
            assert_eq!(status.state(), TaskState::Killed, "{status:?}");
            assert_eq!((status.reason(), status.healthy), (Reason::HealthCheck, Some(false)));
            break;
        }
    }
    drop(framework);
    cluster.wait_until_empty();
}

#[tokio::test(flavor = "multi_thread")]
async fn check_results_are_reported_and_the_time_limit_fails_the_task() {
    let Some(cluster) = Cluster::quick() else { return };
    let mut framework = subscribed(&cluster).await;
    // The agent's own HTTP server is the target of the check.
    let port = cluster
        .agent_address()
        .rsplit(':')
        .next()
        .and_then(|port| port.parse().ok())
        .expect("a port");
    let http = HttpCheck { port, path: "/health".into(), ..Default::default() };
    let check_of = Check {
        kind: Some(check::Kind::Http(http)),
        delay_ms: Some(0),
        interval_ms: Some(50),
        timeout_ms: None,
        tolerance: None,
    };
    let slow = TaskInfo {
        check: Some(check_of),
        max_completion_ms: Some(6_000),
        ..task("slow", small(), "sleep 1000")
    };
    let offer = framework.offer(0.1).await;
    framework.accept(&offer, vec![slow]).await.expect("launched");
    let mut found = Vec::new();
    let last = loop {
        let status = framework.update().await;
        if status.state() != TaskState::Running {
            break status;
        }
        found.extend(status.check.and_then(|check| check.kind));
    };
    let answered = |kind: &check_status::Kind| matches!(kind, check_status::Kind::Http(result) if result.status_code == Some(200));
    assert!(found.iter().any(answered), "{found:?}");
    assert_eq!(last.state(), TaskState::Failed, "{last:?}");
    assert_eq!(last.reason(), Reason::MaxCompletionTime);
    drop(framework);
    cluster.wait_until_empty();
}

#[test]
fn a_task_may_remove_or_replace_its_output_s_files() {
    let Some(cluster) = Cluster::quick() else { return };
    let run = |name: &str, flags: &[&str], line: &str| {
        let line = [&["--name", name], flags, &["--", "sh", "-c", line]].concat();
        let done = cluster.run(&line);
        assert_eq!(done.code, 0, "{done:?}");
        done
    };
    let lines = [
        "echo begin; sleep 0.2; rm -f *; echo result",
        "echo begin; sleep 0.2; echo mine > stdout; echo result",
        "echo begin; sleep 0.2; mv stdout old; ln -s /etc/hostname stdout; echo result",
    ];
    for (name, line) in ["removes", "writes", "links"].into_iter().zip(lines) {
        let done = run(name, &[], line);
        assert_eq!(done.out, "begin\nresult\n", "{line}: {done:?}");
        let logs = cluster.headroom(&["logs", name]);
        assert_eq!((logs.code, logs.out.as_str()), (0, "begin\nresult\n"), "{line}: {logs:?}");
    }
    // A file of that name belongs to the task, though the task writes nothing else.
    let file = cluster.workspace.write("stdout", "sent\n").display().to_string();
    assert_eq!(run("sent", &["--upload", &file], "cat stdout > copy").out, "");
    assert_eq!(cluster.headroom(&["logs", "sent", "--file", "copy"]).out, "sent\n");
    // Of a task that leaves its files alone, one copy stays, where it always was.
    run("plain", &[], "echo plain");
    assert_eq!(cluster.headroom(&["logs", "plain"]).out, "plain\n");
    let kept = fs::read_dir(cluster.workspace.state().join("agent/meta/outputs")).expect("kept");
    let kept = kept.map(|file| file.expect("a file").path());
    let texts: Vec<_> = kept.filter_map(|file| fs::read_to_string(file).ok()).collect();
    assert!(texts.len() >= 4 && texts.iter().all(|text| text != "plain\n"), "{texts:?}");
    cluster.wait_until_empty();
}
