//! An agent's reports agree with the kernel's counters.
//!
//! Each test stops the tasks, reads the counters of both sides, lets the tasks run for some seconds
//! and stops them again. The sum of the reports in between must match the kernel's counters.
//!
//! CPU usage is reported as a rate, and the test knows the length of a step only by the reports'
//! arrivals. Tests with a common clock check the precision of a thousandth: agent/tests/all/metrics.rs,
//! and agent/measure/src/probe/tests.rs for the kernel programs.

use headroom_test_support::skip;
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use headroom_proto::v1::{Resources, TaskReport};
use headroom_tests::{Daemon, Listener, Workspace, can_run, program, task, wait_for};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use tokio::{sync::Mutex, time::sleep};

const STEP: Duration = Duration::from_millis(250);
const RUN: Duration = Duration::from_secs(4);
/// Bytes per second. Slower writes are the file system's own: a file's inode and journal, long
/// after its data.
const FILE_SYSTEMS_OWN: f64 = 100_000.0;
/// The tests measure, so only one may run at a time.
static ALONE: Mutex<()> = Mutex::const_new(());

/// An agent that sends its reports to the test.
struct Bench {
    listener: Listener,
    rung: String,
    _agent: Daemon,
    workspace: Workspace,
}

impl Bench {
    async fn start() -> Self {
        let mut listener = Listener::start(STEP).await;
        let workspace = Workspace::new();
        let mut command = program("headroom agent");
        command.args(["--allocator", &format!("http://{}", listener.address)]);
        command.args(["--cgroup-parent", workspace.cgroups.parent()]);
        command.arg("--config").arg(workspace.write("agent.toml", ""));
        command.arg("--state-dir").arg(workspace.state());
        let agent = Daemon::start(command, &workspace.path().join("agent.log"));
        let rung = listener.hello().await.rung;
        Self { listener, rung, _agent: agent, workspace }
    }

    /// Launches a task and returns the directories of its container, one per hierarchy.
    async fn launch(&mut self, handle: u64, line: &str) -> Container {
        let before: BTreeSet<_> = self.workspace.cgroups.containers().into_iter().collect();
        let resources = Resources { cpus: 0.1, memory_mib: 256.0, ..Default::default() };
        let mut info = task(&format!("task-{handle}"), resources, line);
        info.limit_memory_mib = Some(1_024.0);
        self.listener.launch(handle, info).await;
        let dirs = wait_for("the container's cgroups", || {
            let now =
                self.workspace.cgroups.containers().into_iter().filter(|d| !before.contains(d));
            let dirs: Vec<_> = now.collect();
            (!pids(&dirs).is_empty()).then_some(dirs)
        });
        Container { handle, dirs }
    }
}

struct Container {
    handle: u64,
    dirs: Vec<PathBuf>,
}

fn pids(dirs: &[PathBuf]) -> BTreeSet<i32> {
    let texts = dirs.iter().map(|dir| fs::read_to_string(dir.join("cgroup.procs")));
    texts.flat_map(|text| numbers(&text.unwrap_or_default())).collect()
}

fn numbers(text: &str) -> Vec<i32> {
    text.split_whitespace().filter_map(|word| word.parse().ok()).collect()
}

impl Container {
    fn signal(&self, signal: Signal) {
        for pid in pids(&self.dirs) {
            let _ = kill(Pid::from_raw(pid), signal);
        }
    }

    fn file(&self, name: &str) -> Option<String> {
        self.dirs.iter().find_map(|dir| fs::read_to_string(dir.join(name)).ok())
    }

    /// CPU time from the cgroup's counter.
    fn used_ns(&self) -> u64 {
        let v1 = self.file("cpuacct.usage").and_then(|text| text.trim().parse().ok());
        v1.unwrap_or_else(|| {
            let text = self.file("cpu.stat").expect("an account");
            let micros = text.lines().find_map(|line| line.strip_prefix("usage_usec "));
            micros.and_then(|text| text.parse::<u64>().ok()).expect("usage_usec") * 1_000
        })
    }

    /// Time spent waiting in the run queue, from the scheduler's counters of the main threads.
    fn waited_ns(&self) -> u64 {
        let wait = |pid: i32| {
            let text =
                fs::read_to_string(Path::new("/proc").join(pid.to_string()).join("schedstat"));
            text.ok()?.split(' ').nth(1)?.parse::<u64>().ok()
        };
        pids(&self.dirs).into_iter().filter_map(wait).sum()
    }

    /// Written bytes from the block I/O controller's counter.
    fn written_bytes(&self) -> Option<u64> {
        if let Some(text) = self.file("blkio.throttle.io_service_bytes_recursive") {
            let writes = text.lines().filter_map(|line| line.split_once(" Write "));
            return Some(writes.filter_map(|(_, bytes)| bytes.parse::<u64>().ok()).sum());
        }
        let text = self.file("io.stat")?;
        let words = text.split_whitespace().filter_map(|word| word.strip_prefix("wbytes="));
        Some(words.filter_map(|bytes| bytes.parse::<u64>().ok()).sum())
    }

    fn report<'a>(&self, tasks: &'a [TaskReport]) -> Option<&'a TaskReport> {
        tasks.iter().find(|task| task.handle == self.handle)
    }

    fn cpus(&self, tasks: &[TaskReport]) -> Option<f64> {
        self.report(tasks)?.usage?.cpus
    }
}

/// Whether reports are missing, so that their sum says nothing. Then prints the reason.
fn has_lost_reports(listener: &Listener) -> bool {
    if listener.lost > 0 {
        skip!("{} reports were lost: the CPUs are too busy", listener.lost);
    }
    listener.lost > 0
}

fn within(told: f64, truth: f64, part: f64) -> bool {
    (told - truth).abs() <= truth * part
}

#[tokio::test(flavor = "multi_thread")]
async fn reported_cpu_and_wait_match_the_kernels_counters() {
    if !can_run() {
        return;
    }
    let _alone = ALONE.lock().await;
    let mut bench = Bench::start().await;
    // Two tasks that never sleep share one CPU, so each waits half of the time.
    let line = "exec taskset -c 0 sh -c 'while :; do :; done'";
    let both = [bench.launch(1, line).await, bench.launch(2, line).await];
    let listener = &mut bench.listener;
    let works = |tasks: &[TaskReport]| both.iter().all(|c| c.cpus(tasks) > Some(0.05));
    listener.reports_until("both tasks run", works).await;
    // For a whole step, neither task has run or waited.
    let still = |tasks: &[TaskReport]| {
        let calm = |c: &Container| c.report(tasks).is_some_and(|r| r.wait_ms.unwrap_or(0.0) == 0.0);
        both.iter().all(|c| c.cpus(tasks) == Some(0.0) && calm(c))
    };
    both.iter().for_each(|c| c.signal(Signal::SIGSTOP));
    listener.reports_until("both tasks are stopped", still).await;
    let before: Vec<_> = both.iter().map(|c| (c.used_ns(), c.waited_ns())).collect();
    both.iter().for_each(|c| c.signal(Signal::SIGCONT));
    let stop = async {
        sleep(RUN).await;
        both.iter().for_each(|c| c.signal(Signal::SIGSTOP));
    };
    let mut ran = false;
    let has_run = |tasks: &[TaskReport]| {
        ran |= works(tasks);
        ran && still(tasks)
    };
    let ((), reports) =
        tokio::join!(stop, listener.reports_until("both tasks are stopped again", has_run));
    if has_lost_reports(listener) {
        return;
    }
    for (container, (used, waited)) in both.iter().zip(before) {
        let used_s = (container.used_ns() - used) as f64 / 1e9;
        let told_s: f64 = reports
            .iter()
            .map(|(step, tasks)| container.cpus(tasks).expect("measured") * step.as_secs_f64())
            .sum();
        println!("used {used_s:.4} s, told {told_s:.4} s in {} reports", reports.len());
        assert!(within(told_s, used_s, 0.05), "told {told_s} s of {used_s} s");
        if !matches!(&*bench.rung, "B" | "C") {
            skip!("run-queue wait is not measured by eBPF here");
            continue;
        }
        let waited_ms = (container.waited_ns() - waited) as f64 / 1e6;
        let told_ms: f64 =
            reports.iter().filter_map(|(_, tasks)| container.report(tasks)?.wait_ms).sum();
        println!("waited {waited_ms:.2} ms, told {told_ms:.2} ms");
        assert!(waited_ms > 500.0, "two share a CPU and wait {waited_ms} ms");
        assert!(within(told_ms, waited_ms, 0.01), "told {told_ms} ms of {waited_ms} ms");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reported_writes_match_the_kernels_counter() {
    if !can_run() {
        return;
    }
    let _alone = ALONE.lock().await;
    let mut bench = Bench::start().await;
    // Waits for the file `go`, writes past the page cache, and logs errors and the times of writes.
    let line = "while [ ! -e go ]; do sleep 0.05; done; for part in $(seq 40); do \
                cut -d ' ' -f 1 /proc/uptime >> times; \
                dd if=/dev/zero of=data bs=1M count=2 oflag=direct conv=notrunc 2>>log || break; \
                sleep 0.1; done; touch done; exec sleep 1000";
    let writer = bench.launch(1, line).await;
    let agents = fs::read_dir(bench.workspace.state().join("slaves")).expect("sandboxes");
    let agent = agents.flatten().next().expect("an agent's").path();
    let sandbox = agent.join("frameworks/F1-1/executors/task-1/runs/latest");
    let rate = |tasks: &[TaskReport]| writer.report(tasks).and_then(|task| task.write_bytes_per_s);
    if bench.rung == "E" && !headroom_tests::uses_only_cgroup_v2() {
        return skip!("without eBPF, cgroup v1 has no counter before the first write");
    }
    bench.listener.reports_until("writes are measured", |tasks| rate(tasks).is_some()).await;
    fs::write(sandbox.join("go"), "").expect("go");
    let mut quiet = 0;
    let reports = bench.listener.reports_until("all writes are reported", |tasks| {
        let silent = sandbox.join("done").exists() && rate(tasks) == Some(0.0);
        quiet = if silent { quiet + 1 } else { 0 };
        quiet > 10
    });
    let reports = reports.await;
    if has_lost_reports(&bench.listener) {
        return;
    }
    let log = fs::read_to_string(sandbox.join("log")).unwrap_or_default();
    if log.contains("Invalid argument") {
        return skip!("no direct writes to {}", sandbox.display());
    }
    let written = writer.written_bytes().unwrap_or(0);
    if written < 80 << 20 {
        return skip!("the block controller saw {written} bytes of 80 MiB (no disk?)");
    }
    let rates: Vec<(f64, f64)> = reports
        .iter()
        .filter_map(|(step, tasks)| Some((step.as_secs_f64(), rate(tasks)?)))
        .collect();
    let reported: f64 = rates.iter().map(|(step, rate)| step * rate).sum();
    println!("written {written} bytes, told {reported:.0}; {rates:.0?}");
    assert!(within(reported, written as f64, 0.05), "told {reported} of {written} bytes");
    let times = fs::read_to_string(sandbox.join("times")).expect("times");
    let times: Vec<f64> = times.lines().map(|line| line.parse().expect("a time")).collect();
    let pause_s = times.windows(2).map(|pair| pair[1] - pair[0]).fold(0.0, f64::max);
    if pause_s > STEP.as_secs_f64() * 0.8 {
        return skip!("{pause_s} s between two writes: disk or CPUs are too busy");
    }
    // The task wrote without long pauses: no step in between reports zero, and none reports the sum
    // of several. On cgroup v2, the file system's own late writes count as the task's too.
    let writes = |rate: f64| rate > FILE_SYSTEMS_OWN;
    let busy: Vec<f64> = rates.iter().map(|(_, rate)| *rate).filter(|rate| writes(*rate)).collect();
    let mean = busy.iter().sum::<f64>() / busy.len() as f64;
    let first = rates.iter().position(|(_, rate)| writes(*rate)).unwrap_or(0);
    let last = rates.iter().rposition(|(_, rate)| writes(*rate)).unwrap_or(0);
    let gaps = rates[first..last].iter().filter(|(_, rate)| *rate == 0.0).count();
    assert_eq!(gaps, 0, "steps told as silent while it wrote: {rates:.0?}");
    assert!(busy.iter().all(|rate| *rate < 3.0 * mean), "{rates:.0?}");
}
