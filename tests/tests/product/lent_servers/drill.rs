//! Three users run all kinds of jobs at once, while a seed chooses overlapping disturbances. When everything has healed,
//! each job must have finished without help, with the right bytes. CONTRIBUTING.md has the variables.

mod checker;
mod disturber;
mod jobs;
mod load;
mod observations;
mod plan;
mod random;
mod report;
mod witness;

use std::{
    env,
    fs::{self, Permissions},
    hash::{BuildHasher as _, RandomState},
    os::unix::fs::PermissionsExt as _,
    path::Path,
    thread,
};

use headroom_test_support::needs;
use headroom_tests::FaultyCluster;

use disturber::Disturber;
use load::Load;
use observations::{Clock, JobKind, Observations};
use random::Random;
use witness::Witness;

/// With these, users have to wait for each other while a node is away.
const NODE_CPUS: u32 = 12;
/// After the last disturbance, all jobs have this long to finish. Only a hang needs it.
const FINISH_TIMEOUT_S: f64 = 300.0;

#[derive(Clone, Copy, Debug)]
struct Settings {
    seed: u64,
    /// How long the disturbances go on.
    length_s: u64,
    allocators: usize,
}

impl Settings {
    /// In half of the drills all tasks can write outside of their sandboxes, and in the others only Slurm's.
    const fn has_scratch_directory(self) -> bool {
        self.seed % 2 == 1
    }
}

#[test]
fn every_job_finishes_after_a_short_drill() {
    run(Settings { seed: 1, length_s: 25, allocators: 1 });
}

#[test]
#[ignore = "cargo xtask test lent-drill"]
fn every_job_finishes_after_a_long_drill() {
    let variable = |name: &str| {
        let text = env::var(name).ok()?;
        Some(text.parse::<u64>().unwrap_or_else(|_| panic!("{name}={text} is no number")))
    };
    run(Settings {
        seed: variable("HEADROOM_DRILL_SEED").unwrap_or_else(|| RandomState::new().hash_one(0)),
        length_s: variable("HEADROOM_DRILL_SECONDS").unwrap_or(300),
        allocators: match variable("HEADROOM_DRILL_ALLOCATORS").unwrap_or(1) {
            count @ (1 | 3) => count as usize,
            count => panic!("HEADROOM_DRILL_ALLOCATORS={count} must be 1 or 3"),
        },
    });
}

fn run(settings: Settings) {
    needs!(Cloudpickle, Packaging, Python);
    let scratch = tempfile::tempdir().expect("a directory");
    fs::set_permissions(&scratch, Permissions::from_mode(0o777)).expect("permissions");
    let Some(cluster) = start_cluster(settings, scratch.path()) else { return };
    eprintln!("{}", report::variables(settings));
    let observations = observe(&cluster, settings);
    let violations = checker::check(&observations);
    eprintln!("{}", report::summary(&observations));
    if !violations.is_empty() {
        let report = report::failure(&cluster, settings, &observations, &violations);
        // At a panic, each daemon would print its whole log.
        drop(cluster);
        panic!("{report}");
    }
}

fn start_cluster(settings: Settings, scratch: &Path) -> Option<FaultyCluster> {
    let client = Path::new(env!("CARGO_MANIFEST_DIR")).join("../integrations/python");
    let installed = [(client.as_path(), "/usr/local/src/client"), (scratch, "/mnt/scratch")];
    let agent_settings =
        if settings.has_scratch_directory() { "writable_paths = ['/mnt/scratch']" } else { "" };
    FaultyCluster::start(settings.allocators, NODE_CPUS, "", agent_settings, &installed)
}

fn observe(cluster: &FaultyCluster, settings: Settings) -> Observations {
    let mut random = Random::new(settings.seed);
    let plan = plan::plan(&mut random, settings.length_s as f64, settings.allocators);
    let clock = Clock::start();
    let deadline_s = settings.length_s as f64 + FINISH_TIMEOUT_S;
    let witness = Witness::start(clock);
    let load = Load::new(cluster, &witness, clock, deadline_s);
    let disturber = Disturber::new(cluster, clock, deadline_s);
    thread::scope(|scope| {
        let users = JobKind::ALL.map(|kind| {
            let random = random.fork();
            let load = &load;
            scope.spawn(move || load.repeat(kind, random))
        });
        disturber.carry_out(&plan);
        load.wind_down();
        disturber.watch_daemons_until(|| users.iter().all(|user| user.is_finished()));
    });
    let records = load.wait_for_records();
    let (jobs, failed_commands) = load.into_outcomes();
    let (disturbances, daemon_exits) = disturber.into_outcomes();
    Observations {
        start_unix_s: clock.start_unix_s,
        allocators: settings.allocators,
        has_scratch_directory: settings.has_scratch_directory(),
        jobs,
        failed_commands,
        records,
        attempts: witness.attempts(),
        disturbances,
        daemon_exits,
    }
}
