//! `headroom lending report` agrees with the kernel, whichever daemon dies meanwhile.

use headroom_tests::{Cluster, Json, Settings, can_run, wait_for, wait_until};

fn seconds(report: &Json, field: &str) -> f64 {
    report[field].as_f64().expect("hours") * 3_600.0
}

#[test]
fn a_task_counts_once_across_restarts_and_its_work_is_lost_when_it_is_preempted() {
    if !can_run() {
        return;
    }
    // With more CPUs than the machine has, some are idle beside other tests.
    let settings = Settings::quick().agent("lend_only = true\ncpus = 64.0\n");
    let mut cluster = Cluster::start_separately(&settings);
    let report = |cluster: &Cluster| cluster.headroom(&["lending", "report", "--json"]).json();
    let goes_on = |cluster: &Cluster| {
        let before = seconds(&report(cluster), "cpu_hours");
        wait_until("the report grows", || seconds(&report(cluster), "cpu_hours") > before + 0.05);
    };
    let lent = ["--revocable", "--detach", "--name", "crunch", "--cpus=0.1", "--limit-cpus=0.2"];
    let done = cluster.run(&[&lent[..], &["--", "sha256sum", "/dev/zero"]].concat());
    assert_eq!(done.code, 0, "{done:?}");
    goes_on(&cluster);
    let why = cluster.headroom(&["why", "crunch", "--json"]).json();
    assert_eq!(why["protection"], "balanced", "{why}");
    cluster.kill_allocator();
    cluster.start_allocator(&settings);
    goes_on(&cluster);
    cluster.kill_agent();
    cluster.start_agent(&settings, &[]);
    goes_on(&cluster);

    cluster.expect_success(&["lending", "off"]);
    let used = wait_for("the task is preempted", || {
        cluster.headroom(&["job", "history", "--json"]).json()["tasks"][0]["cpu_seconds"].as_f64()
    });
    let report = report(&cluster);
    for part in [&report, &report["nodes"][0], &report["users"][0]] {
        for field in ["cpu_hours", "lost_cpu_hours"] {
            assert!((seconds(part, field) - used).abs() < 1e-3, "it used {used} s: {report}");
        }
        assert_eq!(part["preempted_tasks"], 1, "{report}");
    }
    assert_eq!(report["gaps"].as_array().map(Vec::len), Some(1), "{report}");
    assert_eq!(cluster.headroom(&["lending", "report", "--node", "nowhere"]).code, 4);

    cluster.expect_success(&["lending", "forget"]);
    wait_until("the agent obeys", || cluster.agent().log().contains("forgot its CPU peaks"));
}
