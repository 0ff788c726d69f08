//! `srun` inside a job: starts the tasks of a step on this node, and waits for them.

mod streams;

use super::{
    exec,
    files::Outputs,
    job_dir::{Allocation, JobDir},
    time_limit::{Event, TimeLimit},
};
use crate::{
    environment::{self, Environment},
    error::{Error, invalid, note},
    limits::Limits,
    request::Request,
    syntax::{file_pattern::Names, options::Options},
};
use headroom_client::exit_code;
use headroom_mpi::pmi::{self, PmiServer};
use nix::{
    sys::signal::{Signal, killpg},
    unistd::Pid,
};
use std::{
    collections::BTreeMap, env, io, net::Ipv4Addr, os::unix::process::ExitStatusExt as _,
    process::ExitStatus, time::Duration,
};
use streams::Streams;
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::mpsc,
    task::JoinSet,
    time::{Instant, sleep},
};

const FORWARDED: [Signal; 5] =
    [Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP, Signal::SIGUSR1, Signal::SIGUSR2];
const MAX_STEP_TASKS: u32 = 4_096;

struct Step<'a> {
    job: &'a Allocation,
    options: &'a Options,
    number: u32,
    tasks: u32,
    cpus_per_task: u32,
    gpus_per_task: Option<u32>,
    /// The positions of its GPUs among the job's. Empty: it sees all.
    gpus: Vec<u32>,
}

pub(crate) async fn run(dir: &JobDir, options: &Options, request: Request) -> Result<u8, Error> {
    let job = dir.allocation()?;
    let inherited =
        |name| env::var(name).ok().and_then(|count| count.parse().ok()).filter(|count| *count > 0);
    let tasks = request.tasks.or(inherited("SLURM_NTASKS")).unwrap_or(job.spec.tasks);
    let fitting = job.spec.cpus_per_task.min(job.spec.summary.cpus / tasks).max(1);
    let cpus_per_task = request.cpus_per_task.unwrap_or(fitting);
    let overcommits = options.has("overcommit") || job.spec.overcommits;
    let cpus = cpus_per_task.saturating_mul(if overcommits { 1 } else { tasks });
    check(&job, options, &request, tasks, cpus)?;
    // A job that is this step has had its warning.
    let is_own_job = job.spec.stdout.is_empty();
    request
        .warning_line("srun")
        .filter(|_| !options.has("quiet") && !is_own_job)
        .inspect(|line| note(line));
    // A step inside another one would wait for ever for that one's CPUs.
    let overlaps = options.has("overlap")
        || options.has("external-launcher")
        || env::var_os(INSIDE_STEP).is_some();
    let gpus_per_task =
        request.gpus_per_task.or(job.spec.gpus_per_task.filter(|_| request.gpus == 0));
    let gpus = request
        .gpus
        .max(gpus_per_task.unwrap_or(0).saturating_mul(tasks))
        .min(job.spec.summary.gpus);
    let take = |kind, wanted, total| {
        dir.take(kind, if overlaps { 0 } else { wanted }, total)
            .map_err(Error::io("cannot create the step"))
    };
    // Always in this order, so that no two steps wait for each other.
    let held_gpus = take("gpu", gpus, job.spec.summary.gpus)?;
    let _held_cpus = take("cpu", cpus, job.spec.summary.cpus)?;
    let gpus = if overlaps {
        (0..gpus).collect()
    } else {
        held_gpus.iter().map(|(position, _)| *position).collect()
    };
    let number = dir.next_step().map_err(Error::io("cannot create the step"))?;
    if let Some(directory) = options.get("chdir") {
        env::set_current_dir(directory)
            .map_err(Error::io(format!("cannot work in {directory}")))?;
    }
    let step = Step { job: &job, options, number, tasks, cpus_per_task, gpus_per_task, gpus };
    let limit =
        TimeLimit::new(if is_own_job { 0 } else { request.time_limit_min }, request.warning);
    let done =
        step.run(dir, Outputs::new(request.appends.unwrap_or(job.spec.appends)), limit).await;
    dir.unregister(number);
    done
}

/// Not one of `SLURM_*`, most of which Snakemake removes.
const INSIDE_STEP: &str = "HEADROOM_SLURM_STEP";

fn check(
    job: &Allocation,
    options: &Options,
    request: &Request,
    tasks: u32,
    cpus: u32,
) -> Result<(), Error> {
    let (summary, id) = (&job.spec.summary, job.raw_id());
    let problem = match () {
        () if cpus > summary.cpus || tasks > MAX_STEP_TASKS => {
            "More processors requested than permitted"
        }
        () if request.gpus > summary.gpus => "Invalid generic resource (gres) specification",
        () if options.get("jobid").is_some_and(|named| named != id.to_string()) => {
            "--jobid names another job"
        }
        () if !job.spec.stdout.is_empty() && request.nodes.iter().any(|node| *node != job.node) => {
            "Requested node configuration is not available"
        }
        () => return Ok(()),
    };
    Err(Error::Failed(format!("Unable to create step for job {id}: {problem}")))
}

impl Step<'_> {
    fn environment(&self, rank: u32, server: Option<&PmiServer>) -> Environment {
        let mut own: Environment = env::vars_os().collect();
        own.retain(|name, _| !name.as_encoded_bytes().starts_with(b"PMI_"));
        let mut environment =
            environment::export(self.options.get("export").unwrap_or_default(), &own);
        let mut set = |names: &[&str], value: &dyn ToString| {
            environment.extend(names.iter().map(|name| (name.into(), value.to_string().into())));
        };
        set(&["SLURM_PROCID", "SLURM_LOCALID"], &rank);
        set(&["SLURM_STEP_ID", "SLURM_STEPID", INSIDE_STEP], &self.number);
        set(&["SLURM_STEP_NODELIST"], &self.job.node);
        set(&["SLURM_STEP_NUM_NODES"], &1);
        set(&["SLURM_STEP_NUM_TASKS", "SLURM_STEP_TASKS_PER_NODE"], &self.tasks);
        set(
            &["SLURM_GTIDS"],
            &(0..self.tasks).map(|it| it.to_string()).collect::<Vec<_>>().join(","),
        );
        set(&["SLURM_LAUNCH_NODE_IPADDR"], &Ipv4Addr::LOCALHOST);
        if !self.options.has("preserve-env") {
            set(&["SLURM_NTASKS", "SLURM_NPROCS", "SLURM_TASKS_PER_NODE"], &self.tasks);
        }
        if self.options.has("cpus-per-task") {
            set(&["SLURM_CPUS_PER_TASK"], &self.cpus_per_task);
        }
        if let Some(all) = env::var("CUDA_VISIBLE_DEVICES").ok().filter(|_| !self.gpus.is_empty()) {
            let of_step = (0..)
                .zip(all.split(','))
                .filter(|(position, _)| self.gpus.contains(position))
                .map(|(_, gpu)| gpu);
            let each = self.gpus_per_task.map_or(of_step.clone().count(), |each| each as usize);
            let own = of_step.cycle().skip(rank as usize * each).take(each);
            set(&["CUDA_VISIBLE_DEVICES"], &own.collect::<Vec<_>>().join(","));
        }
        server
            .iter()
            .flat_map(|it| it.environment(rank as usize))
            .for_each(|(name, value)| set(&[&name], &value));
        environment
    }

    async fn run(&self, dir: &JobDir, outputs: Outputs, limit: TimeLimit) -> Result<u8, Error> {
        let wants_pmi = self.options.get("mpi").map_or(self.tasks > 1, |kind| kind != "none");
        let server = match wants_pmi {
            true => Some(PmiServer::serve(Ipv4Addr::LOCALHOST.into(), self.tasks as usize).await),
            false => None,
        };
        let server = server.transpose().map_err(Error::io("cannot serve PMI"))?;
        let signals = listen().map_err(Error::io("cannot handle signals"))?;
        let (mut streams, mut tasks) =
            (Streams::new(self.options, outputs, self.tasks), Tasks::default());
        let failure = format!("srun: error: cannot execute {}", self.options.operands[0].display());
        for rank in 0..self.tasks {
            let mut command =
                exec::command(&self.options.operands[0], &Limits::default(), &failure);
            command.args(&self.options.operands[1..]).process_group(0).kill_on_drop(true);
            let environment = self.environment(rank, server.as_ref());
            // The program is found as the caller would find it, also with `--export=NONE`.
            command
                .env_clear()
                .envs(env::var_os("PATH").map(|path| ("PATH", path)))
                .envs(environment);
            streams.connect(
                &mut command,
                Names { step: Some(self.number), rank, ..self.job.names() },
            )?;
            tasks.add(rank, command.spawn().map_err(Error::io("cannot start a task"))?);
        }
        let leaders: Vec<_> = tasks.leaders.values().copied().collect();
        let _registered = dir
            .register(Some(self.number), &leaders)
            .map_err(Error::io("cannot create the step"))?;
        streams.start_input();
        let code = self.wait(&mut tasks, server, signals, limit).await;
        // As in Slurm, nothing that a task has started outlives its step.
        leaders.iter().for_each(|leader| _ = killpg(*leader, Signal::SIGKILL));
        streams.finish();
        code
    }

    /// Returns the highest exit code.
    async fn wait(
        &self,
        tasks: &mut Tasks,
        mut server: Option<PmiServer>,
        mut signals: mpsc::Receiver<Signal>,
        mut limit: TimeLimit,
    ) -> Result<u8, Error> {
        let kills_on_failure =
            self.options.get("kill-on-bad-exit").is_some_and(|value| value != "0");
        let wait_s = self
            .options
            .get("wait")
            .map(|text| text.parse::<u32>().map_err(|_| invalid("wait", text)));
        let wait = wait_s
            .transpose()?
            .filter(|seconds| *seconds > 0)
            .map(|seconds| Duration::from_secs(seconds.into()));
        let (mut highest, mut first_exit, mut last, mut is_aborted) =
            (0, None, Instant::now(), false);
        loop {
            let mut must_abort = false;
            tokio::select! {
                exited = tasks.running.join_next() => {
                    let Some(Ok((rank, Ok(status)))) = exited else { return Ok(highest) };
                    tasks.leaders.remove(&rank);
                    first_exit.get_or_insert(last);
                    // Tasks that were killed for another one's failure must not hide its code.
                    if !is_aborted {
                        highest = highest.max(self.report(rank, status));
                    }
                    must_abort = kills_on_failure && !status.success();
                }
                abort = pmi::aborted(&mut server) => {
                    note(&format!("srun: error: task {} has called MPI_Abort", abort.rank));
                    (highest, must_abort) = ((abort.exit_code as u8).max(1), true);
                }
                Some(signal) = signals.recv() => tasks.signal(signal),
                () = sleep(limit.tick()) => {}
            }
            let before = std::mem::replace(&mut last, Instant::now());
            is_aborted |= must_abort;
            match limit.advance(last - before) {
                _ if must_abort
                    || first_exit.zip(wait).is_some_and(|(at, wait)| last > at + wait) =>
                {
                    tasks.signal(Signal::SIGKILL)
                }
                Some(Event::Warn(warning)) => {
                    Signal::try_from(warning.signal).into_iter().for_each(|it| tasks.signal(it))
                }
                Some(Event::Terminate) => {
                    note(&format!(
                        "srun: *** STEP {}.{} CANCELLED DUE TO TIME LIMIT ***",
                        self.job.id(),
                        self.number
                    ));
                    highest = highest.max(1);
                    tasks.signal(Signal::SIGTERM);
                }
                Some(Event::Kill) => tasks.signal(Signal::SIGKILL),
                None => {}
            }
        }
    }

    fn report(&self, rank: u32, status: ExitStatus) -> u8 {
        let (code, how) = match (status.code(), status.signal().unwrap_or_default()) {
            (Some(0), _) => return 0,
            (Some(code), _) => (exit_code::of_exit(code), format!("Exited with exit code {code}")),
            (None, signal) => (exit_code::of_signal(signal), format!("Killed by signal {signal}")),
        };
        note(&format!("srun: error: {}: task {rank}: {how}", self.job.node));
        code
    }
}

#[derive(Default)]
struct Tasks {
    /// Of those that run, by rank.
    leaders: BTreeMap<u32, Pid>,
    running: JoinSet<(u32, io::Result<ExitStatus>)>,
}

impl Tasks {
    fn add(&mut self, rank: u32, mut child: tokio::process::Child) {
        self.leaders.extend(child.id().map(|id| (rank, Pid::from_raw(id as i32))));
        self.running.spawn(async move { (rank, child.wait().await) });
    }

    fn signal(&self, signal: Signal) {
        // One may have just exited.
        self.leaders.values().for_each(|leader| _ = killpg(*leader, signal));
    }
}

fn listen() -> io::Result<mpsc::Receiver<Signal>> {
    let (sender, signals) = mpsc::channel(FORWARDED.len());
    for kind in FORWARDED {
        let (mut stream, sender) = (signal(SignalKind::from_raw(kind as i32))?, sender.clone());
        tokio::spawn(async move {
            while stream.recv().await.is_some() && sender.send(kind).await.is_ok() {}
        });
    }
    Ok(signals)
}
