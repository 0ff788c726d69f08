//! Open-loop load: requests are due at random times, whether or not earlier ones were answered.
//!
//! The load goes on between measurements, as a real one would. A request belongs to the window in which
//! it was due, however late it is sent or answered.

use super::{client::Client, target::Target};
use crate::demo::stop;
use anyhow::{Context as _, bail};
use hdrhistogram::Histogram;
use nix::{
    errno::Errno,
    libc,
    poll::{PollFd, PollFlags, ppoll},
};
use serde::Serialize;
use std::{
    cmp::Reverse,
    collections::BinaryHeap,
    fs,
    ops::Range,
    os::fd::AsFd as _,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread::{self, JoinHandle},
    time::{Duration, SystemTime},
};

const CONNECTIONS: u64 = 32;
const LOCAL_CONNECTIONS: u64 = 4;
/// For the server to answer all requests that are overdue.
const BACKLOG_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest sleep of the sender, which then notices that it should stop.
const LONGEST_SLEEP: Duration = Duration::from_millis(50);
const HIGHEST_PRIORITY: i32 = -20;
const SIGNIFICANT_DIGITS: u8 = 3;

/// How long the requests of a window took.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Latency {
    pub(super) requests: u64,
    /// The answers that arrived within the window, also those to earlier requests.
    pub(super) served: u64,
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
    pub(super) p999_ms: f64,
}

/// Times count from the start of the load.
struct Recording {
    window: Range<Duration>,
    latencies_ns: Histogram<u64>,
    served: u64,
    /// All requests that were due before have been answered.
    oldest_due: Duration,
    is_stopped: bool,
    /// Requests that are due meanwhile are left out.
    is_paused: bool,
    error: Option<String>,
}

#[derive(Clone)]
struct Shared(Arc<Mutex<Recording>>);

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Recording> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A thread that sends requests until this is dropped.
pub(super) struct Load {
    start: SystemTime,
    shared: Shared,
    thread: Option<JoinHandle<()>>,
}

impl Load {
    pub(super) fn start(target: &Target, per_s: f64) -> anyhow::Result<Self> {
        let mean_gap_s = CONNECTIONS as f64 / per_s;
        let clients = (0..CONNECTIONS).map(|seed| Client::open(target, seed, mean_gap_s));
        Self::of(clients.collect::<anyhow::Result<_>>()?)
    }

    /// The client has the usual priority, and on cgroup v1 the server's cgroup. On v2 a thread cannot move alone.
    pub(super) fn start_local(
        target: &Target,
        per_s: f64,
        groups: &[PathBuf],
    ) -> anyhow::Result<Self> {
        let clients = (0..LOCAL_CONNECTIONS)
            .map(|seed| Client::open(target, seed, LOCAL_CONNECTIONS as f64 / per_s));
        let mut clients = clients.collect::<anyhow::Result<Vec<_>>>()?;
        clients.iter_mut().for_each(|client| client.is_local = true);
        let files: Vec<_> =
            groups.iter().map(|dir| dir.join("tasks")).filter(|it| it.exists()).collect();
        Self::on_thread(clients, move || {
            Ok(files.iter().try_for_each(|file| fs::write(file, "0"))?)
        })
    }

    fn of(clients: Vec<Client>) -> anyhow::Result<Self> {
        Self::on_thread(clients, || {
            // SAFETY: a plain system call. It changes this thread alone.
            let code = unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, HIGHEST_PRIORITY) };
            Errno::result(code).map(drop).context("cannot raise the priority of the clients")
        })
    }

    fn on_thread(
        mut clients: Vec<Client>,
        prepare: impl FnOnce() -> anyhow::Result<()> + Send + 'static,
    ) -> anyhow::Result<Self> {
        let shared = Shared(Arc::new(Mutex::new(Recording {
            window: Duration::ZERO..Duration::ZERO,
            latencies_ns: Histogram::new(SIGNIFICANT_DIGITS)?,
            served: 0,
            oldest_due: Duration::ZERO,
            is_stopped: false,
            is_paused: false,
            error: None,
        })));
        let (start, recording) = (SystemTime::now(), shared.clone());
        let thread = thread::spawn(move || {
            if let Err(error) = prepare().and_then(|()| send(&mut clients, start, &recording)) {
                recording.lock().error = Some(format!("{error:#}"));
            }
        });
        Ok(Self { start, shared, thread: Some(thread) })
    }

    /// Sends nothing until the next window opens.
    pub(super) fn pause(&self) -> anyhow::Result<()> {
        self.shared.lock().is_paused = true;
        self.catch_up()
    }

    /// Records the requests that are due from now on, for `length`.
    pub(super) fn open_window(&self, length: Duration) -> anyhow::Result<()> {
        let mut recording = self.shared.lock();
        let now = self.start.elapsed()?;
        recording.window = now..now + length;
        recording.latencies_ns.reset();
        recording.served = 0;
        recording.is_paused = false;
        Ok(())
    }

    /// Waits until all requests that are due by now have been answered.
    pub(super) fn catch_up(&self) -> anyhow::Result<()> {
        let now = self.start.elapsed()?;
        stop::wait("the server to answer", BACKLOG_TIMEOUT, || {
            let recording = self.shared.lock();
            if let Some(error) = &recording.error {
                bail!("the load failed: {error}");
            }
            Ok((recording.oldest_due >= now).then_some(()))
        })
    }

    /// The latencies of the window, which must have closed.
    pub(super) fn latency(&self) -> anyhow::Result<Latency> {
        self.catch_up()?;
        let recording = self.shared.lock();
        let ms = |quantile| recording.latencies_ns.value_at_quantile(quantile) as f64 / 1e6;
        Ok(Latency {
            requests: recording.latencies_ns.len(),
            served: recording.served,
            p50_ms: ms(0.5),
            p99_ms: ms(0.99),
            p999_ms: ms(0.999),
        })
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.shared.lock().is_stopped = true;
        if let Some(thread) = self.thread.take() {
            // A panic has been printed.
            let _ = thread.join();
        }
    }
}

impl Recording {
    fn record(&mut self, due: Duration, latency: Duration) -> anyhow::Result<()> {
        if self.window.contains(&due) {
            self.latencies_ns.record(latency.as_nanos() as u64)?;
        }
        self.served += u64::from(self.window.contains(&(due + latency)));
        Ok(())
    }
}

/// Sends requests until the load is stopped.
fn send(clients: &mut [Client], start: SystemTime, shared: &Shared) -> anyhow::Result<()> {
    let by_due = clients.iter().enumerate().map(|(at, client)| Reverse((client.due, at)));
    let (mut idle, mut waiting): (BinaryHeap<_>, _) = (by_due.collect(), Vec::new());
    loop {
        let mut sleep = LONGEST_SLEEP;
        while let Some(&Reverse((due, at))) = idle.peek() {
            if let Some(left) = due.checked_sub(start.elapsed()?) {
                sleep = sleep.min(left);
                break;
            }
            idle.pop();
            if shared.lock().is_paused {
                clients[at].plan();
                idle.push(Reverse((clients[at].due, at)));
                continue;
            }
            clients[at].ask(start)?;
            waiting.push(at);
        }
        for at in poll(clients, &waiting, sleep)? {
            let client = &mut clients[at];
            if let Some(latency) = client.receive(start)? {
                shared.lock().record(client.due, latency)?;
                client.plan();
                waiting.retain(|other| *other != at);
                idle.push(Reverse((client.due, at)));
            }
        }
        let next = idle.peek().map(|Reverse((due, _))| *due);
        let mut recording = shared.lock();
        recording.oldest_due =
            waiting.iter().map(|at| clients[*at].due).chain(next).min().unwrap_or_default();
        if recording.is_stopped {
            return Ok(());
        }
    }
}

/// Returns those of the `waiting` clients that have received something.
fn poll(clients: &[Client], waiting: &[usize], timeout: Duration) -> anyhow::Result<Vec<usize>> {
    let fd = |at: &usize| PollFd::new(clients[*at].connection.stream.as_fd(), PollFlags::POLLIN);
    let mut fds: Vec<_> = waiting.iter().map(fd).collect();
    if matches!(ppoll(&mut fds, Some(timeout.into()), None), Err(errno) if errno != Errno::EINTR) {
        bail!("cannot wait for answers: {}", Errno::last());
    }
    let ready = waiting.iter().zip(&fds).filter(|(_, fd)| fd.any() == Some(true));
    Ok(ready.map(|(at, _)| *at).collect())
}

#[cfg(test)]
mod tests {
    use super::{super::target::Questions, *};
    use std::{
        io::{Read as _, Write as _},
        net::TcpListener,
        sync::mpsc,
    };

    /// The server answers nothing from before the window until 100 ms after it.
    #[test]
    fn requests_that_could_not_be_sent_count_as_late() {
        // It raises the priority of the clients.
        if !headroom_test_support::is_privileged() {
            return;
        }
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("its address");
        let (resume, resumed) = mpsc::channel();
        thread::spawn(move || {
            let mut byte = [0];
            for mut stream in listener.incoming().take(2).flatten() {
                // The first request only checks the connection.
                for number in (0..).take_while(|number| *number != 1 || resumed.recv().is_ok()) {
                    if stream.read_exact(&mut byte).and_then(|()| stream.write_all(&byte)).is_err()
                    {
                        println!("closed after {number} requests");
                        break;
                    }
                }
            }
        });
        resume.send(()).expect("a server");
        let request = b"x".to_vec();
        let questions = Questions { address, network: None, hello: b"", request, expected: "x" };
        let client = Client::open(&questions.ask().expect("an answer"), 1, 0.001);
        let load = Load::of(vec![client.expect("a connection")]).expect("a load");
        while load.shared.lock().oldest_due.is_zero() {
            thread::yield_now();
        }
        load.open_window(Duration::from_millis(50)).expect("a window");
        thread::sleep(Duration::from_millis(150));
        resume.send(()).expect("a server");
        let latency = load.latency().expect("answers");
        assert!(latency.requests > 10 && latency.p50_ms >= 50.0, "{latency:?}");
    }
}
