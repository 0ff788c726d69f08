//! The demo's service. It handles few requests most of the time, and short bursts of many.
//!
//! A request is a fixed amount of arithmetic, so its duration shows how much CPU time the service
//! got. For each burst, the service prints a line of JSON.

use std::{
    hint::black_box,
    io::Write as _,
    path::PathBuf,
    sync::Barrier,
    thread::{available_parallelism, scope, sleep},
    time::{Duration, Instant},
};

#[derive(clap::Args)]
pub(crate) struct ServiceArguments {
    /// Start the bursts when this file exists
    #[arg(long)]
    start: PathBuf,
    /// Number of bursts
    #[arg(long)]
    bursts: u32,
    /// Time from the start of one burst to the start of the next
    #[arg(long)]
    every_ms: u64,
    /// Length of a burst
    #[arg(long)]
    burst_ms: u64,
    /// Number of multiplications in a request
    #[arg(long)]
    request_steps: u64,
}

/// On an idle CPU. A request that outlasts a time slice of the kernel would hide the waits that the demo is about.
const REQUEST: Duration = Duration::from_millis(2);
/// Pause between two requests during a burst.
const FLOOD_PAUSE: Duration = Duration::from_micros(500);
/// Pause between two requests outside bursts.
const TRICKLE_PAUSE: Duration = Duration::from_millis(50);

pub(crate) fn run(arguments: &ServiceArguments) -> anyhow::Result<()> {
    let threads = available_parallelism()?.get();
    let barrier = Barrier::new(threads);
    while !arguments.start.exists() {
        trickle(Instant::now() + TRICKLE_PAUSE * 4, arguments.request_steps);
    }
    let start = Instant::now() + Duration::from_secs(1);
    scope(|scope| {
        for thread in 0..threads {
            let barrier = &barrier;
            scope.spawn(move || serve(arguments, start, thread == 0, barrier));
        }
    });
    Ok(())
}

fn serve(arguments: &ServiceArguments, start: Instant, tells: bool, barrier: &Barrier) {
    for burst in 0..arguments.bursts {
        let begins = start + Duration::from_millis(arguments.every_ms) * burst;
        trickle(begins, arguments.request_steps);
        let ends = begins + Duration::from_millis(arguments.burst_ms);
        let mut requests = Vec::new();
        // A request counts from when it is due, so that the wait for a CPU is part of it.
        let mut due = begins;
        while due < ends {
            request(arguments.request_steps);
            requests.push(due.elapsed().as_nanos() as u64);
            due = Instant::now() + FLOOD_PAUSE;
            sleep(FLOOD_PAUSE);
        }
        barrier.wait();
        if tells {
            // The line contains only this thread's requests, which suffices to see their spread.
            let line = serde_json::json!({ "burst": burst, "request_ns": requests });
            println!("{line}");
            let _ = std::io::stdout().flush();
        }
    }
    trickle(Instant::now() + Duration::from_secs(1), arguments.request_steps);
}

fn trickle(until: Instant, steps: u64) {
    while let Some(left) = until.checked_duration_since(Instant::now()).filter(|d| !d.is_zero()) {
        sleep(left.min(TRICKLE_PAUSE));
        if left > TRICKLE_PAUSE {
            request(steps);
        }
    }
}

/// The steps that take [`REQUEST`] with this processor and this build.
pub(super) fn calibrate() -> u64 {
    const STEPS: u64 = 100_000;
    let mut times: [Duration; 51] = std::array::from_fn(|_| {
        let start = Instant::now();
        request(STEPS);
        start.elapsed()
    });
    times.sort_unstable();
    (STEPS as f64 * REQUEST.div_duration_f64(times[times.len() / 2])) as u64
}

fn request(steps: u64) {
    let mut sum = 1_u64;
    for step in 0..steps {
        sum = black_box(sum.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(step));
    }
    black_box(sum);
}
