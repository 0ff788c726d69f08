//! The main process of a job. It starts the script, enforces the time limit, and ends as the script has.

use super::{
    diagnosis,
    environment::prepare,
    exec::{self, die_by},
    fence::{self, Fence},
    files::{self, Outputs},
    gang::{self, OtherNodes, PeerEvent, Role, Stop},
    job_dir::{Allocation, JobDir, Target},
    step_list, step_server,
    time_limit::{Event, TimeLimit},
};
use crate::{
    cluster::login,
    error::{Error, note},
    spec::{self, Bytes, JobSpec},
    syntax::time,
};
use headroom_client::exit_code;
use headroom_proto::jobs::{INDEX_VARIABLE, JOB_VARIABLE, NODE_VARIABLE};
use headroom_server::isolation_hint::{Visibility, follow_links};
use headroom_types::task_variables::{FENCE_VARIABLE, RESTART_REASON_VARIABLE};
use nix::{
    sys::{
        signal::Signal,
        stat::{Mode, umask},
    },
    unistd::Pid,
};
use std::{
    env,
    fs::{File, OpenOptions},
    io::{self, Write as _},
    os::unix::{ffi::OsStrExt as _, fs::OpenOptionsExt as _, process::ExitStatusExt as _},
    process::{ExitStatus, Stdio},
    sync::Arc,
    time::Duration,
};
use tokio::{
    process::{Child, Command},
    signal::unix::{SignalKind, signal},
    task::spawn_blocking,
    time::{Instant, sleep, timeout},
};

/// For `srun` to send its input.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// The processes of a task that is killed get their SIGTERM within this time of each other.
const SIGTERM_SPREAD: Duration = Duration::from_millis(500);

pub(crate) async fn run() -> Result<u8, Error> {
    let variable = |name| {
        env::var(name)
            .map_err(|_| Error::Failed(format!("{name} is not set; only nodes run this command")))
    };
    let mut spec = JobSpec::parse(&variable(spec::VARIABLE)?)?;
    if let Err(error) = diagnosis::check_directories(&spec) {
        error.report("headroom");
        return die_by(spec::CANNOT_START as i32);
    }
    let (script, inherited) = (spec.script.take(), std::mem::take(&mut spec.environment));
    let mut allocation = Allocation {
        number: variable(JOB_VARIABLE)?.parse().unwrap_or_default(),
        index: variable(INDEX_VARIABLE).ok().and_then(|index| index.parse().ok()),
        node: variable(NODE_VARIABLE)?,
        nodes: vec![variable(NODE_VARIABLE)?],
        position: 0,
        addresses: Vec::new(),
        user: login(),
        runner: Some(Pid::this().as_raw()),
        supervisor: Some(Pid::parent().as_raw()),
        spec,
    };
    gang::find_position(&mut allocation);
    let fence = Fence::new(allocation.spec.directory.as_ref(), allocation.id());
    // The other nodes of this start read the marker when they have joined.
    let must_fence = allocation.position == 0 && env::var_os(FENCE_VARIABLE).is_some();
    let fenced = must_fence.then(|| fence.write_marker(&allocation.node));
    if let Some(Ok(())) = fenced {
        sleep(fence::WAIT).await;
    }
    let Some((role, steps)) = gang::assemble(&mut allocation).await? else {
        // Nothing has run yet.
        return die_by(spec::REQUEUE as i32);
    };
    fence.watch().map_err(Error::io("cannot start a thread"))?;
    let allocation = Arc::new(allocation);
    let (dir, spec) = (Arc::new(JobDir::in_sandbox()?), &allocation.spec);
    let bin = dir.prepare(&allocation).map_err(Error::io("cannot write to the sandbox"))?;
    tokio::spawn(step_server::serve(steps, Arc::clone(&allocation), Arc::clone(&dir)));
    let mut others = match role {
        Role::First(others) => others,
        Role::Other(first) => {
            spec.umask.inspect(|mask| _ = umask(Mode::from_bits_truncate(*mask)));
            return match gang::follow(first, &dir)
                .await
                .map_err(Error::io("cannot handle signals"))?
            {
                Stop::Finished => Ok(0),
                Stop::Terminated => die_by(Signal::SIGTERM as i32),
                // If the job may not start again, the first node fails it.
                Stop::Broken => die_by(spec::REQUEUE as i32),
            };
        }
    };
    let program = script.as_ref().map_or(Ok(bin.join("srun")), |script| write_script(&dir, script));
    let mut command = exec::command(
        program.map_err(Error::io("cannot write the script"))?,
        &spec.limits,
        "headroom: cannot start the job's script, or the interpreter behind #!",
    );
    command.args(spec.arguments.iter().map(Bytes::get)).process_group(0);
    let lacks_home = prepare(&mut command, &inherited, &allocation, &dir).await?;
    let errors = match connect(&mut command, &allocation, &dir).await {
        Ok(errors) => errors,
        Err(error) => {
            error.report("headroom");
            if let Some(hint) =
                Visibility::of_this_task().and_then(|it| it.hint(&error.to_string(), follow_links))
            {
                note(&format!("headroom: {hint}"));
            }
            return die_by(spec::CANNOT_START as i32);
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
    if let Ok(reason) = env::var(RESTART_REASON_VARIABLE) {
        let id = allocation.id();
        write_error(&format!(
            "headroom: job {id} starts again from its beginning, because {reason}"
        ));
    }
    if let Some(Err(error)) = &fenced {
        let directory = &spec.directory;
        write_error(&format!(
            "headroom: its last start may still run, because {directory} takes no marker: {error}"
        ));
    }
    let mut limit = TimeLimit::new(spec.summary.time_limit_min, spec.warning);
    let status = supervise(command, (&dir, &mut others), &mut limit, &mut report).await;
    if must_fence {
        fence.remove_marker();
    }
    let status = match status {
        Ok(status) => status,
        Err(error) => {
            report(&format!("CANNOT START ITS SCRIPT ({error})"));
            return Ok(exec::NOT_STARTED);
        }
    };
    // Whatever the script has made of it, a lost node is no result of the job.
    if let Some(position) = others.finish().await.filter(|_| !limit.has_expired()) {
        report(&format!("HAS LOST ITS NODE {}", allocation.nodes[position]));
        return if spec.summary.no_requeue { Ok(1) } else { die_by(spec::REQUEUE as i32) };
    }
    if status.code().is_some_and(|code| code != 0)
        && let Some(hint) =
            errors.as_ref().and_then(|file| diagnosis::isolation_hint(file, lacks_home))
    {
        write_error(&format!("headroom: {hint}"));
    }
    let is_reserved = |signal: i32| {
        [spec::TIMED_OUT, spec::CANNOT_START, spec::REQUEUE].iter().any(|it| *it as i32 == signal)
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
    (dir, others): (&JobDir, &mut OtherNodes),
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
    // The supervisor's SIGTERM may reach the script before it reaches this process.
    let mut awaits_sigterm = false;
    loop {
        tokio::select! {
            biased;
            // The supervisor has sent it to all processes, and sends SIGKILL later.
            _ = terminate.recv(), if !is_terminated => {
                is_terminated = true;
                others.expect_loss();
                report("CANCELLED OR PREEMPTED");
            }
            _ = stops_soon.recv() => limit.warn_now(),
            event = others.next_event(), if !is_terminated => match event {
                PeerEvent::StopsSoon => limit.warn_now(),
                PeerEvent::Lost if is_requeued || limit.has_expired() => {}
                PeerEvent::Lost => {
                    is_requeued = true;
                    limit.terminate_early();
                    others.signal(dir, Signal::SIGTERM, Target::All);
                }
            },
            status = script.wait(), if exit.is_none() => {
                awaits_sigterm = exit.insert(status?).signal() == Some(Signal::SIGTERM as i32);
            }
            () = sleep(SIGTERM_SPREAD), if awaits_sigterm => awaits_sigterm = false,
            () = sleep(limit.tick()), if !awaits_sigterm => {}
        }
        dir.kill_abandoned_steps();
        // A shell dies by SIGTERM at once, but its steps have their grace period too.
        let has_sent_sigterm = limit.has_expired() || is_requeued;
        let is_in_grace = (has_sent_sigterm
            && (dir.has_steps() || !step_list::all(dir).is_empty()))
            || ((has_sent_sigterm || is_terminated) && step_server::is_relaying());
        awaits_sigterm &= !(has_sent_sigterm || is_terminated);
        if let Some(status) = exit
            && !(is_in_grace || awaits_sigterm)
        {
            return Ok(status);
        }
        if !is_requeued && dir.wants_requeue() {
            // One tick later, so that `scontrol` exits by itself.
            is_requeued = true;
            sleep(limit.tick()).await;
            report("REQUEUED");
            limit.terminate_early();
            others.signal(dir, Signal::SIGTERM, Target::All);
        }
        let before = std::mem::replace(&mut last, Instant::now());
        match limit.advance(last - before) {
            Some(Event::Warn(warning)) => {
                let target = if warning.is_for_batch { Target::Batch } else { Target::Steps };
                Signal::try_from(warning.signal)
                    .into_iter()
                    .for_each(|signal| others.signal(dir, signal, target));
            }
            Some(Event::Terminate) => {
                report("CANCELLED DUE TO TIME LIMIT");
                others.signal(dir, Signal::SIGTERM, Target::All);
            }
            Some(Event::Kill) => others.signal(dir, Signal::SIGKILL, Target::All),
            None => {}
        }
    }
}
