//! Leaders die one after the other while frameworks start short jobs. Each job writes a line when it
//! begins and when it ends: so the test finds jobs that were lost or ran twice.
//!
//! `HEADROOM_HA_KILLS` is the number of leaders that are killed (3; `cargo xtask test ha`: 100).

use std::{
    collections::BTreeMap,
    env, fs,
    path::{Path, PathBuf},
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle, sleep},
    time::Duration,
};

use headroom_tests::{Allocators, Started, can_run, program, wait_until};

/// Commands that each start one job after the other.
const RUNNERS: usize = 3;
/// Between a new leader and its death.
const PAUSE: Duration = Duration::from_secs(1);
/// The longest time from the last death to the end of all jobs, also on a busy machine.
const HEALING: Duration = Duration::from_secs(180);

/// Starts jobs with `headroom run`, each with another framework, until the test ends. Returns their
/// number.
fn run_jobs(
    runner: usize,
    addresses: &str,
    dir: &Path,
    witness: &Path,
    stop: &AtomicBool,
) -> usize {
    let mut jobs = 0;
    while !stop.load(Ordering::Relaxed) {
        let name = format!("r{runner}-{jobs}");
        let line = job(&name, witness);
        let mut command = program("headroom");
        command.args(["--address", addresses, "run", "--name", &name, "--cpus", "0.01"]);
        command.args(["--memory", "16MiB", "--", "sh", "-c", &line]);
        let done = Started::new(command, dir).done();
        assert_eq!(done.code, 0, "{name}: {done:?}");
        jobs += 1;
    }
    jobs
}

fn job(name: &str, witness: &Path) -> String {
    let witness = witness.display();
    format!("echo start {name} >> {witness}; sleep 0.5; echo end {name} >> {witness}")
}

/// Checks that each job began once and ended once.
fn check(witness: &Path, jobs: usize) {
    let text = fs::read_to_string(witness).unwrap_or_default();
    let mut lines: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for line in text.lines() {
        let job = line.split([' ', '.']).nth(1).expect("a job's line");
        lines.entry(job).or_default().push(line);
    }
    let is_wrong = |lines: &&Vec<&str>| {
        let count = |word| lines.iter().filter(|line| line.starts_with(word)).count();
        (count("start"), count("end")) != (1, 1)
    };
    let wrong: Vec<_> = lines.values().filter(is_wrong).collect();
    assert!(wrong.is_empty() && lines.len() == jobs, "{} of {jobs} jobs; {wrong:?}", lines.len());
}

/// Kills leaders while jobs run. `start_more` may start a further framework, with the ensemble's URL,
/// its witness, and a file that will tell it to stop.
fn drill(start_more: impl FnOnce(&str, &Path, &Path, &Path) -> Option<Started>) {
    let Some(mut cluster) = can_run().then(Allocators::start).flatten() else { return };
    let kills: u32 =
        env::var("HEADROOM_HA_KILLS").map_or(3, |text| text.parse().expect("a number"));
    let dir = cluster.workspace.path().to_owned();
    let file = |name: &str| dir.join(name);
    let url = cluster.zookeeper.url("headroom");
    let more = start_more(&url, &file("more"), &file("stop"), &dir);
    let addresses: Vec<_> = (0..3).map(|number| cluster.address(number)).collect();
    let (addresses, stop) = (addresses.join(","), Arc::new(AtomicBool::new(false)));
    let runners: Vec<(PathBuf, JoinHandle<usize>)> = (0..RUNNERS)
        .map(|runner| {
            let (witness, dir) = (file(&format!("runner-{runner}")), dir.clone());
            let (addresses, stop, own) = (addresses.clone(), Arc::clone(&stop), witness.clone());
            let run = move || run_jobs(runner, &addresses, &dir, &own, &stop);
            (witness, thread::spawn(run))
        })
        .collect();
    for _ in 0..kills {
        sleep(PAUSE);
        let _ = cluster.kill_leader();
    }
    stop.store(true, Ordering::Relaxed);
    fs::write(file("stop"), "").expect("a file");
    let mut all = 0;
    for (witness, runner) in runners {
        let jobs = runner.join().expect("all its jobs ended well");
        check(&witness, jobs);
        all += jobs;
    }
    println!("{kills} leaders killed; {all} jobs of `headroom run`: none lost, none run twice");
    if let Some(more) = more {
        let done = more.done_within(HEALING);
        assert_eq!(done.code, 0, "{done:?}");
        let last = done.out.lines().last().unwrap_or_default();
        let jobs = last.split(' ').nth(1).and_then(|count| count.parse().ok()).expect("a count");
        check(&file("more"), jobs);
        println!("{jobs} jobs of the other framework: none lost, none run twice");
    }
    wait_until("no container is left", || cluster.workspace.cgroups.containers().is_empty());
}

#[test]
fn dead_leaders_take_no_job_with_them() {
    drill(|_, _, _, _| None);
}

#[test]
fn commands_wait_while_the_election_names_a_restarted_leader() {
    let Some(mut cluster) = can_run().then(Allocators::start).flatten() else { return };
    for line in [&["job", "list"][..], &["nodes"], &["run", "--queue", "true"]] {
        let leader = cluster.wait_for_leader(None);
        cluster.kill(leader);
        cluster.start_allocator(leader);
        let done = cluster.headroom(line);
        assert_eq!(done.code, 0, "{line:?}: {done:?}");
    }
}

#[test]
#[ignore = "cargo xtask test mesos"]
fn dead_leaders_take_no_job_of_pymesos_with_them() {
    let clients = env::var_os("HEADROOM_MESOS_CLIENTS").expect("cargo xtask test mesos sets it");
    drill(|url, witness, stop, dir| {
        let mut python = Command::new(PathBuf::from(clients).join("venv/bin/python"));
        python.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("mesos/jobs.py"));
        python.arg(url).args([witness, stop]).env("PYTHONDONTWRITEBYTECODE", "1");
        Some(Started::new(python, dir))
    });
}
