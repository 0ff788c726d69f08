//! The web UI: what the allocator answers it, and how it looks in a browser.

mod actions;
mod views;

use headroom_tests::{
    Cluster, Docker, IMAGE, Json, Settings, can_run, get, get_json, wait_for, wait_until,
};
use std::{
    env,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
    path::Path,
    process::Command,
};

/// Directory of the page's sources with their packages, set by `cargo xtask test page`.
const WEB: &str = "HEADROOM_PAGE";
/// What a browser takes.
const BROWSER: &str = "Accept: text/html,application/xhtml+xml\r\nAccept-Encoding: gzip";
/// It is markup for a browser, and no harm.
const ODD: &str = "<img src=x onerror=document.title='broken'> & Ünï 🚀";

/// The head and body of the answer to a request with these headers.
fn ask(address: &str, request: &str, headers: &str, body: &str) -> (String, Vec<u8>) {
    let mut stream = TcpStream::connect(address).expect("a connection");
    let length = body.len();
    let head =
        format!("{request} HTTP/1.0\r\nHost: {address}\r\n{headers}\r\nContent-Length: {length}");
    write!(stream, "{head}\r\n\r\n{body}").expect("a request");
    let mut all = Vec::new();
    stream.read_to_end(&mut all).expect("an answer");
    let end = all.windows(4).position(|four| four == b"\r\n\r\n").expect("a head");
    (String::from_utf8_lossy(&all[..end]).into_owned(), all[end + 4..].to_vec())
}

/// The first events of the stream, up to one with this name.
fn events(address: &str, last: &str) -> Vec<(String, Json)> {
    let mut stream = TcpStream::connect(address).expect("a connection");
    write!(stream, "GET /page/live HTTP/1.1\r\nHost: {address}\r\n\r\n").expect("a request");
    let (mut found, mut name) = (Vec::new(), String::new());
    for line in BufReader::new(stream).lines() {
        let line = line.expect("a line");
        if let Some(event) = line.strip_prefix("event: ") {
            name = event.to_owned();
        }
        if let Some(data) = line.strip_prefix("data: ") {
            found.push((name.clone(), serde_json::from_str(data).expect("JSON")));
            if name == last {
                break;
            }
        }
    }
    found
}

fn names(list: &Json) -> Vec<&str> {
    let rows = list["rows"].as_array().into_iter().flatten();
    rows.filter_map(|row| row["id"].as_str()).collect()
}

#[test]
fn browsers_get_a_page_and_programs_a_text() {
    let Some(cluster) = Cluster::quick() else { return };
    let address = cluster.address();
    let (status, text) = get(address, "/");
    assert!(status == 200 && text.starts_with(b"Headroom allocator "));
    let (head, page) = ask(address, "GET /", BROWSER, "");
    assert!(head.contains("text/html") && head.contains("gzip"), "{head}");
    assert!(page.starts_with(&[0x1f, 0x8b]) && page.len() < 150 * 1024, "{} bytes", page.len());
    let (_, plain) = ask(address, "GET /", "Accept: text/html", "");
    assert!(plain.starts_with(b"<!doctype html>"));
    let tag = head.lines().find_map(|line| line.strip_prefix("etag: ")).expect("a tag");
    let known = format!("{BROWSER}\r\nIf-None-Match: {tag}");
    assert!(ask(address, "GET /", &known, "").0.contains(" 304 "));
}

#[test]
fn the_page_learns_who_runs_who_waits_and_who_lends() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::up(&Settings::quick().agent("cpus = 8.0\n"));
    let address = cluster.address();
    let _web = cluster.run_named("web", &["--cpus", "2", "--", "sh", "-c", "echo hello; sleep 1h"]);
    let _huge = cluster.start(&["run", "--name", "huge", "--cpus", "1000", "--", "true"]);
    let queue = wait_for("the queue has the waiting task", || {
        let queue = get_json(address, "/v1/queue?estimates=1");
        (queue["jobs"][0]["state"] == "QUEUE_STATE_IMPOSSIBLE").then_some(queue)
    });
    assert!(queue["jobs"][0]["reason"].as_str().is_some_and(|why| why.contains("1000")));
    let sample = wait_for("a snapshot with the running task", || {
        let events = events(address, "cluster");
        assert_eq!(events[0].0, "reader");
        assert_eq!(events[0].1["may_switch"], true);
        let (_, sample) = events.into_iter().next_back()?;
        (sample["running"] == 1).then_some(sample)
    });
    assert_eq!(sample["nodes"], 1);
    assert_eq!(sample["bars"][0]["reserved"], 2.0);
    assert_eq!(sample["bars"][0]["held"], 2.0);
    lists(address);
    switch(address);
}

/// The tasks `web` and `huge`, their node and their output.
fn lists(address: &str) {
    let list = |query: &str| get_json(address, &format!("/page/tasks?{query}"));
    assert_eq!(names(&list("")), ["web"]);
    assert_eq!(names(&list("show=waiting&search=HUG")), ["huge"]);
    assert!(names(&list("search=nobody")).is_empty());
    let row = &list("")["rows"][0];
    let framework = row["framework"].as_str().expect("an id");
    let node =
        get_json(address, &format!("/page/node?id={}", row["node"].as_str().expect("an id")));
    assert_eq!(node["row"]["cpus"], Json::from(vec![8.0, 2.0]));
    let output = format!("/page/output?task=web&framework={framework}&file=stdout");
    wait_until("the output", || get(address, &output).1 == b"hello\n");
}

fn switch(address: &str) {
    let kind = "Content-Type: application/json";
    let (head, _) = ask(address, "POST /page/lending", kind, "{\"on\":false}");
    assert!(head.contains(" 204 "), "{head}");
    wait_until("the next snapshot shows it", || {
        events(address, "cluster").pop().expect("a snapshot").1["lending"]["mode"] == "off"
    });
    let foreign = format!("{kind}\r\nOrigin: http://elsewhere.example");
    assert!(ask(address, "POST /page/lending", &foreign, "{\"on\":true}").0.contains(" 403 "));
}

/// Starts what the pictures show, and has `web/test.mjs` drive a browser.
#[test]
#[ignore = "cargo xtask test page"]
fn a_browser_shows_the_cluster() {
    if !can_run() {
        return;
    }
    let web = env::var_os(WEB).expect("cargo xtask test page sets it");
    let settings = Settings::quick().agent(
        "cpus = 24.0\nhostname = \"node1\"\nlog_file_mib = 400\nforecast_young_s = 1\nforecast_horizon_s = 3\nforecast_average_s = 1\n",
    );
    let Some(docker) = Docker::start_bridged(&[]) else { return };
    let cluster = Cluster::start_separately(&docker.settings(settings));
    let commit = "while :; do dd if=/dev/zero of=log bs=4k count=20 oflag=dsync status=none; sleep 0.05; done";
    let serve = "while :; do echo \"$(date +%T) served a request\"; sleep 1; done";
    let _tasks = [
        cluster.run_named("web", &["--cpus", "6", "--memory", "1GiB", "--", "sh", "-c", serve]),
        cluster
            .run_named("postgres", &["--cpus", "4", "--memory", "2GiB", "--", "sh", "-c", commit]),
        cluster.run_named(ODD, &["--cpus", "0.5", "--", "sleep", "1h"]),
        cluster.run_named(&"long".repeat(50), &["--cpus", "0.5", "--", "sleep", "1h"]),
        cluster
            .run_named("crunch", &["--revocable", "--cpus", "3", "--", "sha256sum", "/dev/zero"]),
    ];
    let _huge = cluster.start(&["run", "--name", "train", "--cpus", "64", "--", "true"]);
    start_jobs(&cluster);
    let pictures = Path::new(env!("CARGO_TARGET_TMPDIR")).join("screenshots");
    let mut node = Command::new("node");
    node.arg("test.mjs").arg(format!("http://{}", cluster.address())).arg(&pictures);
    let status = node.current_dir(&web).status().expect("node runs");
    assert!(status.success(), "the pictures are in {}", pictures.display());
}

fn start_jobs(cluster: &Cluster) {
    let run = |options: &str, script: &str| {
        let options: Vec<_> = options.split(' ').collect();
        cluster.expect_success(
            &[&["run", "--cpus", "0.1"], &options[..], &["sh", "-c", script]].concat(),
        );
    };
    let crash = "echo starting; printf '\\033[31m<b>fatal</b>: cannot connect to db:5432\\033[0m\\n' >&2; exit 2";
    run("--detach --restart --name checkout", crash);
    run(
        "--queue --name sweep --array 1-120%4",
        "[ $((HEADROOM_INDEX % 37)) != 0 ] || { echo diverged >&2; exit 1; }",
    );
    run("--queue --name render --array 1-100000%2", "sleep 0.5");
    cluster.expect_success(&[
        "run",
        "--cpus",
        "0.1",
        "--cron",
        "0 3 * * *",
        "--name",
        "backup",
        "echo",
        "saved",
    ]);
    let files = "echo '<script>document.title=\"broken\"</script>' > '<img src=x>.html'";
    run(
        "--queue --name flood",
        &format!("{files}; head -c 300000000 /dev/zero | tr '\\0' x; echo needle"),
    );
    cluster.expect_success(&["wait", "flood"]);
    assert_eq!(cluster.headroom(&["wait", "sweep"]).code, 1);
    cluster.expect_success(&["role", "set", "research", "--weight", "2"]);
    cluster.expect_success(&["quota", "set", "research", "--limit", "cpus=8"]);
    let shop = format!(
        "name: shop
services:
  db: {{image: {IMAGE}, command: sleep 1000, healthcheck: {{test: exit 0, interval: 1s}}}}
  \
         cart: {{image: {IMAGE}, command: sleep 1000, deploy: {{replicas: 2}}}}
"
    );
    let shop = cluster.workspace.write("compose.yaml", &shop);
    cluster.expect_success(&["job", "run", &shop.display().to_string()]);
    let probe = format!("http://{}/healthz", cluster.address());
    cluster.expect_success(&[
        "lending", "trial", "--node", "node1", "--for", "30s", "--probe", &probe,
    ]);
    run(
        "--detach --revocable --name export",
        "while :; do dd if=/dev/zero of=out bs=1M count=20 conv=fsync; done",
    );
}
