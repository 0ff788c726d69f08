//! The users. They repeat a command that has failed, but never retry or repair a job.

use std::{
    sync::{
        Mutex, OnceLock,
        atomic::{AtomicU32, Ordering},
    },
    thread::sleep,
    time::Duration,
};

use headroom_tests::{FaultyCluster, Json, Shell};

use super::{
    jobs::{MAP_SCRIPT, Submission, TASK_SCRIPT, submission},
    observations::{
        Attempt, Clock, FailedCommand, Files, Job, JobKind, JobRecord, Purpose, RecordState, USERS,
    },
    random::Random,
    witness::Witness,
};

const RETRY_PAUSE: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const CRON_INTERVAL_S: f64 = 60.0;
const PIPELINE_STAGES: usize = 3;

pub(super) struct Load<'a> {
    cluster: &'a FaultyCluster,
    witness: &'a Witness,
    clock: Clock,
    deadline_s: f64,
    healed_s: OnceLock<f64>,
    last_name: AtomicU32,
    jobs: Mutex<Vec<Job>>,
    failed_commands: Mutex<Vec<FailedCommand>>,
}

/// One user with one kind of job.
struct Session<'a> {
    load: &'a Load<'a>,
    kind: JobKind,
    user: &'static str,
    shell: Shell<'a>,
}

impl<'a> Load<'a> {
    pub(super) fn new(
        cluster: &'a FaultyCluster,
        witness: &'a Witness,
        clock: Clock,
        deadline_s: f64,
    ) -> Self {
        for user in USERS {
            cluster.base.laptop.shell(user).write_file("task.sh", TASK_SCRIPT);
            cluster.base.laptop.shell(user).write_file("map.py", MAP_SCRIPT);
            cluster.base.login.shell(user).write_file("task.sh", TASK_SCRIPT);
        }
        Self {
            cluster,
            witness,
            clock,
            deadline_s,
            healed_s: OnceLock::new(),
            last_name: AtomicU32::new(0),
            jobs: Mutex::default(),
            failed_commands: Mutex::default(),
        }
    }

    /// The users take turns with jobs of this kind, until everything has healed.
    pub(super) fn repeat(&self, kind: JobKind, mut random: Random) {
        let base = &self.cluster.base;
        let machine = if kind == JobKind::Slurm { &base.login } else { &base.laptop };
        for user in USERS.into_iter().cycle().skip(kind as usize) {
            let session = Session { load: self, kind, user, shell: machine.shell(user) };
            session.run_job(4 + random.below(8));
            let next_s = self.clock.now_s() + random.within(2.0..10.0);
            self.poll_until(|| self.clock.now_s() > next_s || self.healed_s.get().is_some());
            if self.healed_s.get().is_some() || self.is_overdue() {
                return;
            }
        }
    }

    /// Everything has healed, so no further job is submitted.
    pub(super) fn wind_down(&self) {
        self.healed_s.get_or_init(|| self.clock.now_s());
    }

    /// Also waits for jobs that were accepted although their submission has failed.
    pub(super) fn wait_for_records(&self) -> Vec<JobRecord> {
        loop {
            let listed =
                self.cluster.operator().run("headroom job list --all --limit 10000 --json");
            if listed.code == 0 {
                let list = listed.json();
                let jobs = list["jobs"].as_array().expect("jobs");
                let records: Vec<_> = jobs.iter().map(record).collect();
                if self.is_overdue() || records.iter().all(|it| it.state != RecordState::Unfinished)
                {
                    return records;
                }
            } else if self.is_overdue() {
                eprintln!("the jobs cannot be listed: {}", listed.err);
                return Vec::new();
            }
            sleep(RETRY_PAUSE);
        }
    }

    pub(super) fn into_outcomes(self) -> (Vec<Job>, Vec<FailedCommand>) {
        let jobs = self.jobs.into_inner().expect("no panic");
        (jobs, self.failed_commands.into_inner().expect("no panic"))
    }

    fn is_overdue(&self) -> bool {
        self.clock.now_s() > self.deadline_s
    }

    /// Returns false at the deadline.
    fn poll_until(&self, is_so: impl Fn() -> bool) -> bool {
        while !is_so() {
            if self.is_overdue() {
                return false;
            }
            sleep(POLL_INTERVAL);
        }
        true
    }
}

impl Session<'_> {
    fn run_job(&self, steps: usize) {
        match self.kind {
            JobKind::Pipeline => self.run_pipeline(steps / 2),
            JobKind::Cron | JobKind::Service => self.run_until_healed(steps),
            JobKind::Map | JobKind::Foreground => {
                if let Some((job, _)) = self.submit(steps, None) {
                    self.note(&job, Some(self.read(&job)));
                }
            }
            JobKind::Slurm => {
                if let Some((job, number)) = self.submit(steps, None) {
                    let has_succeeded = self.wait(&job, number.trim());
                    self.note(&job, has_succeeded.then(|| self.read(&job)));
                }
            }
            JobKind::Single | JobKind::Array | JobKind::Gang | JobKind::Checkpointed => {
                if let Some((job, _)) = self.submit(steps, None) {
                    self.collect(&job);
                }
            }
        }
    }

    fn run_pipeline(&self, steps: usize) {
        let mut stages = Vec::new();
        while stages.len() < PIPELINE_STAGES {
            let Some((stage, _)) = self.submit(steps, stages.last()) else { return };
            stages.push(stage);
        }
        for stage in &stages {
            if !self.collect(stage) {
                // The later stages would wait for a repair until the deadline.
                for stage in &stages {
                    _ = self.shell.run(&format!("headroom job cancel {}", stage.name));
                }
                return;
            }
        }
    }

    /// A service must run after the healing, and a cron job must complete the run of its last minute, or a later one.
    fn run_until_healed(&self, steps: usize) {
        let Some((job, _)) = self.submit(steps, None) else { return };
        let is_proof = |attempt: &Attempt, healed_s: f64| match self.kind {
            JobKind::Cron => {
                attempt.is_complete && attempt.time_s.start > healed_s - CRON_INTERVAL_S
            }
            // An attempt on a node that was lost goes on until that has connected again.
            _ => attempt.time_s.end > healed_s + 10.0,
        };
        let is_working = self.load.poll_until(|| {
            self.load.healed_s.get().is_some_and(|healed_s| {
                self.load.witness.has_seen(|it| it.job == job.name && is_proof(it, *healed_s))
            })
        });
        let received = match self.kind {
            _ if !is_working => None,
            JobKind::Cron => self.fetch(&job),
            _ => Some(Files::new()),
        };
        self.note(&job, received);
        self.repeat(&job, Purpose::CallAllocator, &format!("headroom job stop {}", job.name));
    }

    /// Returns what the command has printed too.
    fn submit(&self, steps: usize, source: Option<&Submission>) -> Option<(Submission, String)> {
        let purpose = match self.kind {
            JobKind::Map | JobKind::Foreground => Purpose::RunToEnd,
            JobKind::Slurm => Purpose::CallNodes,
            _ => Purpose::CallAllocator,
        };
        let mut endless_name = None;
        while !self.load.is_overdue() {
            // A submission whose answer was lost may have made a job. So the next try has another name, unless that
            // job would never finish.
            let name = endless_name.clone().unwrap_or_else(|| {
                let number = self.load.last_name.fetch_add(1, Ordering::Relaxed) + 1;
                format!("{:?}{number}", self.kind).to_lowercase()
            });
            let job = submission(self.kind, name, steps, self.load.witness.address, source);
            if let Some(printed) = self.run(&job, purpose, &job.command) {
                return Some((job, printed));
            }
            sleep(RETRY_PAUSE);
            if self.kind.is_endless() {
                if self.inspect(&job.name).is_some() {
                    return Some((job, String::new()));
                }
                endless_name = Some(job.name);
            }
        }
        None
    }

    /// Waits for a job, and fetches its results. Returns whether the user has them.
    fn collect(&self, job: &Submission) -> bool {
        let received = if self.wait(job, &job.name) { self.fetch(job) } else { None };
        let has_results = received.is_some();
        self.note(job, received);
        has_results
    }

    /// Returns whether the job has succeeded.
    fn wait(&self, job: &Submission, selector: &str) -> bool {
        while !self.load.is_overdue() {
            if self.run(job, Purpose::CallAllocator, &format!("headroom wait {selector}")).is_some()
            {
                return true;
            }
            let state = self.inspect(selector).map(|record| record.state);
            if matches!(state, Some(RecordState::Failed | RecordState::Cancelled)) {
                return false;
            }
            sleep(RETRY_PAUSE);
        }
        false
    }

    fn fetch(&self, job: &Submission) -> Option<Files> {
        let command = format!("headroom job fetch {} .", job.name);
        self.repeat(job, Purpose::CallNodes, &command).then(|| self.read(job))
    }

    /// A missing file is left out.
    fn read(&self, job: &Submission) -> Files {
        let read = |path: &String| {
            let file = self.shell.run(&format!("cat {}/{path}", job.name));
            (file.code == 0).then(|| (path.clone(), file.out))
        };
        job.expected.keys().filter_map(read).collect()
    }

    fn inspect(&self, selector: &str) -> Option<JobRecord> {
        let inspected = self.shell.run(&format!("timeout 60 headroom inspect --json {selector}"));
        (inspected.code == 0).then(|| record(&inspected.json()))
    }

    /// Returns false at the deadline.
    fn repeat(&self, job: &Submission, purpose: Purpose, command: &str) -> bool {
        while self.run(job, purpose, command).is_none() {
            if self.load.is_overdue() {
                return false;
            }
            sleep(RETRY_PAUSE);
        }
        true
    }

    /// Returns the output of a command that succeeds, and notes one that fails.
    fn run(&self, job: &Submission, purpose: Purpose, command: &str) -> Option<String> {
        let start_s = self.load.clock.now_s();
        let timeout_s = (self.load.deadline_s - start_s).max(10.0);
        let name = &job.name;
        let line =
            format!("mkdir -p {name}; cd {name}; exec timeout -k 10 {timeout_s:.0} {command}");
        let output = self.shell.command(&line).output().expect("a shell");
        if output.status.success() {
            return Some(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        self.load.failed_commands.lock().expect("no panic").push(FailedCommand {
            job: name.clone(),
            purpose,
            time_s: start_s..self.load.clock.now_s(),
            exit_code: output.status.code(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        });
        None
    }

    fn note(&self, job: &Submission, received: Option<Files>) {
        self.load.jobs.lock().expect("no panic").push(Job {
            name: job.name.clone(),
            kind: self.kind,
            user: self.user,
            expected: job.expected.clone(),
            received,
        });
    }
}

fn record(job: &Json) -> JobRecord {
    let text = |key: &str| job[key].as_str().unwrap_or_else(|| panic!("no {key} in {job}"));
    let number = |key: &str| job[key].as_u64().unwrap_or_else(|| panic!("no {key} in {job}"));
    // `sbatch --job-name NAME` makes the job `slurm-NAME-RANDOM`. The drill's own names have no hyphen.
    let name = text("name").split('-').nth(1).unwrap_or_else(|| text("name"));
    JobRecord {
        name: name.to_owned(),
        number: number("number"),
        state: match text("state") {
            "succeeded" => RecordState::Succeeded,
            "failed" => RecordState::Failed,
            "cancelled" => RecordState::Cancelled,
            _ => RecordState::Unfinished,
        },
        used_retries: number("failures"),
    }
}
