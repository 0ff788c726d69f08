//! How soon a failure reaches a webhook, and how soon a browser draws many jobs and tasks.

use super::{Row, row};
use crate::workspace;
use anyhow::{Context as _, Result, ensure};
use headroom_harness::{
    Json,
    cluster::{Cluster, Settings},
    ports::free_port,
    receiver::Receiver,
    wait::wait_or,
};
use std::{
    fs,
    process::{Command, Stdio},
    thread::sleep,
    time::{Duration, SystemTime},
};

const FAILURES: usize = 11;
const AWAY: Duration = Duration::from_secs(60);

/// When the receiver gets the request behind the first `before`.
fn arrival(receiver: &Receiver, before: usize) -> Result<SystemTime> {
    ensure!(wait_or(|| receiver.bodies().len() > before), "the webhook gets nothing");
    Ok(receiver.arrivals()[before])
}

pub(super) fn webhook() -> Result<Vec<Row>> {
    let port = free_port();
    let settings = format!("webhooks.bench.url = \"http://127.0.0.1:{port}/\"\n");
    let cluster = Cluster::up(&Settings::default().allocator(&settings));
    let file = cluster.workspace.path().join("exited");
    let script = format!("touch {}; exit 1", file.display());
    let fail = || cluster.expect_success(&["run", "--queue", "sh", "-c", &script]);
    fail();
    sleep(AWAY);
    let (back, receiver) = (SystemTime::now(), Receiver::at(port));
    let after_return = arrival(&receiver, 0)?.duration_since(back)?.as_secs_f64();
    let delay = |before| {
        fail();
        let arrived = arrival(&receiver, before)?;
        Ok(arrived.duration_since(fs::metadata(&file)?.modified()?)?.as_secs_f64())
    };
    Ok(vec![
        row(
            "from a task's exit to its webhook, one after the other, s",
            (1..=FAILURES).map(delay).collect::<Result<_>>()?,
        ),
        row("from the return of a receiver that was away for a minute, s", vec![after_return]),
    ])
}

/// The array runs meanwhile, and the other jobs wait for a GPU.
pub(super) fn web_ui(jobs: u32) -> Result<Vec<Row>> {
    let cluster = Cluster::up(&Settings::default());
    let array = format!("1-{}%1", jobs * 10);
    cluster.expect_success(&["run", "--queue", "--name", "big", "--array", &array, "sleep", "0.2"]);
    for job in 1..jobs {
        cluster.expect_success(&[
            "run",
            "--queue",
            "--name",
            &format!("job{job}"),
            "--gpus",
            "1",
            "true",
        ]);
    }
    let views = [
        ("the front page".to_owned(), "", ".chart canvas"),
        (format!("the list of {jobs} jobs"), "#/jobs", "tbody tr:nth-child(50)"),
        (
            format!("a job with {} tasks", jobs * 10),
            "#/job/1",
            "main:has(.grid a) tbody tr:nth-child(20)",
        ),
    ];
    let measure = |(what, path, drawn)| {
        let mut node = Command::new("node");
        node.args(["paint.mjs", &format!("http://{}/{path}", cluster.address()), drawn]);
        let output = node
            .current_dir(workspace::root().join("allocator/web/ui"))
            .stdin(Stdio::null())
            .output()?;
        let times: Json = serde_json::from_slice(&output.stdout).with_context(|| {
            format!("run `npm ci` in allocator/web/ui: {}", String::from_utf8_lossy(&output.stderr))
        })?;
        Ok(row(
            format!("{what} in Chromium, ms"),
            vec![times["metrics_ms"].as_f64().context("no time")?],
        ))
    };
    views.into_iter().map(measure).collect()
}
