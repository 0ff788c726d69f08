//! Many commands as one job, and their result files.

use super::{SMALL, exit_code, in_workspace, inspect, submit, try_submit};
use headroom_tests::{Cluster, Settings, can_run, get, get_json, wait_until};
use std::fs;

#[test]
fn lists_steps_and_a_limit_run_each_index_once_and_one_at_a_time() {
    let Some(cluster) = Cluster::quick() else { return };
    let dir = cluster.workspace.path().display().to_string();
    let script = format!(
        "mkdir {dir}/lock && echo $HEADROOM_INDEX >> {dir}/ran && sleep 0.1 && rmdir {dir}/lock"
    );
    submit(&cluster, "some", "--array 1,5,10-30:10%1", &script);
    assert_eq!(exit_code(&cluster, "some"), 0);
    assert_eq!(fs::read_to_string(format!("{dir}/ran")).expect("a file"), "1\n5\n10\n20\n30\n");
}

#[test]
fn too_many_failures_cancel_the_rest_of_a_large_array() {
    let Some(cluster) = Cluster::quick() else { return };
    submit(&cluster, "bad", "--array 1-100000%2 --max-failures 3", "exit 9");
    assert_eq!(exit_code(&cluster, "bad"), 9);
    let counts = &inspect(&cluster, "bad")["counts"];
    assert!(counts["cancelled"].as_u64().is_some_and(|count| count > 99_990), "{counts}");
}

#[test]
fn each_line_of_a_file_from_windows_stays_text() {
    let Some(cluster) = Cluster::quick() else { return };
    let _ = cluster.workspace.write("lines", "\u{feff}a  b\r\n\r\n$(exit 1); ä\r\n");
    let line = [
        &["run", "--name", "each", "--each-line", "lines"],
        &SMALL[..],
        &["--", "echo", "<", "{}"],
    ];
    assert_eq!(in_workspace(&cluster, &line.concat()).code, 0);
    assert_eq!(exit_code(&cluster, "each"), 0);
    let outputs = ["each-1", "each-2"].map(|task| cluster.expect_success(&["logs", task]));
    assert_eq!(outputs, ["< a  b\n", "< $(exit 1); ä\n"]);
}

#[test]
fn result_files_come_back_and_missing_ones_are_named() {
    let Some(settings) = can_run().then(Settings::quick) else { return };
    let mut cluster = Cluster::start_separately(&settings);
    let dir = cluster.workspace.path().to_owned();
    let read = |path: &str| fs::read_to_string(dir.join(path)).ok();
    assert_eq!(
        try_submit(&cluster, "now", "--output out/now", "mkdir out; echo now > out/now").code,
        0
    );
    assert_eq!(read("out/now").as_deref(), Some("now\n"));

    let script =
        "case $HEADROOM_INDEX in 1) echo one > result;; 3) ln -s /etc/passwd result;; esac";
    submit(&cluster, "three", "--array 1-3 --output result", script);
    assert_eq!(exit_code(&cluster, "three"), 125);
    let fetched = in_workspace(&cluster, &["job", "fetch", "three"]);
    assert!(fetched.code == 1 && fetched.err.contains("three-2"), "{fetched:?}");
    assert_eq!(read("three/1/result").as_deref(), Some("one\n"));
    assert!(fetched.err.contains("three-3") && read("three/3/result").is_none(), "{fetched:?}");

    wait_until("it is stored", || {
        cluster.expect_success(&["inspect", "three-1"]).contains("in the store")
    });
    cluster.stop_agent();
    wait_until("the node is away", || cluster.node()["connected"] != true);
    let away = in_workspace(
        &cluster,
        &["job", "fetch", "three-1", "later", "-o", "result", "-o", "stdout"],
    );
    assert!(away.code == 1 && read("later/stdout").is_none(), "{away:?}");
    assert_eq!(read("later/result").as_deref(), Some("one\n"));

    let (address, job) = (cluster.address(), get_json(cluster.address(), "/v1/jobs/three"));
    let task =
        format!("task=three-1&framework={}", job["job"]["framework_id"].as_str().expect("an ID"));
    assert_eq!(
        get_json(address, &format!("/page/files?{task}&file="))["results"][0]["name"],
        "result"
    );
    for path in
        [format!("/page/result?{task}&file=result"), "/v1/jobs/three-1/result?output=result".into()]
    {
        let (status, archive) = get(address, &path);
        assert!(
            status == 200 && String::from_utf8_lossy(&archive).contains("one\n"),
            "{path}: {status}"
        );
    }
}

#[test]
fn jobs_start_by_priority_and_then_in_the_order_of_submission() {
    let Some(settings) = can_run().then(|| Settings::quick().agent("cpus = 0.01\n")) else {
        return;
    };
    let cluster = Cluster::start_separately(&settings);
    let dir = cluster.workspace.path().display().to_string();
    submit(&cluster, "gate", "--detach", &format!("until [ -e {dir}/go ]; do sleep 0.05; done"));
    let jobs =
        [("z", "--array 1-2"), ("low", "--priority -1"), ("y", ""), ("high", "--priority 1")];
    for (name, flags) in jobs {
        submit(&cluster, name, &format!("--queue {flags}"), &format!("echo {name} >> {dir}/ran"));
    }
    wait_until("all ask for a place", || cluster.headroom(&["why", "high"]).out.contains("free"));
    let _ = cluster.workspace.write("go", "");
    assert_eq!(cluster.headroom(&["wait", "z", "low", "y", "high"]).code, 0);
    assert_eq!(fs::read_to_string(format!("{dir}/ran")).expect("a file"), "high\nz\nz\ny\nlow\n");
}
