//! `srun`: a step inside a job. Outside it submits a job that is this step, and stays with it.

use super::{common, variables};
use crate::{
    Watchdog,
    cluster::{Cluster, first_rank, selector, task_id},
    environment,
    error::{Error, note, print},
    interactive,
    job::State,
    node::{self, enter::Caller, job_dir::JobDir, step},
    owned_job::{OwnedJob, QUIET_WAIT, explain_end, final_row, queued_note},
    request::{APPLIED, IGNORED, REFUSED, Request, refuse_any},
    session::Session,
    spec::{Bytes, JobSpec},
    submission,
    syntax::{
        job_id::JobId,
        options::{Operands, Options, Table},
    },
};
use headroom_client::exit_code;
use headroom_proto::v1::{
    JobRecord, ReadJobLogRequest, TaskAttempt, TaskState, WaitJobRequest, WhyRequest,
};
use nix::sys::{
    signal::Signal,
    stat::{SFlag, fstat},
};
use std::{
    convert::Infallible,
    env,
    ffi::OsString,
    io::{self, IsTerminal as _, Write},
    os::unix::process::CommandExt as _,
    path::Path,
    time::Duration,
};
use tokio::time::{Instant, sleep};

const USAGE: &str = "srun [OPTIONS] PROGRAM [ARGUMENTS]";
const OWN: Table = "
    label,l unbuffered,u kill-on-bad-exit,K? mpi= exact overlap whole cpu-bind,cpu_bind= jobid= preserve-env,E
    external-launcher wait,W= relative,r= pty";
const OWN_REFUSED: Table =
    "multi-prog prolog= epilog= task-prolog= task-epilog= bcast? x11? immediate,I? het-group=";
const POLL_MS: u64 = 100;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) async fn run(
    arguments: &[OsString],
    cluster: &Cluster,
    watchdog: Watchdog,
) -> Result<u8, Error> {
    let tables = [OWN, APPLIED, IGNORED, REFUSED, OWN_REFUSED, step::CONTAINER_FLAG];
    let mut options = common::parse(USAGE, &tables, arguments, Operands::Last)?;
    let job_dir = JobDir::of_this_job();
    options.given.splice(..0, variables::of_srun(&tables, job_dir.is_some()));
    check(&options)?;
    let mut request = Request::of(&options)?;
    if let Some(binding) =
        options.get("cpu-bind").filter(|it| !["q", "quiet", "no", "none"].contains(it))
    {
        request.ignore("cpu-bind", binding);
    }
    let named = options.get("jobid").map(JobId::parse).transpose()?;
    let own = match named {
        Some(id) => JobDir::of_job(id)?,
        None => job_dir,
    };
    match (own, named, options.has("pty")) {
        (Some(dir), _, false) => step::run(&dir, (arguments, &options), request).await,
        (Some(_), _, true) => become_program(&options),
        (None, Some(id), true) => {
            check_first_node(&options)?;
            let export = options.get("export").unwrap_or_default();
            let caller = caller(options.get("chdir").unwrap_or_default(), export, false)?;
            interactive::enter_running(
                cluster,
                id,
                &caller,
                &options.operands,
                io::stdin().is_terminal(),
            )
            .await
        }
        (None, Some(id), false) => {
            let argv = Vec::from_iter(["srun".into()].into_iter().chain(arguments.iter().cloned()));
            // The `srun` on the node applies --chdir and --export.
            interactive::enter_running(cluster, id, &caller("", "", true)?, &argv, false).await
        }
        (None, None, true) => run_with_terminal(&options, request, cluster, watchdog).await,
        (None, None, false) => run_job(arguments, &options, request, cluster, watchdog).await,
    }
}

fn caller(chdir: &str, export: &str, is_step: bool) -> Result<Caller, Error> {
    let here = env::current_dir().map_err(Error::io("cannot find this directory"))?;
    Ok(Caller {
        directory: Bytes::of(here.join(chdir).components().as_path()),
        environment: environment::to_bytes(&environment::export_own(export)),
        is_step,
        umask: Some(submission::own_umask()),
    })
}

fn check_first_node(options: &Options) -> Result<(), Error> {
    match ["nodelist", "relative"].into_iter().find(|name| options.has(name)) {
        Some(name) => Err(Error::Usage(format!(
            "--pty cannot be combined with --{name} in a job that runs; `headroom ps` lists the task on each of its \
             nodes, and `headroom exec -it TASK bash` enters one"
        ))),
        None => Ok(()),
    }
}

/// Inside a job, this process has the terminal already.
fn become_program(options: &Options) -> Result<u8, Error> {
    check_first_node(options)?;
    let error =
        std::process::Command::new(&options.operands[0]).args(&options.operands[1..]).exec();
    Err(Error::io(format!("cannot execute {}", options.operands[0].display()))(error))
}

async fn run_with_terminal(
    options: &Options,
    request: Request,
    cluster: &Cluster,
    watchdog: Watchdog,
) -> Result<u8, Error> {
    let argv = interactive::text_of(&options.operands)?;
    let job = interactive::submit(cluster, options, request, "srun", &argv[0]).await?;
    let say = interactive::notes("srun", options);
    interactive::when_running(cluster, &job, watchdog, say, async |signals| {
        interactive::attend(cluster, &job, argv, io::stdin().is_terminal(), "srun", signals).await
    })
    .await
}

fn check(options: &Options) -> Result<(), Error> {
    refuse_any(options, OWN_REFUSED)?;
    match options.get("mpi") {
        Some("list") => {
            print("MPI plugin types are...\n\tnone\n\tpmi2\n")?;
            return Err(Error::Exit(0));
        }
        // Many scripts name PMIx for programs that use no MPI. One that needs it fails with the cause.
        Some(kind) if !["none", "pmi2", "pmi"].contains(&kind) && !kind.starts_with("pmix") => {
            return Err(Error::Usage(format!(
                "Invalid MPI type {kind:?}: there are pmi2 and none; start Open MPI with mpirun"
            )));
        }
        _ => {}
    }
    if options.operands.iter().any(|word| word == ":") {
        return Err(Error::Usage(
            "a step has one program; call srun once for each, or use `headroom gang`".into(),
        ));
    }
    if options.operands.is_empty() {
        Err(Error::Failed("No command given to execute".into()))
    } else {
        Ok(())
    }
}

async fn run_job(
    arguments: &[OsString],
    options: &Options,
    mut request: Request,
    cluster: &Cluster,
    watchdog: Watchdog,
) -> Result<u8, Error> {
    let command = options.operands[0].display().to_string();
    let name = Path::new(&command).file_name().unwrap_or_default().display().to_string();
    let kind =
        fstat(io::stdin()).map(|stat| SFlag::from_bits_truncate(stat.st_mode) & SFlag::S_IFMT);
    let awaits_stdin = !options.has("input") && kind.is_ok_and(|kind| kind != SFlag::S_IFCHR);
    // The job has changed the directory, and this command reports what is ignored.
    let (own, program) = arguments.split_at(arguments.len() - options.operands.len());
    let own = own.strip_suffix(&["--".into()]).unwrap_or(own).iter().map(Bytes::of);
    let arguments = own
        .chain(["--chdir=.", "--export=ALL", "--"].map(Bytes::of))
        .chain(program.iter().map(Bytes::of));
    let spec =
        JobSpec { arguments: arguments.collect(), command, awaits_stdin, ..JobSpec::default() };
    request.no_requeue = true;
    let spec = submission::describe(options, &request, &name, spec)?;
    let has_image = !spec.image.is_empty();
    let is_quiet = options.has("quiet");
    let job = submission::submit(cluster, options, &mut request, spec).await?;
    let mut owned = OwnedJob::new(cluster, &job, watchdog)?;
    request.print_warnings("srun", options);
    let mut following = std::pin::pin!(follow(cluster, &job, awaits_stdin, is_quiet));
    let done = tokio::select! {
        done = &mut following => done,
        never = report_pull(cluster, &job), if has_image && !is_quiet => match never {},
        _ = owned.signals.next() => {
            note(&format!("srun: cancelling job {}", job.number));
            owned.cancel().await?;
            tokio::select! {
                done = following => done,
                () = owned.signals.next_interrupt() => Ok(exit_code::of_signal(Signal::SIGINT as i32)),
            }
        }
    };
    owned.release(done).await
}

/// Says how far the job's image is, until its task has started.
async fn report_pull(cluster: &Cluster, job: &JobRecord) -> Infallible {
    let task = WaitJobRequest { job: Some(selector(job, first_rank(job))), timeout_ms: Some(0) };
    let why = WhyRequest { subject: format!("#{}", job.number) };
    loop {
        sleep(PROGRESS_INTERVAL).await;
        let found = cluster.call(async |client| client.jobs().wait_job(task.clone()).await).await;
        match found.ok().and_then(|found| found.task?.attempts.pop()).map(|it| it.state()) {
            None => continue,
            Some(TaskState::Staging) => {}
            Some(_) => return std::future::pending().await,
        }
        if let Ok(why) = cluster.call(async |client| client.operator().why(why.clone()).await).await
            && why.waiting
        {
            note(&format!("srun: {}", why.summary));
        }
    }
}

/// Copies the job's output, and returns its exit code.
async fn follow(
    cluster: &Cluster,
    job: &JobRecord,
    sends_stdin: bool,
    mut is_quiet: bool,
) -> Result<u8, Error> {
    let wait =
        WaitJobRequest { job: Some(selector(job, first_rank(job))), timeout_ms: Some(POLL_MS) };
    let (began, mut copied, mut is_whole) = (Instant::now(), None, true);
    loop {
        let found = cluster
            .call_for_ever(async |client| client.jobs().wait_job(wait.clone()).await)
            .await?;
        let attempt =
            found.task.and_then(|mut task| task.attempts.pop()).filter(TaskAttempt::has_sandbox);
        let has_exited = attempt.as_ref().is_some_and(|it| it.finished_ms.is_some());
        if let Some(attempt) = attempt.filter(|it| copied.as_ref() != Some(&it.start_id)) {
            let outputs = async {
                tokio::try_join!(
                    copy(cluster, job, &attempt, "stdout", io::stdout()),
                    copy(cluster, job, &attempt, "stderr", io::stderr())
                )
            };
            let input = async {
                if sends_stdin && attempt.finished_ms.is_none() {
                    send_stdin(cluster, job).await?;
                }
                std::future::pending().await
            };
            let (out, err) =
                tokio::select! { done = outputs => done?, failed = input => return failed };
            (copied, is_whole, is_quiet) = (Some(attempt.start_id), is_whole && out && err, true);
        } else if !is_quiet && began.elapsed() > QUIET_WAIT {
            note(&format!("srun: {}", queued_note(job)));
            is_quiet = true;
        }
        let Some(row) = final_row(cluster, found.job).await? else {
            if has_exited {
                // The call does not wait for the job's other nodes.
                sleep(Duration::from_millis(POLL_MS)).await;
            }
            continue;
        };
        let code = row.job.record.result.as_ref().map_or(1, |result| result.exit_code as u8);
        let attempt = row.attempt.clone().unwrap_or_default();
        if !matches!(row.state, State::Completed | State::Failed)
            || attempt.exit_code.is_none()
            || row.state == State::Failed && attempt.started_ms.is_none()
        {
            note(&format!("srun: {}", explain_end(&row)));
        }
        if !is_whole {
            note(
                "srun: error: part of the output was dropped before it was read; write it to a file with --output",
            );
        }
        return Ok(if is_whole { code } else { code.max(1) });
    }
}

/// Returns whether nothing was missing.
async fn copy(
    cluster: &Cluster,
    job: &JobRecord,
    attempt: &TaskAttempt,
    file: &str,
    mut to: impl Write,
) -> Result<bool, Error> {
    let (job, file, start_id) =
        (Some(selector(job, first_rank(job))), file.to_owned(), attempt.start_id.clone());
    let mut request = ReadJobLogRequest { job, file, start_id, ..ReadJobLogRequest::default() };
    let mut is_whole = true;
    loop {
        let chunk = match cluster
            .call(async |client| client.jobs().read_job_log(request.clone()).await)
            .await
        {
            // Its node is away. It is lost or back after a while.
            Err(Error::Unreachable(_)) => {
                let job = request.job.clone().unwrap_or_default();
                match cluster.get(job, false).await {
                    Ok(found) if found.job.as_ref().is_none_or(|job| job.state().is_final()) => {
                        return Ok(false);
                    }
                    _ => continue,
                }
            }
            chunk => chunk?,
        };
        to.write_all(&chunk.data).and_then(|()| to.flush()).map_err(Error::io("cannot write"))?;
        is_whole &= chunk.next_offset == request.offset + chunk.data.len() as u64;
        request.offset = chunk.next_offset;
        if chunk.ended {
            return Ok(is_whole);
        }
    }
}

/// Fails if the job goes on without the rest of its input.
async fn send_stdin(cluster: &Cluster, job: &JobRecord) -> Result<(), Error> {
    let task = task_id(job, None, 0);
    let session = Session::new(cluster, &job.framework_id, &task, "srun");
    let Err(error) = session.run_to_end(node::command(node::STDIN, []), false).await else {
        return Ok(());
    };
    // Usually the job has just finished.
    sleep(QUIET_WAIT).await;
    let found = cluster.get(selector(job, None), false).await?;
    if found.job.is_none_or(|job| job.state().is_final()) {
        return Ok(());
    }
    Err(Error::Failed(format!("cannot send the standard input: {error}")))
}
