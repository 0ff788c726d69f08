//! Sampled CPU times match the scheduler's counters of the same processes to a thousandth.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use crate::support::{Bench, can_run, output, procs, shell, wait, wait_exit};
use headroom_agent_core::usage::{Sample, rates};
use headroom_agent_measure::files::{Cadence, Choice, Reader, TaskFiles, TaskSampler};
use headroom_agent_runtime::containerizer::Container;
use headroom_types::time::Time;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

/// Run time of all processes in nanoseconds, from the scheduler's counters for each process
/// (proc_pid_schedstat), not for the cgroup.
fn ran_ns(container: &Container) -> u64 {
    let ran = |pid: i32| {
        let text = std::fs::read_to_string(format!("/proc/{pid}/schedstat")).expect("schedstat");
        text.split(' ').next().and_then(|word| word.parse::<u64>().ok()).expect("a number")
    };
    procs(container).into_iter().map(ran).sum()
}

fn signal(container: &Container, signal: Signal) {
    for pid in procs(container) {
        kill(Pid::from_raw(pid), signal).expect("signalled");
    }
}

/// Stops all processes of a container and waits until they have stopped. The kernel reports the
/// state before it adds the last time slice to the counters. That slice can be long if the host has
/// paused the virtual CPU.
fn stop(container: &Container) {
    signal(container, Signal::SIGSTOP);
    let stopped = |pid: &i32| {
        let text = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        text.rsplit(") ").next().is_some_and(|rest| rest.starts_with('T'))
    };
    let mut last = 0;
    assert!(wait(|| {
        sleep(Duration::from_millis(20));
        let now = ran_ns(container);
        std::mem::replace(&mut last, now) == now && procs(container).iter().all(stopped)
    }));
}

#[test]
fn cpu_time_and_rate_match_the_schedulers_counters() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    // Two processes that never sleep share one CPU, so the kernel switches between them all the
    // time.
    let spec = shell("echo ready; exec taskset -c 0 sh -c 'while :; do :; done'");
    let containers = [0, 1].map(|n| {
        let id = format!("{}-{n}", spec.id);
        let spec = headroom_agent_runtime::containers::ContainerSpec { id, ..spec.clone() };
        bench.containers.launch(&spec).expect("launch")
    });
    let mut reader = Reader::new(Choice::Auto, &[]);
    let mut files = containers
        .each_ref()
        .map(|container| TaskFiles::open(&mut reader, container.cgroup().expect("cgroup")));
    for container in &containers {
        assert!(
            wait(|| output(container, "stdout") == "ready\n" && ran_ns(container) > 50_000_000)
        );
    }
    let started = Instant::now();
    let mut sampler = TaskSampler::new();
    let mut sample = || {
        containers.iter().for_each(stop);
        sampler.sample(&mut reader, &mut files, Cadence::All);
        let at = Time::ZERO + started.elapsed();
        let samples = files.each_ref().map(|files| Sample {
            at,
            cpu_ns: files.sample().cpu_usage_ns,
            ..Sample::default()
        });
        (samples, containers.each_ref().map(ran_ns))
    };
    let (before, ran_before) = sample();
    containers.iter().for_each(|container| signal(container, Signal::SIGCONT));
    let have_run = || {
        let mut both = containers.iter().zip(ran_before);
        both.all(|(container, before)| ran_ns(container) > before + 500_000_000)
    };
    assert!(wait(have_run), "they hardly run");
    let (after, ran_after) = sample();
    for n in 0..2 {
        let ran = ran_after[n] - ran_before[n];
        let reported = after[n].cpu_ns.expect("measured") - before[n].cpu_ns.expect("measured");
        let elapsed_s = after[n].at.since(before[n].at).as_secs_f64();
        let rate = rates(&before[n], &after[n]).and_then(|rates| rates.usage.cpus_milli);
        println!(
            "ran {ran} ns, told {reported} ns, {rate:?} thousandths of a CPU over {elapsed_s} s"
        );
        assert!(reported.abs_diff(ran) * 1_000 <= ran, "told {reported} of {ran} ns");
        let truth_milli = ran as f64 / elapsed_s / 1e6;
        let off = (rate.expect("a rate") as f64 - truth_milli).abs();
        assert!(off <= 0.5 + truth_milli / 1_000.0, "{rate:?} of {truth_milli}");
    }
    for container in &containers {
        signal(container, Signal::SIGCONT);
        container.kill(Some(0)).expect("kill");
        wait_exit(container);
        container.cleanup().expect("cleanup");
    }
}
