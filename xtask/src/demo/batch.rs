//! The demo's batch job: compresses the machine's own programs and libraries, again and again, on what
//! the node lends.

use super::{
    stop,
    up::{BATCH_ROLE, Cluster, terminate},
};
use anyhow::Context as _;
use std::{
    io::{BufRead as _, BufReader},
    process::{Child, ChildStdout},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

const NAME: &str = "batch";
/// The part of the node that it asks for, if the node lends as much.
const WANTED: f64 = 0.6;
/// With less it would not get anywhere.
const LEAST_CPUS: f64 = 0.05;
/// The node lends more as it forgets other work on the machine; after this time the job takes what there is.
const TIMEOUT: Duration = Duration::from_secs(12);
/// For a place once the node lends enough; what it lends may have shrunk meanwhile.
const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(3);

/// A running batch job.
pub(super) struct Batch {
    run: Child,
    files: Arc<AtomicU64>,
}

impl Batch {
    /// Starts the job on what the node lends; `None` if that is next to nothing.
    pub(super) fn start(cluster: &Cluster, cpus: usize) -> anyhow::Result<Option<Self>> {
        let wanted = cpus as f64 * WANTED;
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let lendable = stop::wait("what the node lends", TIMEOUT * 2, || {
                let lendable = cluster.agent()?["lendable"]["cpus"].as_f64().unwrap_or(0.0);
                Ok((lendable >= wanted || Instant::now() > deadline).then_some(lendable))
            })?;
            // A little less than it lends: that changes from second to second.
            let asks = if lendable >= wanted { wanted } else { lendable * 0.8 };
            if asks < LEAST_CPUS {
                return Ok(None);
            }
            if let Some(batch) = Self::place(cluster, asks, cpus)? {
                return Ok(Some(batch));
            }
            if Instant::now() > deadline + TIMEOUT {
                return Ok(None);
            }
        }
    }

    fn place(cluster: &Cluster, asks: f64, workers: usize) -> anyhow::Result<Option<Self>> {
        let (asks, script) = (format!("{asks:.3}"), script(workers));
        let flags = ["--name", NAME, "--role", BATCH_ROLE, "--cpus", &asks, "--memory", "256MiB"];
        let mut run = cluster.run(&[&flags[..], &["--", "sh", "-c", &script]].concat())?;
        let output = run.stdout.take().context("the batch job has no output")?;
        let deadline = Instant::now() + PLACEMENT_TIMEOUT;
        let runs = stop::wait("the batch job's place", PLACEMENT_TIMEOUT * 2, || {
            let runs = cluster.runs(NAME)?;
            Ok((runs || Instant::now() > deadline).then_some(runs))
        });
        if !matches!(runs, Ok(true)) {
            terminate(&mut run);
        }
        Ok(runs?.then(|| Self { run, files: count_lines(output) }))
    }

    /// Files compressed since it started.
    pub(super) fn files(&self) -> u64 {
        self.files.load(Ordering::Relaxed)
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        terminate(&mut self.run);
    }
}

/// One line per file compressed; as many at a time as the node has CPUs.
fn script(workers: usize) -> String {
    format!(
        "while :; do find /usr/bin /usr/lib -xdev -type f -size +64k -size -2M -print0 2>/dev/null; done \
         | xargs -0 -n 1 -P {workers} sh -c 'gzip -9 -c \"$0\" > /dev/null && echo \"$0\"'"
    )
}

fn count_lines(output: ChildStdout) -> Arc<AtomicU64> {
    let count = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&count);
    thread::spawn(move || {
        for _ in BufReader::new(output).lines().map_while(Result::ok) {
            counted.fetch_add(1, Ordering::Relaxed);
        }
    });
    count
}
