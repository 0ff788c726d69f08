//! The page of a large cluster: how soon a browser shows it, how long its calls take, and whether many readers delay
//! offers.

use crate::{
    error::BenchError,
    latency::{Latencies, Latency, ms},
    loopback::LoopbackCluster,
    process::cpu_time,
    runtime::{Runtime, start},
};
use headroom_tests::{Cluster, Settings, Workspace};
use serde::{Deserialize, Serialize};
use std::{
    fmt::{self, Formatter},
    io::{BufRead as _, BufReader},
    net::SocketAddr,
    path::Path,
    process::{Child, Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    runtime,
};

const AGENTS: usize = 10_000;
const FRAMEWORKS: usize = 100;
/// Tasks per agent; 100,000 in all.
const SLOTS: u64 = 10;
const READERS: usize = 50;
const ROUNDS: usize = 3;
/// Offers that are timed in each half of a round.
const SAMPLES: usize = 2_000;
/// How often each call is timed.
const CALLS: usize = 50;
/// How long the allocator's CPU time is counted, in each half of a round.
const COUNTED: Duration = Duration::from_secs(5);
/// What the page asks for: itself, the first screen, and the lists as somebody opens them.
const PATHS: [&str; 4] = ["/", "/page/cluster", "/page/tasks", "/page/nodes"];

/// The results of all rounds together.
#[derive(Clone, Debug, Serialize)]
pub struct Measured {
    pub agents: usize,
    pub tasks: usize,
    /// In Chromium, if it is there.
    pub shown: Option<Shown>,
    pub answers: Vec<Answer>,
    /// Time from status update to offer without readers.
    pub alone: Latency,
    /// Time from status update to offer with all readers.
    pub read: Latency,
    /// Open streams, and a browser if there is one.
    pub readers: usize,
    /// What the readers cost the allocator, in percent of a core: the median of the rounds.
    pub readers_cpu_percent: f64,
}

/// Medians of several loads without a cache, from the start of the navigation.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub struct Shown {
    pub painted_ms: f64,
    pub metrics_ms: f64,
}

/// One call of the page.
#[derive(Clone, Debug, Serialize)]
pub struct Answer {
    pub path: &'static str,
    pub latency: Latency,
    /// Compressed, with the head.
    pub bytes: usize,
}

/// Runs all rounds.
///
/// # Errors
/// The allocator did not start, sent no offer, or refused a call of the page.
pub fn measure(quick: bool) -> Result<Measured, BenchError> {
    let raised = headroom_server::descriptors::raise().map_err(std::io::Error::from);
    raised.map_err(BenchError::io("cannot raise", "the limit on descriptors"))?;
    let whole = Effort {
        agents: AGENTS,
        rounds: ROUNDS,
        samples: SAMPLES,
        counted: COUNTED,
        has_browser: true,
    };
    run(if quick {
        Effort { agents: 100, rounds: 1, samples: SAMPLES / 10, ..whole }
    } else {
        whole
    })
}

/// How much is measured.
#[derive(Clone, Copy)]
struct Effort {
    agents: usize,
    rounds: usize,
    samples: usize,
    counted: Duration,
    has_browser: bool,
}

fn run(effort: Effort) -> Result<Measured, BenchError> {
    let Effort { agents, rounds, samples, counted, has_browser } = effort;
    let cluster = Cluster::without_agent(&Settings::default(), Workspace::new());
    let (address, allocator) = (cluster.socket(), cluster.allocator());
    // With its own thread, so that all streams are read while a browser is waited for.
    let clients = start(runtime::Builder::new_multi_thread().worker_threads(1).enable_all())?;
    let (url, frameworks) = (format!("http://{address}"), FRAMEWORKS.min(agents));
    let mut bench = clients.block_on(LoopbackCluster::connect(&url, agents, frameworks, SLOTS))?;
    let answers = PATHS.into_iter().map(|path| clients.block_on(answer(address, path)));
    let answers = answers.collect::<Result<_, _>>()?;
    let browser = has_browser.then(|| Browser::open(&url)).flatten();
    let shown = browser.as_ref().map(|browser| browser.shown);
    drop(browser);
    let (mut alone, mut read, mut costs) = (Latencies::default(), Latencies::default(), Vec::new());
    for _ in 0..rounds {
        clients.block_on(bench.time(samples, &mut alone))?;
        let quiet = cpu_share(allocator.pid(), counted)?;
        let readers = Readers::start(address, has_browser.then_some(&url))?;
        clients.block_on(bench.time(samples, &mut read))?;
        costs.push(cpu_share(allocator.pid(), counted)? - quiet);
        drop(readers);
    }
    costs.sort_by(f64::total_cmp);
    Ok(Measured {
        agents,
        tasks: agents * SLOTS as usize,
        shown,
        answers,
        alone: alone.summary(),
        read: read.summary(),
        readers: READERS,
        readers_cpu_percent: 100.0 * costs.get(costs.len() / 2).copied().unwrap_or(f64::NAN),
    })
}

/// CPU time of the allocator for each second, while agents only report.
fn cpu_share(pid: i32, counted: Duration) -> Result<f64, BenchError> {
    let (before, since) = (cpu_time(pid)?, Instant::now());
    sleep(counted);
    Ok((cpu_time(pid)? - before).as_secs_f64() / since.elapsed().as_secs_f64())
}

async fn answer(address: SocketAddr, path: &'static str) -> Result<Answer, BenchError> {
    let question = format!(
        "GET {path} HTTP/1.1\r\nHost: localhost\r\nAccept: text/html\r\nAccept-Encoding: gzip\r\nConnection: close\r\n\r\n"
    );
    let (mut latencies, mut text) = (Latencies::default(), Vec::new());
    for _ in 0..CALLS {
        let asked = Instant::now();
        text.clear();
        let answered = async {
            let mut stream = TcpStream::connect(address).await?;
            stream.write_all(question.as_bytes()).await?;
            stream.read_to_end(&mut text).await
        };
        answered.await.map_err(BenchError::io("cannot ask for", path))?;
        if !text.starts_with(b"HTTP/1.1 200") {
            let head = String::from_utf8_lossy(&text).lines().next().unwrap_or_default().to_owned();
            return Err(BenchError::Core(format!("{path} was refused: {head}")));
        }
        latencies.record(asked.elapsed());
    }
    Ok(Answer { path, latency: latencies.summary(), bytes: text.len() })
}

/// Many open streams of the page, and a browser if there is one, until they are dropped.
struct Readers {
    _streams: Runtime,
    _browser: Option<Browser>,
}

impl Readers {
    fn start(address: SocketAddr, url: Option<&String>) -> Result<Self, BenchError> {
        let streams = start(runtime::Builder::new_multi_thread().worker_threads(1).enable_all())?;
        for _ in 0..READERS {
            streams.spawn(async move {
                let mut stream = TcpStream::connect(address).await?;
                stream.write_all(b"GET /page/live HTTP/1.1\r\nHost: localhost\r\n\r\n").await?;
                let mut events = vec![0; 1 << 16];
                while stream.read(&mut events).await? > 0 {}
                Ok::<_, std::io::Error>(())
            });
        }
        Ok(Self { _streams: streams, _browser: url.and_then(|url| Browser::open(url)) })
    }
}

/// Chromium with the page.
struct Browser {
    shown: Shown,
    node: Child,
}

impl Browser {
    /// None: there is no browser, or the page's packages are not installed.
    fn open(url: &str) -> Option<Self> {
        let web = Path::new(env!("CARGO_MANIFEST_DIR")).join("../allocator/web/ui");
        let mut node = Command::new("node");
        node.args(["paint.mjs", url]).current_dir(web).stdin(Stdio::piped());
        let mut node = node.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().ok()?;
        let mut line = String::new();
        let read = BufReader::new(node.stdout.as_mut()?).read_line(&mut line);
        let shown = read.ok().and_then(|_| serde_json::from_str(&line).ok());
        if shown.is_none() {
            let _ = node.wait();
        }
        Some(Self { shown: shown?, node })
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        drop(self.node.stdin.take());
        let _ = self.node.wait();
        // Its processes end a little later.
        sleep(Duration::from_millis(200));
    }
}

/// The results as a table for people.
pub(crate) fn print(f: &mut Formatter<'_>, of: &Measured) -> fmt::Result {
    writeln!(f, "  {} nodes, {} tasks", of.agents, of.tasks)?;
    match &of.shown {
        Some(Shown { painted_ms, metrics_ms }) => {
            writeln!(
                f,
                "  first paint after {painted_ms:.0} ms, metrics after {metrics_ms:.0} ms"
            )?;
        }
        None => writeln!(f, "  not shown: Chromium or `npm ci` in `web` is missing")?,
    }
    for Answer { path, latency, bytes } in &of.answers {
        writeln!(f, "  {path:<14} {bytes:>7} bytes, ms: {}", ms(latency))?;
    }
    let (alone, read) = (of.alone.p99_us, of.read.p99_us);
    writeln!(f, "  status to offer, p99: {alone:.0} us, with {} readers {read:.0} us", of.readers)?;
    writeln!(f, "  they take {:.1} % of a core", of.readers_cpu_percent)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_cluster_has_a_page_too() {
        let counted = Duration::ZERO;
        let effort = Effort { agents: 3, rounds: 0, samples: 0, counted, has_browser: false };
        let measured = run(effort).unwrap();
        assert_eq!((measured.tasks, measured.answers.len()), (30, PATHS.len()));
        assert!(measured.answers[1].bytes > 500, "{measured:?}");
    }
}
