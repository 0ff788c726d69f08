//! `srun` inside a job: starts the tasks of a step, and waits for them. For tasks on other nodes, it has each of the
//! step's nodes run an `srun` with its part.

mod layout;
mod lines;
mod open_mpi;
mod remote;
mod signals;
mod streams;

pub(crate) use remote::CONTAINER_FLAG;

use super::{
    connection::{self, Message},
    container::{self, Container},
    exec,
    files::Outputs,
    job_dir::{Allocation, JobDir},
    step_list::{self, KILL_TASKS, RunningStep},
    time_limit::{Event, TimeLimit},
};
use crate::{
    environment::{self, Environment},
    error::{Error, invalid, note},
    limits::Limits,
    request::Request,
    syntax::{file_pattern::Names, hostlist, options::Options, time},
};
use headroom_client::exit_code;
use headroom_mpi::pmi::{self, PmiServer};
use headroom_server::{children, descriptors};
use layout::{INSIDE_STEP, Layout, PART_VARIABLE, Part, Share};
use nix::{
    sys::{
        prctl::set_child_subreaper,
        signal::{Signal, killpg},
        wait::{Id, WaitPidFlag, waitid, waitpid},
    },
    unistd::Pid,
};
use open_mpi::Singletons;
use signals::Signals;
use std::{
    collections::BTreeMap,
    env,
    ffi::OsString,
    io,
    net::{IpAddr, Ipv4Addr},
    os::{fd::AsFd as _, unix::process::ExitStatusExt as _},
    path::Path,
    process::{self, ExitStatus},
    sync::Arc,
    time::Duration,
};
use streams::Streams;
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::{Mutex, mpsc},
    task::JoinSet,
    time::{Instant, sleep},
};

struct Step<'a> {
    job: &'a Allocation,
    options: &'a Options,
    /// The first one, if other nodes run the tasks.
    part: Part,
    appends: bool,
}

pub(crate) async fn run(
    dir: &JobDir,
    (arguments, options): (&[OsString], &Options),
    mut request: Request,
) -> Result<u8, Error> {
    let job = &dir.allocation()?;
    let appends = request.appends.unwrap_or(job.spec.appends);
    if let Ok(part) = env::var(PART_VARIABLE) {
        let part = serde_json::from_str(&part).map_err(|error| {
            Error::Failed(format!("the step's description is damaged: {error}"))
        })?;
        let signals = Signals::listen(job, true).map_err(Error::io("cannot handle signals"))?;
        return Step { job, options, part, appends }
            .run_here(dir, None, signals, TimeLimit::default())
            .await;
    }
    let container = Container::of_step(dir, job, options, &mut request)?;
    let (layout, _taken) = Layout::take(dir, job, options, &mut request)?;
    // A job that is this step has had its warning.
    let is_own_job = job.spec.stdout.is_empty();
    if !is_own_job {
        request.print_warnings("srun", options);
    }
    let limit =
        TimeLimit::new(if is_own_job { 0 } else { request.time_limit_min }, request.warning);

    let loopback = IpAddr::from(Ipv4Addr::LOCALHOST);
    let launcher = connection::address_of(job, job.position)
        .map_or(loopback.to_string(), |(host, _)| host.to_owned());
    let server = match options.get("mpi").map_or(layout.tasks > 1, |kind| kind != "none") {
        true => Some(
            PmiServer::serve(connection::own_ip(job).unwrap_or(loopback), layout.tasks as usize)
                .await,
        ),
        false => None,
    };
    let server = server.transpose().map_err(Error::io("cannot serve PMI"))?;
    let part = |position: usize| {
        let ranks = layout.ranks(position);
        let ids =
            |server: &PmiServer| ranks.iter().map(|rank| server.ids()[*rank as usize]).collect();
        let pmi = server.as_ref().map(|server| (server.port(), ids(server)));
        Part {
            layout: layout.clone(),
            position,
            launcher: launcher.clone(),
            pmi,
            container: container.clone(),
        }
    };
    let step = Step { job, options, part: part(0), appends };
    let mut signals = Signals::listen(job, false).map_err(Error::io("cannot handle signals"))?;
    let program = Path::new(&options.operands[0]).file_name().unwrap_or_default();
    let running = RunningStep {
        number: layout.number,
        name: request.name.unwrap_or_else(|| program.display().to_string()),
        nodes: layout.shares.iter().map(|share| job.nodes[share.node].clone()).collect(),
        tasks: layout.tasks,
        started_ms: time::now_ms(),
        pid: process::id(),
    };
    let _listed = step_list::add(dir, &running).map_err(Error::io("cannot create the step"))?;
    if layout.shares.iter().all(|share| share.node == job.position) {
        return step.run_here(dir, server, signals, limit).await;
    }
    let mut tasks = step.start_parts((0..layout.shares.len()).map(part), arguments).await?;
    step.wait(&mut tasks, server, &mut signals, limit).await
}

impl Step<'_> {
    fn share(&self) -> &Share {
        &self.part.layout.shares[self.part.position]
    }

    /// `ranks`: those on this node.
    fn environment(&self, ranks: &[u32], local_rank: usize) -> Environment {
        let (Part { layout, position, launcher, pmi, container }, share) =
            (&self.part, self.share());
        let rank = ranks[local_rank];
        let mut own: Environment = env::vars_os().collect();
        own.retain(|name, _| {
            !name.as_encoded_bytes().starts_with(b"PMI_") && name != PART_VARIABLE
        });
        let mut environment =
            environment::export(self.options.get("export").unwrap_or_default(), &own);
        let mut set = |names: &[&str], value: &dyn ToString| {
            environment.extend(names.iter().map(|name| (name.into(), value.to_string().into())));
        };
        let nodes: Vec<_> = layout.shares.iter().map(|it| &*self.job.nodes[it.node]).collect();
        let counts = hostlist::counts(&layout.counts());
        set(&["SLURM_PROCID"], &rank);
        set(&["SLURM_LOCALID"], &local_rank);
        set(&["SLURM_NODEID"], position);
        set(&["SLURM_STEP_ID", "SLURM_STEPID", INSIDE_STEP], &layout.number);
        set(&["SLURM_STEP_NODELIST"], &nodes.join(","));
        set(&["SLURM_STEP_NUM_NODES"], &nodes.len());
        set(&["SLURM_STEP_NUM_TASKS"], &layout.tasks);
        set(&["SLURM_STEP_TASKS_PER_NODE"], &counts);
        set(&["SLURM_GTIDS"], &ranks.iter().map(u32::to_string).collect::<Vec<_>>().join(","));
        set(&["SLURM_LAUNCH_NODE_IPADDR"], launcher);
        if !self.options.has("preserve-env") {
            set(&["SLURM_NTASKS", "SLURM_NPROCS"], &layout.tasks);
            set(&["SLURM_TASKS_PER_NODE"], &counts);
            set(&["SLURM_NNODES"], &nodes.len());
        }
        if self.options.has("cpus-per-task") {
            set(&["SLURM_CPUS_PER_TASK"], &layout.cpus_per_task);
        }
        if let Some(all) = env::var("CUDA_VISIBLE_DEVICES").ok().filter(|_| !share.gpus.is_empty())
        {
            let of_step = (0..)
                .zip(all.split(','))
                .filter(|(position, _)| share.gpus.contains(position))
                .map(|(_, gpu)| gpu);
            let (first, count) = match (layout.gpus_per_task, layout.tasks_per_gpu) {
                (Some(each), _) => (local_rank * each as usize, each as usize),
                (None, Some(sharing)) => (local_rank / sharing as usize, 1),
                (None, None) => (0, of_step.clone().count()),
            };
            let own = of_step.cycle().skip(first).take(count);
            set(&["CUDA_VISIBLE_DEVICES"], &own.collect::<Vec<_>>().join(","));
        }
        if let Some(container) = container {
            set(&[container::VARIABLE], &serde_json::to_string(container).unwrap_or_default());
        }
        if let Some((port, ids)) = pmi {
            set(&["PMI_PORT"], &format!("{launcher}:{port}"));
            set(&["PMI_ID"], &ids[local_rank]);
        }
        environment
    }

    fn change_directory(&self) -> Result<(), Error> {
        let Some(directory) = self.options.get("chdir") else { return Ok(()) };
        env::set_current_dir(directory).map_err(Error::io(format!("cannot work in {directory}")))
    }

    /// The files of the output that all nodes have in common, or else the others.
    fn patterns(&self, are_shared: bool) -> [Option<&str>; 2] {
        let is_wanted =
            |pattern: &&str| self.part.layout.shares_file(self.job, pattern) == are_shared;
        streams::patterns(self.options).map(|pattern| pattern.filter(is_wanted))
    }

    async fn start_parts(
        &self,
        parts: impl Iterator<Item = Part>,
        arguments: &[OsString],
    ) -> Result<Tasks, Error> {
        let directory = env::current_dir().map_err(Error::io("cannot find this directory"))?;
        self.change_directory()?;
        let ([stdout, stderr], names) = (self.patterns(true), self.part.layout.names(self.job, 0));
        let mut files = Outputs::new(self.appends);
        let outputs = Arc::new(Mutex::new([
            streams::open(&mut files, stdout, io::stdout().as_fd(), names)?,
            streams::open(&mut files, stderr, io::stderr().as_fd(), names)?,
        ]));
        let (mut tasks, mut readers) = (Tasks::default(), Vec::new());
        for part in parts {
            let node = self.job.nodes[part.layout.shares[part.position].node].clone();
            let ranks = part.layout.ranks(part.position);
            let rank = ranks[0];
            let connection = remote::start(self.job, &part, arguments, &directory).await;
            let connection =
                connection.map_err(Error::io(format!("cannot reach the node {node}")))?;
            let (reader, input) = mpsc::channel(1);
            readers.extend(streams::reads_input(self.options, &ranks).then_some(reader));
            tasks.parts.insert(rank, connection.outgoing.clone());
            let relay = remote::relay(node, connection, input, Arc::clone(&outputs));
            tasks.running.spawn(async move { (rank, Ok(Exit::Part(relay.await))) });
        }
        remote::send_input(readers);
        Ok(tasks)
    }

    async fn run_here(
        &self,
        dir: &JobDir,
        server: Option<PmiServer>,
        mut signals: Signals,
        limit: TimeLimit,
    ) -> Result<u8, Error> {
        self.change_directory()?;
        let layout = &self.part.layout;
        let mut streams = Streams::new(
            self.options,
            self.patterns(false),
            Outputs::new(self.appends),
            layout.tasks,
        );
        let mut tasks = Tasks::default();
        set_child_subreaper(true)
            .map_err(|errno| Error::io("cannot create the step")(errno.into()))?;
        // Each task takes several descriptors here.
        let limits = Limits::of_this_process(&["NOFILE"])?;
        let _ = descriptors::raise();
        let failure = format!("srun: error: cannot execute {}", self.options.operands[0].display());
        let ranks = layout.ranks(self.part.position);
        tasks.singletons = Singletons::watch(dir, self.options, layout.tasks);
        for (local_rank, &rank) in ranks.iter().enumerate() {
            let mut command = exec::command(&self.options.operands[0], &limits, &failure);
            command.args(&self.options.operands[1..]).process_group(0).kill_on_drop(true);
            let mut environment = self.environment(&ranks, local_rank);
            if let Some(singletons) = tasks.singletons.as_ref().filter(|_| rank == 0) {
                singletons.prepare(&mut environment);
            }
            // The program is found as the caller would find it, also with `--export=NONE`.
            command
                .env_clear()
                .envs(env::var_os("PATH").map(|path| ("PATH", path)))
                .envs(environment);
            streams.connect(
                &mut command,
                Names { rank, ..layout.names(self.job, self.part.position) },
            )?;
            tasks.add(rank, command.spawn().map_err(Error::io("cannot start a task"))?);
        }
        let leaders: Vec<_> = tasks.leaders.values().copied().collect();
        let _registered = dir
            .register(Some(process::id()), &leaders)
            .map_err(Error::io("cannot create the step"))?;
        let output = streams.start()?;
        let code = self.wait(&mut tasks, server, &mut signals, limit).await;
        // As in Slurm, nothing that a task has started outlives its step.
        leaders.iter().for_each(|leader| _ = killpg(*leader, Signal::SIGKILL));
        children::kill_all();
        let written = tokio::select! {
            written = output => written,
            // The reader of the output may have stopped.
            Some(_) = signals.next() => Err(io::ErrorKind::Interrupted.into()),
        };
        dir.unregister(process::id());
        match written {
            Ok(()) => code,
            Err(error) => {
                note(&format!(
                    "srun: error: cannot write the output of {}: {error}",
                    self.job.node
                ));
                code.map(|code| code.max(1))
            }
        }
    }

    /// Returns the highest exit code.
    async fn wait(
        &self,
        tasks: &mut Tasks,
        mut server: Option<PmiServer>,
        signals: &mut Signals,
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
        let mut exits = signal(SignalKind::child()).map_err(Error::io("cannot handle signals"))?;
        signals.note_start_of_tasks();
        loop {
            let mut must_abort = false;
            tokio::select! {
                exited = tasks.running.join_next() => {
                    let Some(Ok((rank, Ok(exit)))) = exited else { return Ok(highest) };
                    tasks.leaders.remove(&rank);
                    tasks.parts.remove(&rank);
                    first_exit.get_or_insert(last);
                    // Tasks that were killed for another one's failure must not hide its code.
                    if !is_aborted {
                        highest = highest.max(self.report(rank, exit));
                    }
                    must_abort = kills_on_failure && highest > 0;
                }
                abort = pmi::aborted(&mut server) => {
                    note(&format!("srun: error: task {} has called MPI_Abort", abort.rank));
                    (highest, must_abort) = ((abort.exit_code as u8).max(1), true);
                }
                Some(signal) = signals.next() => match signal {
                    KILL_TASKS => {
                        highest = highest.max(exit_code::of_signal(Signal::SIGKILL as i32));
                        must_abort = true;
                    }
                    signal => tasks.signal(signal),
                },
                _ = exits.recv() => {}
                () = sleep(limit.tick()) => {}
            }
            tasks.reap_orphans();
            if tasks.singletons.take_if(|it| it.has_found_one()).is_some() {
                note(open_mpi::MESSAGE);
                highest = highest.max(1);
                must_abort = true;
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
                        self.part.layout.number
                    ));
                    highest = highest.max(1);
                    tasks.signal(Signal::SIGTERM);
                }
                Some(Event::Kill) => tasks.signal(Signal::SIGKILL),
                None => {}
            }
        }
    }

    fn report(&self, rank: u32, exit: Exit) -> u8 {
        let status = match exit {
            Exit::Task(status) => status,
            Exit::Part(code) => return code,
        };
        let (code, how) = match (status.code(), status.signal().unwrap_or_default()) {
            (Some(0), _) => return 0,
            (Some(code), _) => (exit_code::of_exit(code), format!("Exited with exit code {code}")),
            (None, signal) => (exit_code::of_signal(signal), format!("Killed by signal {signal}")),
        };
        note(&format!("srun: error: {}: task {rank}: {how}", self.job.node));
        code
    }
}

#[derive(Clone, Copy)]
enum Exit {
    Task(ExitStatus),
    /// Of all tasks on one node, which has reported their failures.
    Part(u8),
}

#[derive(Default)]
struct Tasks {
    /// Of those that run, by rank.
    leaders: BTreeMap<u32, Pid>,
    /// To the nodes that run tasks for this `srun`, by their first rank.
    parts: BTreeMap<u32, mpsc::Sender<Message>>,
    running: JoinSet<(u32, io::Result<Exit>)>,
    singletons: Option<Singletons>,
}

impl Tasks {
    fn add(&mut self, rank: u32, mut child: tokio::process::Child) {
        self.leaders.extend(child.id().map(|id| (rank, Pid::from_raw(id as i32))));
        self.running.spawn(async move { (rank, child.wait().await.map(Exit::Task)) });
    }

    /// Processes whose parents have exited become children of this one.
    fn reap_orphans(&self) {
        let peek = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
        // A task hides those behind it until tokio has reaped it, which wakes the caller again.
        while let Some(exited) = waitid(Id::All, peek).ok().and_then(|status| status.pid())
            && !self.leaders.values().any(|leader| *leader == exited)
        {
            let _ = waitpid(exited, Some(WaitPidFlag::WNOHANG));
        }
    }

    fn signal(&self, signal: Signal) {
        // One may have just exited.
        self.leaders.values().for_each(|leader| _ = killpg(*leader, signal));
        self.parts.values().for_each(|part| _ = part.try_send(Message::Signal(signal as i32)));
    }
}
