//! The main process of a job. It starts the script, enforces the time limit, and ends as the script has.

use super::{
    diagnosis, exec,
    files::{self, Outputs},
    job_dir::{self, Allocation, JobDir, Target},
    time_limit::{Event, TimeLimit},
};
use crate::{
    cluster::login,
    environment::Environment,
    error::{Error, note},
    spec::{self, Bytes, JobSpec},
    syntax::time,
};
use headroom_client::exit_code;
use headroom_proto::jobs::{
    INDEX_VARIABLE, JOB_ADDRESS_VARIABLE, JOB_VARIABLE, NODE_VARIABLE, RESTARTS_VARIABLE,
};
use headroom_server::isolation_hint::{Visibility, follow_links};
use nix::{
    sys::{
        signal::Signal,
        stat::{Mode, umask},
    },
    unistd::{AccessFlags, Gid, Pid, Uid, User, access},
};
use std::{
    env,
    ffi::{OsStr, OsString},
    fs::{File, OpenOptions},
    io::{self, Write as _},
    os::unix::{
        ffi::OsStrExt as _,
        fs::OpenOptionsExt as _,
        process::{CommandExt as _, ExitStatusExt as _},
    },
    path::Path,
    process::{ExitStatus, Stdio},
    time::Duration,
};
use tokio::{
    process::{Child, Command},
    signal::unix::{SignalKind, signal},
    task::spawn_blocking,
    time::{Instant, sleep, timeout},
};

/// For a login shell, and for `srun` to send its input.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// The beginnings of the agent's variables that the script needs too.
const OF_THE_NODE: [&str; 6] = [
    "CUDA_",
    "HEADROOM_JOB",
    "HEADROOM_HIDDEN_PATHS",
    "HEADROOM_WRITABLE_PATHS",
    "NVIDIA_",
    "HEADROOM_GPU_",
];

pub(crate) async fn run() -> Result<u8, Error> {
    let variable = |name| {
        env::var(name)
            .map_err(|_| Error::Failed(format!("{name} is not set; only nodes run this command")))
    };
    let mut spec = JobSpec::parse(&variable(spec::VARIABLE)?)?;
    let (script, inherited) = (spec.script.take(), std::mem::take(&mut spec.environment));
    let allocation = Allocation {
        number: variable(JOB_VARIABLE)?.parse().unwrap_or_default(),
        index: variable(INDEX_VARIABLE).ok().and_then(|index| index.parse().ok()),
        node: variable(NODE_VARIABLE)?,
        user: login(),
        spec,
    };
    let (dir, spec) = (JobDir::in_sandbox()?, &allocation.spec);
    let bin = dir.prepare(&allocation).map_err(Error::io("cannot write to the sandbox"))?;
    let program = script.as_ref().map_or(Ok(bin.join("srun")), |script| write_script(&dir, script));
    let mut command = exec::command(
        program.map_err(Error::io("cannot write the script"))?,
        &spec.limits,
        "headroom: cannot start the job's script, or the interpreter behind #!",
    );
    command.args(spec.arguments.iter().map(Bytes::get)).process_group(0);
    let mut environment =
        if spec.is_login { login_environment().await } else { Environment::new() };
    environment.extend(inherited.iter().map(|(name, value)| (name.get(), value.get())));
    let lacks_home = replace_unusable_paths(&mut environment);
    if let Some(mask) = spec.umask {
        umask(Mode::from_bits_truncate(mask));
    }
    command.env_clear().envs(complete(environment, &allocation, &dir, &bin));
    env::set_current_dir(&spec.directory)
        .map_err(Error::io(format!("cannot work in {}", spec.directory)))?;
    let errors = match connect(&mut command, &allocation, &dir).await {
        Ok(errors) => errors,
        Err(error) => {
            error.report("headroom");
            if let Some(hint) =
                Visibility::of_this_task().and_then(|it| it.hint(&error.to_string(), follow_links))
            {
                note(&format!("headroom: {hint}"));
            }
            return die_by(spec::NO_OUTPUT_FILE as i32);
        }
    };
    let write_error = |line: &str| {
        // The job's own error file may be full.
        errors.iter().for_each(|mut file| _ = writeln!(file, "{line}"));
        note(line);
    };
    let mut report = |event: &str| {
        let (id, node, now) =
            (allocation.id(), &allocation.node, time::point(Some(time::now_ms()), ""));
        write_error(&format!("headroom: *** JOB {id} ON {node} {event} AT {now} ***"));
    };
    let mut limit = TimeLimit::new(spec.summary.time_limit_min, spec.warning);
    let status = match supervise(command, &dir, &mut limit, &mut report).await {
        Ok(status) => status,
        Err(error) => {
            report(&format!("CANNOT START ITS SCRIPT ({error})"));
            return Ok(exec::NOT_STARTED);
        }
    };
    if status.code().is_some_and(|code| code != 0)
        && let Some(hint) =
            errors.as_ref().and_then(|file| diagnosis::isolation_hint(file, lacks_home))
    {
        write_error(&format!("headroom: {hint}"));
    }
    let is_reserved = |signal: i32| {
        [spec::TIMED_OUT, spec::NO_OUTPUT_FILE, spec::REQUEUE].iter().any(|it| *it as i32 == signal)
    };
    match (status.code(), status.signal().unwrap_or_default()) {
        _ if dir.wants_requeue() => die_by(spec::REQUEUE as i32),
        _ if limit.has_expired() => die_by(spec::TIMED_OUT as i32),
        (Some(code), _) => Ok(exit_code::of_exit(code)),
        (None, signal) if is_reserved(signal) || Signal::try_from(signal).is_err() => {
            Ok(exit_code::of_signal(signal))
        }
        (None, signal) => die_by(signal),
    }
}

fn write_script(dir: &JobDir, script: &Bytes) -> io::Result<std::path::PathBuf> {
    let path = dir.0.join("slurm_script");
    OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o700)
        .open(&path)?
        .write_all(script.get().as_bytes())?;
    Ok(path)
}

/// A shell does it, because an exec removes this process's signal handlers.
fn die_by(signal: i32) -> Result<u8, Error> {
    let line = format!("ulimit -c 0; kill -{signal} $$; exit {}", exit_code::of_signal(signal));
    Err(Error::io("cannot execute /bin/sh")(
        std::process::Command::new("/bin/sh").args(["-c", &line]).env_clear().exec(),
    ))
}

/// What the user's profile sets on this node, as far as that works.
async fn login_environment() -> Environment {
    let Ok(Some(user)) = User::from_uid(Uid::effective()) else { return Environment::new() };
    let name = OsString::from(&user.name);
    let basics = [
        ("HOME", user.dir.into()),
        ("SHELL", user.shell.clone().into()),
        ("USER", name.clone()),
        ("LOGNAME", name),
    ];
    let mut environment: Environment = basics.map(|(name, value)| (name.into(), value)).into();
    environment.extend(env::var_os("PATH").map(|path| ("PATH".into(), path)));
    let mut shell = Command::new(user.shell);
    // The first NUL ends what the profile prints.
    shell
        .args(["-l", "-c", "printf '\\0'; env -0"])
        .env_clear()
        .envs(&environment)
        .stdin(Stdio::null())
        .kill_on_drop(true);
    if let Ok(Ok(output)) = timeout(START_TIMEOUT, shell.output()).await {
        let pairs = output.stdout.split(|byte| *byte == 0).skip(1).filter_map(|pair| {
            let (name, value) = pair.split_at(pair.iter().position(|byte| *byte == b'=')?);
            Some((OsStr::from_bytes(name).to_owned(), OsStr::from_bytes(&value[1..]).to_owned()))
        });
        environment.extend(pairs);
    }
    environment
}

/// Replaces what only the submitter's machine has. Returns whether that includes the home.
fn replace_unusable_paths(environment: &mut Environment) -> bool {
    let lacks = |name: &str, mode| {
        environment.get(OsStr::new(name)).is_none_or(|path| access(&**path, mode).is_err())
    };
    let [lacks_home, lacks_tmp] = ["HOME", "TMPDIR"].map(|name| lacks(name, AccessFlags::W_OK));
    let lacks_credential =
        ["HEADROOM_CREDENTIAL", "HEADROOM_CA"].iter().any(|name| lacks(name, AccessFlags::R_OK));
    if lacks_credential && env::var_os(JOB_ADDRESS_VARIABLE).is_some() {
        environment.retain(|name, _| {
            !["HEADROOM_ADDRESS", "HEADROOM_CREDENTIAL"].iter().any(|it| name == it)
        });
    }
    environment.extend(lacks_tmp.then(|| ("TMPDIR".into(), "/tmp".into())));
    environment
        .extend(env::var_os("HOME").filter(|_| lacks_home).map(|sandbox| ("HOME".into(), sandbox)));
    lacks_home
}

/// Adds the variables of this start.
fn complete(
    mut environment: Environment,
    allocation: &Allocation,
    dir: &JobDir,
    bin: &Path,
) -> Environment {
    let Allocation { number, index, node, user, spec } = allocation;
    let is_of_node =
        |name: &OsString| OF_THE_NODE.iter().any(|it| name.as_bytes().starts_with(it.as_bytes()));
    environment.extend(env::vars_os().filter(|(name, _)| is_of_node(name)));
    let path =
        environment.remove(OsStr::new("PATH")).or_else(|| env::var_os("PATH")).unwrap_or_default();
    // The job that has submitted this one has added its own.
    let path = env::split_paths(&path).filter(|it| !it.ends_with(job_dir::BIN));
    environment.extend(
        env::join_paths([bin.to_owned()].into_iter().chain(path)).map(|path| ("PATH".into(), path)),
    );
    environment.insert(job_dir::VARIABLE.into(), dir.0.clone().into());
    let mut set = |names: &[&str], value: &dyn ToString| {
        environment.extend(names.iter().map(|name| (name.into(), value.to_string().into())));
    };
    set(&["SLURM_JOB_ID", "SLURM_JOBID"], &allocation.raw_id());
    set(&["SLURM_JOB_NAME"], &spec.summary.name);
    set(&["SLURM_JOB_PARTITION"], &spec.summary.partition());
    set(&["SLURM_JOB_USER"], user);
    set(&["SLURM_JOB_UID"], &Uid::effective());
    set(&["SLURM_JOB_NODELIST", "SLURM_NODELIST", "SLURMD_NODENAME", "HOSTNAME"], node);
    set(&["SLURM_JOB_GID"], &Gid::effective());
    set(&["ENVIRONMENT"], &"BATCH");
    set(&["SLURM_JOB_NUM_NODES", "SLURM_NNODES"], &1);
    set(&["SLURM_PROCID", "SLURM_LOCALID", "SLURM_NODEID", "SLURM_GTIDS"], &0);
    set(&["PWD"], &spec.directory);
    if let Some(index) = index {
        set(&["SLURM_ARRAY_JOB_ID"], number);
        set(&["SLURM_ARRAY_TASK_ID"], index);
    }
    if let Some(count) = env::var(RESTARTS_VARIABLE).ok().filter(|count| count != "0") {
        set(&["SLURM_RESTART_COUNT"], &count);
    }
    environment
}

/// Opens the script's files. Returns that for its errors.
async fn connect(
    command: &mut Command,
    allocation: &Allocation,
    dir: &JobDir,
) -> Result<Option<File>, Error> {
    let (spec, names) = (&allocation.spec, allocation.names());
    command.stdin(Stdio::null());
    if spec.awaits_stdin {
        let pipe = dir.stdin_pipe();
        let opened = timeout(START_TIMEOUT, spawn_blocking(|| File::open(pipe))).await;
        let Ok(Ok(Ok(pipe))) = opened else {
            return Err(Error::Failed("srun does not send its input".into()));
        };
        command.stdin(pipe);
    } else if !spec.stdin.is_empty() {
        command.stdin(files::input(&spec.stdin, names)?);
    }
    if spec.stdout.is_empty() {
        return Ok(None);
    }
    let (mut outputs, stderr) = (
        Outputs::new(spec.appends),
        if spec.stderr.is_empty() { &spec.stdout } else { &spec.stderr },
    );
    command.stdout(outputs.open(&spec.stdout, names)?).stderr(outputs.open(stderr, names)?);
    outputs.open(stderr, names).map(Some)
}

async fn supervise(
    mut command: Command,
    dir: &JobDir,
    limit: &mut TimeLimit,
    report: &mut dyn FnMut(&str),
) -> io::Result<ExitStatus> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut stops_soon = signal(SignalKind::from_raw(spec::STOPS_SOON as i32))?;
    let mut script: Child = command.spawn()?;
    drop(command);
    let leader = script.id().map(|id| Pid::from_raw(id as i32));
    let _registered = dir.register(None, leader.as_slice())?;
    let (mut last, mut is_requeued, mut is_terminated, mut exit) =
        (Instant::now(), false, false, None);
    loop {
        tokio::select! {
            biased;
            // The supervisor has sent it to all processes, and sends SIGKILL later.
            _ = terminate.recv(), if !is_terminated => {
                is_terminated = true;
                report("CANCELLED OR PREEMPTED");
            }
            _ = stops_soon.recv() => limit.warn_now(),
            status = script.wait(), if exit.is_none() => exit = Some(status?),
            () = sleep(limit.tick()) => {}
        }
        // A shell dies by SIGTERM at once, but its steps have their grace period too.
        if let Some(status) =
            exit.filter(|_| !(limit.has_expired() || is_requeued) || !dir.has_steps())
        {
            return Ok(status);
        }
        if !is_requeued && dir.wants_requeue() {
            // One tick later, so that `scontrol` exits by itself.
            is_requeued = true;
            sleep(limit.tick()).await;
            report("REQUEUED");
            limit.terminate_early();
            dir.signal(Signal::SIGTERM, Target::All);
        }
        let before = std::mem::replace(&mut last, Instant::now());
        match limit.advance(last - before) {
            Some(Event::Warn(warning)) => {
                let target = if warning.is_for_batch { Target::Batch } else { Target::Steps };
                Signal::try_from(warning.signal)
                    .into_iter()
                    .for_each(|signal| dir.signal(signal, target));
            }
            Some(Event::Terminate) => {
                report("CANCELLED DUE TO TIME LIMIT");
                dir.signal(Signal::SIGTERM, Target::All);
            }
            Some(Event::Kill) => dir.signal(Signal::SIGKILL, Target::All),
            None => {}
        }
    }
}
