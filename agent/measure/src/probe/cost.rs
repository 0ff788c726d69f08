//! Measures the cost of the scheduler program for each context switch.
//!
//! The kernel times the program while two processes on one CPU alternate. The same is done with an
//! empty program. The difference is the program's own cost; the rest comes from the hook and from
//! the timing.

use std::{
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    process,
    thread::sleep,
    time::Duration,
};

use super::{
    ProbeConfig,
    btf::{BtfError, KERNEL_BTF, KernelBtf},
    cpus_present,
    error::LoadError,
    object::{self, ProgramTiming, Settings, Size},
    offsets, sched, task_rows,
    workload::{Cgroup, ping_pong},
};

/// Measuring time for each program in a round, after the warm-up.
const WATCHED: Duration = Duration::from_millis(300);
const WARM_UP: Duration = Duration::from_millis(50);
/// Maximum number of rounds.
pub const MAX_ROUNDS: u32 = 1_000;

/// Name of the empty program in the object.
const EMPTY: &str = "empty";

/// Directories that may have the cpu controller: on cgroup v1, and on v2.
const CPU_HIERARCHIES: [&str; 3] =
    ["/sys/fs/cgroup/cpu", "/sys/fs/cgroup/cpu,cpuacct", "/sys/fs/cgroup"];

/// Why the cost could not be measured.
#[derive(Debug, thiserror::Error)]
pub enum CostError {
    /// A program could not be loaded.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// The offsets of kernel fields are unknown.
    #[error(transparent)]
    Btf(#[from] BtfError),
    /// The two processes, or their cgroup, could not be created.
    #[error("cannot run the test load: {0}")]
    Workload(#[from] io::Error),
    /// No cgroup hierarchy has a cpu controller.
    #[error("no cpu controller under /sys/fs/cgroup, so the program would count nothing")]
    NoCpuController,
    /// The number of CPUs is unknown.
    #[error("{0}")]
    Cpus(String),
    /// There were no context switches in a round.
    #[error("the test load caused no context switches")]
    Idle,
}

/// Medians over all rounds. Each round measures both programs one after the other.
#[derive(Clone, Debug, PartialEq)]
pub struct CostReport {
    pub rounds: u32,
    /// Run time of the empty program: the hook and the timing.
    pub empty_ns: f64,
    /// Run time of the scheduler program.
    pub sched_ns: f64,
    /// Median difference between the two in a round.
    pub net_ns: f64,
    /// Smallest and largest difference.
    pub net_range_ns: (f64, f64),
    /// Total number of measured switches.
    pub switches: u64,
}

/// Measures in a temporary cgroup.
pub fn measure(rounds: u32) -> Result<CostReport, CostError> {
    let parent = cpu_hierarchy().ok_or(CostError::NoCpuController)?;
    let cgroup = Cgroup::create(&parent.join(format!("headroom-cost-{}", process::id())))?;
    let settings = settings()?;
    let inode = fs::metadata(&cgroup.path)?.ino();
    let players = ping_pong(&[&cgroup], 0)?;
    let _timing = ProgramTiming::start()?;
    let mut pairs = Vec::new();
    let mut switches = 0;
    for round in 0..rounds.clamp(1, MAX_ROUNDS) {
        // The order alternates, so that gradual changes of the machine affect both programs
        // equally.
        let order = if round % 2 == 0 { [EMPTY, sched::PROGRAM] } else { [sched::PROGRAM, EMPTY] };
        let [first, second] =
            [time(&settings, inode, order[0])?, time(&settings, inode, order[1])?];
        switches += first.1 + second.1;
        let (empty, ours) = if round % 2 == 0 { (first, second) } else { (second, first) };
        pairs.push((empty.0, ours.0));
    }
    drop(players);
    Ok(report(&pairs, switches))
}

/// Returns nanoseconds per run and the number of runs.
fn time(settings: &Settings, cgroup: u64, program: &'static str) -> Result<(f64, u64), CostError> {
    let btf = object::tracepoints()?;
    let mut ebpf = object::open(settings)?;
    object::attach(&mut ebpf, program, sched::TRACEPOINT, &btf)?;
    if let Some(size) = settings.sched {
        sched::Sched::open(&mut ebpf, size)?.watch(cgroup, super::SchedClass::Guaranteed);
    }
    sleep(WARM_UP);
    let before = object::cost(&ebpf, program).ok_or(CostError::Idle)?;
    sleep(WATCHED);
    let after = object::cost(&ebpf, program).ok_or(CostError::Idle)?;
    let runs = after.runs - before.runs;
    if runs == 0 {
        return Err(CostError::Idle);
    }
    Ok(((after.run_ns - before.run_ns) as f64 / runs as f64, runs))
}

fn settings() -> Result<Settings, CostError> {
    let slots = ProbeConfig::default().slots;
    let cpus = cpus_present().map_err(CostError::Cpus)?;
    let size = Size { cpus, slots: slots as usize, tasks: task_rows() };
    let mut offsets = offsets::sched(&KernelBtf::read(Path::new(KERNEL_BTF))?)?;
    offsets.push(("SLOTS", slots));
    Ok(Settings { offsets, sched: Some(size), block: None })
}

fn report(pairs: &[(f64, f64)], switches: u64) -> CostReport {
    let net: Vec<f64> = pairs.iter().map(|(empty, ours)| ours - empty).collect();
    CostReport {
        rounds: pairs.len() as u32,
        empty_ns: median(pairs.iter().map(|pair| pair.0).collect()),
        sched_ns: median(pairs.iter().map(|pair| pair.1).collect()),
        net_range_ns: (
            net.iter().copied().fold(f64::INFINITY, f64::min),
            net.iter().copied().fold(f64::NEG_INFINITY, f64::max),
        ),
        net_ns: median(net),
        switches,
    }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    match values.len() {
        0 => f64::NAN,
        n if n % 2 == 1 => values[middle],
        _ => (values[middle - 1] + values[middle]) / 2.0,
    }
}

/// A directory whose children have their own css in the cpu controller.
fn cpu_hierarchy() -> Option<PathBuf> {
    CPU_HIERARCHIES.iter().map(PathBuf::from).find(|path| {
        let delegated = fs::read_to_string(path.join("cgroup.subtree_control"));
        path.join("cpu.shares").exists()
            || delegated.is_ok_and(|list| list.split_whitespace().any(|name| name == "cpu"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_of_odd_and_even_counts() {
        assert_eq!(median(vec![3.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(vec![4.0, 1.0, 2.0, 3.0]), 2.5);
    }

    #[test]
    fn the_cost_is_measured() {
        if !headroom_test_support::is_privileged() {
            return;
        }
        let rounds = std::env::var("HEADROOM_COST_ROUNDS").ok().and_then(|n| n.parse().ok());
        let report = measure(rounds.unwrap_or(2)).unwrap();
        println!("{report:#?}");
        assert!(report.switches > 100);
        assert!(report.sched_ns > 0.0 && report.empty_ns > 0.0);
    }
}
