//! An ordinary user runs arrays, images and checkpoints on the reference cluster, and is preempted each minute. In the
//! first phase a daemon is also killed each minute. In the second, what the daemons hold has to level off.

use std::{
    env, fs,
    thread::sleep,
    time::{Duration, Instant},
};

use headroom_tests::{ImageRegistries, ReferenceCluster};

const JOBS: &str = "/usr/local/src/tests/soak/jobs.sh";
const KINDS: [&str; 3] = ["array", "image", "checkpoint"];
/// In the order of `daemon_pids`.
const DAEMONS: [&str; 3] = ["node1", "node2", "allocator"];
const MINUTE: Duration = Duration::from_secs(60);
/// In a shorter phase the daemons' caches are still filling.
const MINUTES_TO_LEVEL_OFF: usize = 40;
/// About 240 bytes for each task of a quarter of an hour.
const MAX_MEMORY_TOLERANCE_KIB: usize = 3 * 1024;
/// The allocator's `MAX_ENDED_TASKS`.
const HISTORY_TASKS: usize = 50_000;

/// What is counted, how much of it there is, and how much more is still no growth.
type Gauge = (String, usize, usize);

fn gauges(cluster: &ReferenceCluster) -> Vec<Gauge> {
    let mut all = vec![("cgroups".to_owned(), cluster.cgroup_count(), 30)];
    for (daemon, pid) in DAEMONS.into_iter().zip(cluster.daemon_pids()) {
        let read = |file| fs::read_to_string(format!("/proc/{pid}/{file}")).expect("a process");
        let field = |name: &str| {
            let status = read("status");
            let value =
                status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
            value.and_then(|it| it.parse().ok()).unwrap_or_else(|| panic!("{daemon} has exited"))
        };
        let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).expect("a process").count();
        let memory_kib: usize = field("RssAnon:");
        all.extend([
            (format!("{daemon} KiB"), memory_kib, (memory_kib / 10).min(MAX_MEMORY_TOLERANCE_KIB)),
            (format!("{daemon} threads"), field("Threads:"), 10),
            (format!("{daemon} descriptors"), descriptors, 30),
            (format!("{daemon} mounts"), read("mountinfo").lines().count(), 0),
        ]);
    }
    all
}

/// The lowest value of a gauge in each quarter of a phase. Running tasks only add to the lowest.
fn lowest_by_quarter(samples: &[Vec<Gauge>], gauge: usize) -> [usize; 4] {
    std::array::from_fn(|quarter| {
        let part = &samples[samples.len() * quarter / 4..samples.len() * (quarter + 1) / 4];
        part.iter().map(|sample| sample[gauge].1).min().unwrap_or(0)
    })
}

/// The gauges that are higher in the last quarter than in the third.
fn growing(samples: &[Vec<Gauge>]) -> Vec<String> {
    let gauges = &samples[samples.len() * 3 / 4];
    let grown = gauges.iter().enumerate().filter_map(|(at, (name, _, tolerance))| {
        let [.., before, after] = lowest_by_quarter(samples, at);
        (after > before + tolerance).then(|| format!("{name}: {before} to {after}"))
    });
    grown.collect()
}

/// Adds up a column of the lines that [`JOBS`] prints.
fn column_sum(lines: &str, column: usize) -> usize {
    lines.lines().filter_map(|line| line.split(' ').nth(column)?.parse::<usize>().ok()).sum()
}

fn run_phase(cluster: &mut ReferenceCluster, minutes: usize, kills: bool) -> Vec<Vec<Gauge>> {
    let phase = if kills { "kills" } else { "calm" };
    let ann = cluster.laptop.shell("ann");
    ann.out("rm -f stop");
    let mut loops = KINDS.map(|kind| ann.spawn(&format!("exec bash {JOBS} {phase} {kind}")));
    let mut samples = Vec::new();
    for minute in 0..minutes {
        let start = Instant::now();
        let node = DAEMONS[minute % 2];
        cluster.operator().out(&format!(
            "headroom lending off --node {node}; sleep 2; headroom lending on --node {node}"
        ));
        for slot in 0..6 {
            match minute % DAEMONS.len() {
                // Some kills come while the preempted tasks' checkpoints are uploaded.
                _ if !kills || slot != minute as u32 % 5 => {}
                2 => cluster.start_allocator(),
                node => cluster.join(node, ""),
            }
            sleep((MINUTE * (slot + 1) / 6).saturating_sub(start.elapsed()));
            samples.push(gauges(cluster));
        }
        let values = gauges(cluster).into_iter().map(|(name, value, _)| format!("{name} {value}"));
        println!("{phase}, minute {}: {}", minute + 1, Vec::from_iter(values).join(", "));
        loops.iter_mut().for_each(|jobs| assert!(!jobs.has_ended(), "{}", jobs.err()));
    }
    cluster.laptop.shell("ann").out("touch stop");
    for (kind, jobs) in KINDS.into_iter().zip(loops) {
        let done = jobs.done_within(10 * MINUTE);
        assert_eq!(done.code, 0, "{}", done.err);
        let sum = |column| column_sum(&done.out, column);
        let count = done.out.lines().count();
        println!(
            "{phase}, {kind}: {count} jobs, {} right results, {} attempts, {} repeated commands",
            sum(1),
            sum(2),
            sum(3)
        );
        assert!(kills || sum(3) == 0, "a command has failed without a kill: {}", done.err);
        assert!(count > minutes / 10, "too few jobs have run");
    }
    samples
}

/// The jobs need over an hour to fill the allocator's history, and until then its memory grows as it would with a leak.
/// It would also grow while they replace smaller tasks, so the same arrays fill it.
fn fill_history(cluster: &ReferenceCluster) {
    let script = format!("rm stop; exec bash {JOBS} history array {HISTORY_TASKS}");
    let done = cluster.laptop.shell("ann").spawn(&script).done_within(45 * MINUTE);
    assert_eq!(done.code, 0, "{}", done.err);
    assert!(column_sum(&done.out, 1) >= HISTORY_TASKS, "the history is not full: {}", done.out);
}

#[test]
#[ignore = "cargo xtask test soak"]
fn nothing_is_lost_and_nothing_leaks() {
    let minutes = env::var("HEADROOM_SOAK_MINUTES")
        .map_or(60, |text| text.parse().expect("a number of minutes"));
    let (mut cluster, _registries) = ImageRegistries::start(&[]).expect("this needs root");
    cluster.laptop.shell("ann").out("base_layer; image busybox base.tar; push busybox");
    cluster.join_both("");
    run_phase(&mut cluster, minutes, true);
    let judges_growth = minutes >= MINUTES_TO_LEVEL_OFF;
    if judges_growth {
        fill_history(&cluster);
    }
    let samples = run_phase(&mut cluster, minutes, false);
    assert!(
        samples.iter().any(|sample| sample[0] != samples[0][0]),
        "the count of cgroups has missed the tasks"
    );
    sleep(MINUTE / 2);
    println!("idle: {:?}\n{}", gauges(&cluster), cluster.operator().out("headroom lending report"));
    for (at, (name, ..)) in samples[0].iter().enumerate() {
        println!("{name}, lowest in each quarter: {:?}", lowest_by_quarter(&samples, at));
    }
    if judges_growth {
        assert_eq!(growing(&samples), [""; 0]);
    } else {
        println!("growth is judged only in phases of {MINUTES_TO_LEVEL_OFF} minutes or more");
    }
}

#[test]
fn a_leak_counts_as_growth_and_neither_load_nor_a_warm_up_does() {
    let sample = |at: usize| {
        [("leak", at), ("load", at % 7 * 100), ("cache", at.min(40))]
            .map(|(name, value)| (name.to_owned(), value, 5))
            .into()
    };
    assert_eq!(growing(&Vec::from_iter((0..100).map(sample))), ["leak: 50 to 75"]);
}
