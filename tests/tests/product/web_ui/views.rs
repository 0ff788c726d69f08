//! What the allocator answers for the views of jobs, files and the last day.

use super::ask;
use headroom_tests::{Cluster, Json, Settings, can_run, get, get_json, wait_for, wait_until};
use serde_json::json;

#[test]
fn a_crashing_service_and_a_failed_array_are_on_the_front_page() {
    let Some(cluster) = Cluster::quick() else { return };
    let page = |path: &str| get_json(cluster.address(), path);
    let run = |line: &[&str]| cluster.expect_success(&[&["run", "--cpus", "0.1"], line].concat());
    // It crashes once, and then runs.
    let once = format!("mkdir {}/once && exit 3; sleep 1h", cluster.workspace.path().display());
    run(&["--detach", "--restart", "--name", "Crash", "sh", "-c", &once]);
    run(&["--queue", "--name", "array", "--array", "5-7", "sh", "-c", "[ $HEADROOM_INDEX != 6 ]"]);
    run(&["--queue", "--name", "large", "--gpus", "1", "--array", "1-100000", "true"]);
    assert_eq!(cluster.headroom(&["wait", "array"]).code, 1);
    wait_until("it runs again", || {
        let job = page("/page/job?number=1");
        job["job"]["failures"] == 1 && job["job"]["state"] == "JOB_STATE_RUNNING"
    });
    let failures = page("/page/failures");
    assert_eq!(
        (&failures["failing"]["total"], &failures["failed"]["total"]),
        (&1.into(), &1.into())
    );
    assert_eq!(failures["failing"]["jobs"][0]["last_attempt"]["exit_code"], 3);
    let cells = json!([[5, 5, 0, 0, 1, 0, 0], [6, 6, 0, 0, 0, 1, 0], [7, 7, 0, 0, 1, 0, 0]]);
    assert_eq!(page("/page/job?number=2")["grid"]["cells"], cells);
    assert_eq!(
        page("/page/job?number=3")["grid"]["cells"][999],
        json!([99_901, 100_000, 100, 0, 0, 0, 0])
    );
    for (filter, numbers) in
        [("only_failing", vec![1]), ("all&search=RA", vec![2, 1]), ("kinds=array", vec![3])]
    {
        let jobs = page(&format!("/v1/jobs?{filter}"));
        let found = jobs["jobs"].as_array().expect("jobs").iter().map(|job| job["number"].clone());
        assert_eq!(found.collect::<Json>(), json!(numbers), "{filter}");
    }
    wait_until("its use is drawn", || {
        let framework = &page("/page/job?number=1")["job"]["framework_id"];
        let task =
            page(&format!("/page/task?id=Crash&framework={}", framework.as_str().expect("an ID")));
        task["usage"]["curves"]["used_memory_mib"]
            .as_array()
            .is_some_and(|it| it.iter().any(Json::is_f64))
    });
    assert_eq!(page("/page/roles")["rows"][0]["guaranteed"][0], 0.1);
    assert_eq!(page("/page/roles?show=jobs")["total"], 2);
}

#[test]
fn files_are_listed_searched_and_downloaded_but_never_rendered() {
    let Some(cluster) = Cluster::quick() else { return };
    let script =
        "mkdir dir; echo '<script>1</script>' > 'dir/<b>\".html'; ln -s /etc etc; mkfifo dir/pipe
        line() { head -c 1000000 /dev/zero | tr '\\0' x; }; line; printf Needle; line";
    cluster.expect_success(&["run", "--queue", "--name", "t", "sh", "-c", script]);
    cluster.expect_success(&["wait", "t"]);
    let (address, job) = (cluster.address(), get_json(cluster.address(), "/v1/jobs/t"));
    let framework = job["job"]["framework_id"].as_str().expect("an ID");
    let path =
        |call: &str, file: &str| format!("/page/{call}?task=t&framework={framework}&file={file}");
    let entries = json!([{ "name": "<b>\".html", "is_directory": false, "size_bytes": 19 }]);
    assert_eq!(
        get_json(address, &path("files", "dir")),
        json!({ "entries": entries, "is_all": true, "problem": null, "results": [] })
    );
    for outside in ["etc", "..", "/etc", "dir/pipe"] {
        assert_ne!(get(address, &path("files", outside)).0, 200, "{outside}");
    }
    let (head, body) = ask(
        address,
        &format!("GET {}", path("download", "dir/%3Cb%3E%22.html")),
        "Accept: text/html",
        "",
    );
    let is_inert =
        ["attachment; filename=_b__.html", "octet-stream", "nosniff"].map(|it| head.contains(it));
    assert!(is_inert == [true; 3] && body == b"<script>1</script>\n", "{head}");
    assert_eq!(
        ask(address, &format!("GET {}", path("download", "stdout")), "Accept: */*", "").1.len(),
        2_000_006
    );
    let (context, found) =
        ("x".repeat(200), get_json(address, &(path("search", "stdout") + "&search=nEEdle")));
    assert_eq!(
        found,
        json!({ "matches": [[1_000_000, format!("{context}Needle{context}")]], "next": null })
    );
}

#[test]
fn the_last_day_survives_a_crash() {
    if !can_run() {
        return;
    }
    // It is stored every 60 steps.
    let settings = Settings::default().allocator("step = \"100ms\"\n");
    let mut cluster = Cluster::start_separately(&settings);
    let is_reserved = |day: &Json| {
        let points = day["curves"]["reserved_cpus"].as_array();
        points.is_some_and(|points| points.iter().any(|cpus| cpus.as_f64() > Some(0.0)))
    };
    let _task = cluster.run_named("web", &["--cpus", "1", "--", "sleep", "1h"]);
    wait_until("it is sampled", || is_reserved(&get_json(cluster.address(), "/page/day")));
    let file = cluster.workspace.state().join("allocator/last-day.json");
    let before = std::fs::read(&file).unwrap_or_default();
    let before = wait_for("a write", || std::fs::read(&file).ok().filter(|now| *now != before));
    wait_for("a later one", || std::fs::read(&file).ok().filter(|now| *now != before));
    cluster.kill_agent();
    cluster.kill_allocator();
    cluster.start_allocator(&settings);
    assert!(is_reserved(&get_json(cluster.address(), "/page/day")));
}
