//! Who may do what the web UI offers.

use super::ask;
use headroom_test_support::needs;
use headroom_tests::{Cluster, Json, Settings, can_run, wait_until};
use std::{fs, process::Command};

/// The status and the body. Without `user`, the caller is this machine's root.
fn call(cluster: &Cluster, user: Option<&str>, path: &str, body: Option<&str>) -> (String, String) {
    let mut curl = Command::new("curl");
    curl.args(["-s", "-w", "\n%{http_code}", &format!("http://{}{path}", cluster.address())]);
    curl.args(user.iter().flat_map(|user| ["-u", user]));
    curl.args(body.iter().flat_map(|body| ["-H", "Content-Type: application/json", "-d", body]));
    let answer = String::from_utf8(curl.output().expect("curl").stdout).expect("text");
    answer.rsplit_once('\n').map(|(body, status)| (status.into(), body.into())).expect("a status")
}

fn token(cluster: &Cluster, name: &str, rights: &[&str]) -> String {
    let token = cluster.expect_success(&[&["token", "create", name], rights].concat());
    let token: Json = serde_json::from_str(&token).expect("JSON");
    format!("{name}:{}", token["secret"].as_str().expect("a secret"))
}

#[test]
fn only_owners_and_operators_change_something_and_that_is_audited() {
    needs!(Curl);
    if !can_run() {
        return;
    }
    let cluster = Cluster::up(&Settings::quick());
    let viewer = token(&cluster, "viewer", &["--viewer"]);
    let other = token(&cluster, "other", &["--role", "lab", "--user", "nobody"]);
    let run = |line: &[&str]| cluster.expect_success(&[&["run", "--cpus", "0.1"], line].concat());
    run(&["--queue", "--name", "array", "--array", "1-2", "sh", "-c", "echo hidden; exit 1"]);
    run(&["--cron", "0 0 29 2 *", "--name", "cron", "true"]);
    run(&["--detach", "--restart", "--name", "web", "sleep", "1h"]);
    assert_eq!(cluster.headroom(&["wait", "array"]).code, 1);
    run(&["--queue", "--name", "typo", "/hidden/program"]);
    wait_until("its event", || cluster.expect_success(&["events"]).contains("/hidden/program"));
    reads(&cluster, &viewer, &other);

    let node = format!("{{\"id\":{}}}", cluster.node()["agent_id"]);
    let audit = || {
        fs::read_to_string(cluster.workspace.state().join("allocator/audit.log")).expect("a log")
    };
    for (path, body, record) in [
        ("/v1/jobs/1/retry?task=", "{\"only_failed\":true}", "retried a job\",\"job\":1"),
        ("/v1/jobs/2/retry?task=", "{}", "retried a job\",\"job\":2"),
        ("/v1/jobs/2/pause?task=", "{\"paused\":true}", "paused or resumed a job\",\"job\":2"),
        ("/v1/jobs/3/retry?task=", "{}", "retried a job\",\"job\":3"),
        ("/v1/jobs/3/cancel?task=", "{}", "cancelled a job or its task\",\"job\":3"),
        ("/page/lending", "{\"on\":false}", "set a switch for lending"),
        ("/page/drain", &node, "drains an agent"),
        ("/page/reactivate", &node, "reactivated an agent"),
    ] {
        assert_eq!(call(&cluster, Some(&viewer), path, Some(body)).0, "403", "{path}");
        // Another user does not even learn that the job exists.
        let refusal = if path.starts_with("/v1") { "404" } else { "403" };
        assert_eq!(call(&cluster, Some(&other), path, Some(body)).0, refusal, "{path}");
        let foreign = "Content-Type: application/json\r\nOrigin: http://elsewhere.example";
        assert!(ask(cluster.address(), &format!("POST {path}"), foreign, body).0.contains(" 403 "));
        assert!(!audit().contains(record), "{path}");
        // A node is reactivated only once it is drained.
        wait_until(path, || call(&cluster, None, path, Some(body)).0.starts_with("20"));
        wait_until(record, || audit().lines().any(|it| it.contains(record) && it.contains("root")));
    }
}

/// The failed job 1 is root's.
fn reads(cluster: &Cluster, viewer: &str, other: &str) {
    let job: Json =
        serde_json::from_str(&call(cluster, None, "/page/job?number=1", None).1).expect("JSON");
    let framework = job["job"]["framework_id"].as_str().expect("an ID");
    let task = format!("/page/task?id=array-1&framework={framework}");
    for path in ["/page/job?number=1", "/page/failures", "/v1/events", &task] {
        let [own, seen, unseen] =
            [None, Some(viewer), Some(other)].map(|it| call(cluster, it, path, None).1);
        assert!(own.contains("hidden") && own.contains("array"), "{path}: {own}");
        assert!(seen.contains("array") && !seen.contains("hidden"), "{path}: {seen}");
        assert!(
            !seen.contains("exited with") && !seen.contains("\"may_change\":true"),
            "{path}: {seen}"
        );
        assert!(!unseen.contains("root"), "{path}: {unseen}");
    }
    for (call_name, file) in
        [("output", "stdout"), ("download", "stdout"), ("search", "stdout"), ("files", "")]
    {
        let path =
            format!("/page/{call_name}?task=array-1&framework={framework}&file={file}&search=h");
        let statuses = [None, Some(viewer), Some(other)].map(|it| call(cluster, it, &path, None).0);
        assert_eq!(statuses, ["200", "403", "403"], "{path}");
    }
}
