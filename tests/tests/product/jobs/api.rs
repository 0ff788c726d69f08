//! The job API as JSON over HTTP.

use headroom_tests::{Cluster, Json, LONG, get, get_json};
use serde_json::json;
use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
};

/// Returns the status and the body.
pub(super) fn post(cluster: &Cluster, path: &str, headers: &str, body: &Json) -> (u16, Json) {
    let (address, body, mut answer) = (cluster.address(), body.to_string(), String::new());
    let mut stream = TcpStream::connect(address).expect("a connection");
    stream.set_read_timeout(Some(LONG)).expect("a timeout");
    let head = format!("Host: {address}\r\nContent-Length: {}\r\n{headers}", body.len());
    write!(stream, "POST {path} HTTP/1.0\r\n{head}Content-Type: application/json\r\n\r\n{body}")
        .expect("sent");
    stream.read_to_string(&mut answer).expect("an answer");
    let (head, body) = answer.split_once("\r\n\r\n").expect("a body");
    (head[9..12].parse().expect("a status"), serde_json::from_str(body).unwrap_or_default())
}

fn job(name: &str, shell: &str) -> Json {
    let wanted = json!({"resources": {"cpus": 0.1, "memory_mib": 16}});
    let task = json!({"task": {"command": {"shell": shell}}, "wanted": wanted});
    json!({"specification": {"name": name, "job": {"tasks": [task]}}})
}

#[test]
fn a_job_is_submitted_followed_cancelled_and_listed() {
    let Some(cluster) = Cluster::quick() else { return };
    let read = |path: &str| get_json(cluster.address(), &format!("/v1/jobs{path}"));
    let submit = |body: Json| post(&cluster, "/v1/jobs", "", &body);
    let (status, first) = submit(job("a", "echo hello; exit 3"));
    assert_eq!((status, &first["number"]), (200, &json!(1)), "{first}");
    let (_, lines) = get(cluster.address(), "/v1/jobs/1/watch");
    let last = String::from_utf8_lossy(&lines).lines().last().map(serde_json::from_str::<Json>);
    assert_eq!(last.expect("a line").expect("JSON")["job"]["result"]["exit_code"], 3);
    assert_eq!(get(cluster.address(), "/v1/jobs/a/logs"), (200, b"hello\n".to_vec()));

    assert_eq!(submit(job("b", "exec sleep 1000")).0, 200);
    assert_eq!(submit(job("b", "true")).0, 400, "its name is taken");
    let mut once = job("c", "exec sleep 1000");
    once["specification"]["request_id"] = 7.into();
    assert_eq!(submit(once.clone()).1["number"], submit(once).1["number"], "the answer was lost");
    assert!(read("/b/wait?timeout_ms=100")["job"]["result"].is_null());
    assert_eq!(post(&cluster, "/v1/jobs/b/cancel", "", &json!({})).0, 200);
    assert_eq!(read("/b/wait")["job"]["state"], "JOB_STATE_CANCELLED");

    let newest = read("?all=true&page_size=1");
    let next = read(&format!("?all=true&page={}", newest["next_page"]));
    assert_eq!([&newest["jobs"][0]["name"], &next["jobs"][0]["name"]], ["c", "b"]);
    assert_eq!(read("?all=true&states=failed")["jobs"].as_array().map(Vec::len), Some(1));
}

#[test]
fn bad_requests_and_foreign_pages_are_refused() {
    let Some(cluster) = Cluster::quick() else { return };
    for body in [
        json!([]),
        json!({"unknown": 1}),
        json!({"specification": {"name": "a"}}),
        job("a/b", "true"),
    ] {
        let (status, answer) = post(&cluster, "/v1/jobs", "", &body);
        assert!(status == 400 && answer["error"].is_string(), "{body}: {status} {answer}");
    }
    let foreign = post(&cluster, "/v1/jobs", "Origin: http://example.org\r\n", &job("a", "true"));
    assert_eq!(foreign.0, 403);
    assert_eq!(get(cluster.address(), "/v1/jobs/a").0, 404);
}

#[test]
fn a_name_is_kept_a_request_counts_once_and_parameters_mean_what_they_say() {
    let Some(cluster) = Cluster::quick() else { return };
    let read = |path: &str| get_json(cluster.address(), &format!("/v1/jobs{path}"));
    let mut once = job("job-etl", "seq 200000 > r.csv");
    once["specification"]["request_id"] = "0b7e4a52-6f0c-4f6e-9d0a-3f1c2b5a7e90".into();
    let first = post(&cluster, "/v1/jobs", "", &once).1;
    assert_eq!([&first["name"], &first["kind"]], ["job-etl", "JOB_KIND_TASK"]);
    assert_eq!(read("/1/wait")["job"]["state"], "JOB_STATE_SUCCEEDED");
    assert_eq!(post(&cluster, "/v1/jobs", "", &once).1["number"], 1);
    let (status, file) = get(cluster.address(), "/v1/jobs/1/logs?file=r.csv");
    assert_eq!((status, file.len()), (200, 1_288_895));

    assert_eq!(post(&cluster, "/v1/jobs", "", &job("bad", "false")).0, 200);
    assert_eq!(read("/bad/wait")["job"]["state"], "JOB_STATE_FAILED");
    assert_eq!(
        read("?all=true&states=failed&states=succeeded")["jobs"].as_array().map(Vec::len),
        Some(2)
    );

    assert_eq!(post(&cluster, "/v1/jobs", "", &job("long", "exec sleep 1000")).0, 200);
    for _ in 0..2 {
        assert_eq!(post(&cluster, "/v1/jobs/long/pause", "", &json!({})).0, 200);
        assert_eq!(read("/long")["job"]["state"], "JOB_STATE_PAUSED");
    }
}
