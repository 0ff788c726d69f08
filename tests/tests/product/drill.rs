//! Kills daemons at random moments under short tasks, and counts the side effects of each task.
//!
//! Every job appends a line to a file when it begins and when it ends. Two frameworks keep jobs
//! running. The plain one restarts each job that the allocator reports as lost; the other one is
//! PARTITION_AWARE. At the end, each job must have run exactly once.
//!
//! `HEADROOM_DRILL_KILLS` is the number of kills of each daemon (3; `cargo xtask test drill`: 25).
//! `HEADROOM_DRILL_SEED` repeats the moments of an earlier run.

use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    hash::{BuildHasher as _, RandomState},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle, sleep},
    time::{Duration, Instant},
};

use headroom_tests::{
    Allocators, Cluster, Json, MesosFramework, NoEvent, Settings, Workspace, can_run, wait_until,
};
use serde_json::json;

/// Jobs that each framework keeps running or waiting.
const JOBS_AT_A_TIME: usize = 50;
const CPUS_A_JOB: f64 = 0.01;
const MEMORY_A_JOB_MIB: f64 = 16.0;
/// Frameworks reconcile tasks that had no update for this time, as Mesos advises.
const RECONCILE_AFTER: Duration = Duration::from_secs(5);
/// The longest time from the last kill to the end of all jobs, also on a busy machine.
const HEALING: Duration = Duration::from_secs(180);

#[test]
fn drill_no_job_is_lost_or_runs_twice() {
    if !can_run() {
        return;
    }
    let kills: u32 = setting("HEADROOM_DRILL_KILLS").unwrap_or(3);
    let seed = setting("HEADROOM_DRILL_SEED").unwrap_or_else(|| RandomState::new().hash_one(0));
    println!("HEADROOM_DRILL_SEED={seed} repeats these moments");
    // With shorter steps an ACCEPT would wait for an absent agent for less time than its restart takes.
    let settings = Settings::default().allocator("agent_timeout = \"60s\"\n");
    let mut cluster = Cluster::start_separately(&settings);
    let work = Work::start(&[cluster.address()], &cluster.workspace);
    let mut moments = Moments(seed);
    for round in 0..kills * 3 {
        sleep(Duration::from_millis(moments.below(2_000)));
        let (allocator, agent) = [(true, false), (false, true), (true, true)][round as usize % 3];
        if allocator {
            cluster.kill_allocator();
        }
        if agent {
            cluster.kill_agent();
        }
        sleep(Duration::from_millis(moments.below(500)));
        if allocator {
            cluster.start_allocator(&settings);
        }
        if agent {
            cluster.start_agent(&settings, &[]);
        }
    }
    work.finish(&cluster.workspace);
}

#[test]
fn drill_no_leader_takes_a_job_with_it() {
    let Some(mut cluster) = can_run().then(Allocators::start).flatten() else { return };
    let kills: u32 = setting("HEADROOM_DRILL_KILLS").unwrap_or(3);
    let seed = setting("HEADROOM_DRILL_SEED").unwrap_or_else(|| RandomState::new().hash_one(0));
    println!("HEADROOM_DRILL_SEED={seed} repeats these moments");
    let addresses: Vec<_> = (0..3).map(|number| cluster.address(number).to_owned()).collect();
    let addresses: Vec<_> = addresses.iter().map(String::as_str).collect();
    let work = Work::start(&addresses, &cluster.workspace);
    let mut moments = Moments(seed);
    for round in 0..kills {
        let leader = cluster.wait_for_leader(None);
        sleep(Duration::from_millis(moments.below(4_000)));
        cluster.kill(leader);
        if round % 2 == 1 {
            cluster.kill_agent();
            cluster.start_agent();
        }
        sleep(Duration::from_millis(moments.below(4_000)));
        cluster.start_allocator(leader);
    }
    work.finish(&cluster.workspace);
}

/// Both frameworks at work.
struct Work {
    stop: Arc<AtomicBool>,
    frameworks: [JoinHandle<Tally>; 2],
}

impl Work {
    /// `addresses`: of all allocators.
    fn start(addresses: &[&str], workspace: &Workspace) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let frameworks = [Kind::Plain, Kind::PartitionAware].map(|kind| {
            let witness = workspace.path().join(format!("{kind:?}.witness"));
            let scheduler = Scheduler::new(kind, addresses, &witness);
            let stop = Arc::clone(&stop);
            thread::spawn(move || scheduler.run(&stop))
        });
        Self { stop, frameworks }
    }

    /// Waits until all jobs have ended, and checks that nothing is lost, done twice or left behind.
    fn finish(self, workspace: &Workspace) {
        self.stop.store(true, Ordering::Relaxed);
        let mut faults = Vec::new();
        for framework in self.frameworks {
            let tally = framework.join().expect("a framework's own code does not fail");
            println!("{}", tally.summary());
            faults.extend(tally.faults());
        }
        assert!(faults.is_empty(), "{}", faults.join("\n"));
        wait_until("no container is left", || workspace.cgroups.containers().is_empty());
        let documents = workspace.state().join("agent/meta/containers");
        wait_until("no container's documents are left", || {
            fs::read_dir(&documents).is_ok_and(|mut left| left.next().is_none())
        });
    }
}

fn setting<T: std::str::FromStr>(name: &str) -> Option<T> {
    env::var(name).ok().map(|text| text.parse().ok().expect("a number"))
}

/// Random numbers of a seed (SplitMix64).
struct Moments(u64);

impl Moments {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Plain,
    PartitionAware,
}

/// One launch of a job. Its task id is `<job>.<attempt>`.
#[derive(Debug)]
struct Task {
    agent: Json,
    /// The allocator answered the ACCEPT with success.
    accepted: bool,
    heard: Instant,
    running: bool,
}

/// A framework and the updates that it received.
struct Scheduler {
    kind: Kind,
    /// Of all allocators.
    addresses: Vec<String>,
    witness: PathBuf,
    framework_id: Option<String>,
    /// Jobs to launch, with the number of their next attempt.
    waiting: BTreeMap<u32, u32>,
    tasks: BTreeMap<(u32, u32), Task>,
    next_job: u32,
    tally: Tally,
}

/// The reports that a framework received, to compare with the witness file.
struct Tally {
    kind: Kind,
    witness: PathBuf,
    jobs: u32,
    /// Attempts that ended without success, with the report.
    lost: BTreeMap<(u32, u32), String>,
    /// Accepted launches among them that never began.
    dropped: BTreeSet<(u32, u32)>,
    finished: BTreeSet<u32>,
    /// Updates that contradict earlier ones.
    contradictions: Vec<String>,
}

impl Scheduler {
    fn new(kind: Kind, addresses: &[&str], witness: &Path) -> Self {
        let tally = Tally {
            kind,
            witness: witness.to_owned(),
            jobs: 0,
            lost: BTreeMap::new(),
            dropped: BTreeSet::new(),
            finished: BTreeSet::new(),
            contradictions: Vec::new(),
        };
        Self {
            kind,
            addresses: addresses.iter().map(|address| (*address).to_owned()).collect(),
            witness: witness.to_owned(),
            framework_id: None,
            waiting: BTreeMap::new(),
            tasks: BTreeMap::new(),
            next_job: 0,
            tally,
        }
    }

    /// Keeps jobs running until it is stopped, and then until all have ended.
    fn run(mut self, stop: &AtomicBool) -> Tally {
        let mut deadline = None;
        loop {
            let info = self.info();
            // Standbys refuse.
            let subscribed =
                self.addresses.iter().find_map(|at| MesosFramework::subscribe(at, &info).ok());
            let Some(stream) = subscribed else {
                sleep(Duration::from_millis(100));
                continue;
            };
            self.framework_id = Some(stream.id().to_owned());
            self.reconcile(&stream, Duration::ZERO);
            loop {
                if stop.load(Ordering::Relaxed) {
                    let until = *deadline.get_or_insert_with(|| Instant::now() + HEALING);
                    let done = self.tasks.is_empty() && self.waiting.is_empty();
                    if done || Instant::now() > until {
                        let _ = stream.call(json!({"type": "TEARDOWN"}));
                        self.tally.jobs = self.next_job;
                        return self.tally;
                    }
                } else {
                    self.add_jobs();
                }
                match stream.event(Duration::from_millis(200)) {
                    Ok(event) => self.hear(&stream, &event),
                    Err(NoEvent::Quiet) => {}
                    Err(NoEvent::Ended) => break,
                }
                self.reconcile(&stream, RECONCILE_AFTER);
            }
        }
    }

    fn info(&self) -> Json {
        let mut info = json!({
            "user": "root", "name": format!("{:?}", self.kind), "roles": ["*"],
            "failover_timeout": 3600.0, "capabilities": [{"type": "MULTI_ROLE"}],
        });
        if self.kind == Kind::PartitionAware {
            info["capabilities"] = json!([{"type": "MULTI_ROLE"}, {"type": "PARTITION_AWARE"}]);
        }
        if let Some(id) = &self.framework_id {
            info["id"] = json!({"value": id});
        }
        info
    }

    fn add_jobs(&mut self) {
        while self.waiting.len() + self.tasks.len() < JOBS_AT_A_TIME {
            self.waiting.insert(self.next_job, 0);
            self.next_job += 1;
        }
    }

    /// Reconciles every task that had no update for `silence`.
    fn reconcile(&mut self, stream: &MesosFramework, silence: Duration) {
        let mut asked = Vec::new();
        for (id, task) in &mut self.tasks {
            if task.heard.elapsed() >= silence {
                asked.push(json!({"task_id": {"value": name(*id)}, "agent_id": task.agent}));
                task.heard = Instant::now();
            }
        }
        if !asked.is_empty() {
            let call = json!({"type": "RECONCILE", "reconcile": {"tasks": asked}});
            // If no answer comes, the stream ends too, and the next one reconciles all tasks.
            let _ = stream.call(call);
        }
    }

    fn hear(&mut self, stream: &MesosFramework, event: &Json) {
        match event["type"].as_str() {
            Some("OFFERS") => {
                for offer in event["offers"]["offers"].as_array().into_iter().flatten() {
                    self.launch(stream, offer);
                }
            }
            Some("UPDATE") => self.update(stream, &event["update"]["status"]),
            _ => {}
        }
    }

    fn launch(&mut self, stream: &MesosFramework, offer: &Json) {
        let fits = [("cpus", CPUS_A_JOB), ("mem", MEMORY_A_JOB_MIB)].map(|(kind, each)| {
            let all = offer["resources"].as_array().into_iter().flatten();
            let amounts = all.filter(|one| one["name"] == kind);
            (amounts.filter_map(|one| one["scalar"]["value"].as_f64()).sum::<f64>() / each) as usize
        });
        let jobs: Vec<_> = self.waiting.iter().take(fits[0].min(fits[1])).collect();
        let ids: Vec<_> = jobs.into_iter().map(|(job, attempt)| (*job, *attempt)).collect();
        let tasks: Vec<_> = ids.iter().map(|id| self.task_info(*id, offer)).collect();
        let accept = json!({
            "type": "ACCEPT",
            "accept": {
                "offer_ids": [offer["id"]],
                "operations": [{"type": "LAUNCH", "launch": {"task_infos": tasks}}],
                "filters": {"refuse_seconds": 0.5},
            },
        });
        let accepted = stream.call(accept).is_ok();
        for id in ids {
            self.waiting.remove(&id.0);
            let (agent, heard) = (offer["agent_id"].clone(), Instant::now());
            self.tasks.insert(id, Task { agent, accepted, heard, running: false });
        }
    }

    fn task_info(&self, id: (u32, u32), offer: &Json) -> Json {
        let (witness, name) = (self.witness.display(), name(id));
        let line = format!("echo start {name} >> {witness}; sleep 1; echo end {name} >> {witness}");
        json!({
            "name": name, "task_id": {"value": name}, "agent_id": offer["agent_id"],
            "command": {"value": line},
            "resources": [
                {"name": "cpus", "type": "SCALAR", "scalar": {"value": CPUS_A_JOB}},
                {"name": "mem", "type": "SCALAR", "scalar": {"value": MEMORY_A_JOB_MIB}},
            ],
        })
    }

    fn update(&mut self, stream: &MesosFramework, status: &Json) {
        let text = status["task_id"]["value"].as_str().unwrap_or_default();
        let id = text.split_once('.').and_then(|(a, b)| Some((a.parse().ok()?, b.parse().ok()?)));
        let (Some(id), Some(state)) = (id, status["state"].as_str()) else {
            return self.tally.contradictions.push(format!("an update of nothing: {status}"));
        };
        if let Some(uuid) = status.get("uuid") {
            let acknowledge = json!({
                "agent_id": status["agent_id"], "task_id": status["task_id"], "uuid": uuid,
            });
            // Without an answer the update comes again.
            let _ = stream.call(json!({"type": "ACKNOWLEDGE", "acknowledge": acknowledge}));
        }
        let Some(task) = self.tasks.get_mut(&id) else {
            let said = self.tally.lost.get(&id);
            if let (Some(said), "TASK_RUNNING" | "TASK_FINISHED") = (said, state) {
                let why = format!("{text} is {state} after it was reported as {said}");
                self.tally.contradictions.push(why);
            }
            return;
        };
        task.heard = Instant::now();
        match state {
            "TASK_STAGING" | "TASK_STARTING" | "TASK_UNREACHABLE" | "TASK_UNKNOWN" => {}
            "TASK_RUNNING" => task.running = true,
            "TASK_FINISHED" => {
                self.tasks.remove(&id);
                if !self.tally.finished.insert(id.0) {
                    self.tally.contradictions.push(format!("job {} has finished twice", id.0));
                }
            }
            // Like most frameworks, this one restarts a task that did not succeed.
            _ => {
                // Of an offer that was rescinded meanwhile the allocator starts nothing, as in Mesos.
                let refused = status["reason"] == "REASON_INVALID_OFFERS";
                let accepted = task.accepted && !task.running && !refused;
                self.tasks.remove(&id);
                if accepted {
                    self.tally.dropped.insert(id);
                }
                self.tally.lost.insert(id, format!("{state}: {}", status["message"]));
                self.waiting.insert(id.0, id.1 + 1);
            }
        }
    }
}

fn name((job, attempt): (u32, u32)) -> String {
    format!("{job}.{attempt}")
}

impl Tally {
    /// How often each job wrote `word`, and which attempts did.
    fn witnessed(&self, word: &str) -> BTreeMap<u32, Vec<String>> {
        let text = fs::read_to_string(&self.witness).unwrap_or_default();
        let mut found: BTreeMap<u32, Vec<String>> = BTreeMap::new();
        for name in text.lines().filter_map(|line| line.strip_prefix(word)?.strip_prefix(' ')) {
            let job = name.split('.').next().and_then(|job| job.parse().ok());
            found.entry(job.expect("a job's line")).or_default().push(name.to_owned());
        }
        found
    }

    fn summary(&self) -> String {
        format!(
            "{:?}: {} jobs, {} finished, {} attempts reported lost, {} of them accepted and never begun",
            self.kind,
            self.jobs,
            self.finished.len(),
            self.lost.len(),
            self.dropped.len(),
        )
    }

    fn faults(&self) -> Vec<String> {
        let (starts, ends) = (self.witnessed("start"), self.witnessed("end"));
        let mut faults = self.contradictions.clone();
        for job in 0..self.jobs {
            let count = |of: &BTreeMap<u32, Vec<String>>| of.get(&job).map_or(0, Vec::len);
            let (began, ended) = (count(&starts), count(&ends));
            if (began, ended) != (1, 1) {
                let attempts = starts.get(&job);
                faults.push(format!("job {job} began {began} times, ended {ended}: {attempts:?}"));
            }
            if !self.finished.contains(&job) {
                faults.push(format!("the end of job {job} was not reported"));
            }
        }
        for id in &self.dropped {
            let report = &self.lost[id];
            faults.push(format!("task {} was accepted and never began: {report}", name(*id)));
        }
        for (id, report) in &self.lost {
            if starts.get(&id.0).is_some_and(|names| names.contains(&name(*id))) {
                faults.push(format!("task {} began, and was reported as {report}", name(*id)));
            }
        }
        faults.iter().map(|error| format!("{:?}: {error}", self.kind)).collect()
    }
}
