//! `headroom wait`: waits until jobs or tasks have finished, and returns the same exit code as `run`.

use crate::{
    client::{Client, Subject, Translate as _},
    commands::job::{
        print::{self, EventWriter},
        row, summary,
    },
    duration, exit,
    failure::Failure,
    job_client::{self, Lookup, Target},
    render::{
        outcome::{self, RunOutcome},
        output::Output,
    },
    retry::RetryWindow,
    task_lookup,
};
use clap::Args;
use headroom_proto::v1::{GetJobRequest, JobCounts, JobKind, JobRecord, JobSelector, JobState};
use indicatif::{ProgressBar, ProgressStyle};
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout};

/// How long one call waits for a task that belongs to no job.
const CALL: Duration = Duration::from_secs(15);
/// How often it asks why a job waits.
const EXPLAIN: Duration = Duration::from_secs(3);
/// Pause before the next call if the last one failed.
const RETRY: Duration = Duration::from_millis(500);

/// Wait until jobs have finished, and return their exit code
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom run --detach --name job -- ./crunch && headroom wait job
  headroom wait --timeout 8h train evaluate

The exit code is that of the first job that did not succeed, as of `headroom run`; 4: there is no such job;
124: --timeout has passed; 125: a job that it waits for has failed.")]
pub(crate) struct WaitArgs {
    /// Jobs, by name or number, or tasks
    #[arg(value_name = "JOB", required = true)]
    names: Vec<String>,
    /// Give up after this long; the jobs keep running [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    timeout: Option<Duration>,
    /// Framework ID, if several frameworks have a task of that name
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,
}

pub(crate) async fn wait(args: &WaitArgs, client: &Client, output: Output) -> Result<u8, Failure> {
    // All at first: a name may be another job's by the time it is its turn.
    let mut targets = Vec::new();
    for name in &args.names {
        targets.push(resolve(name, args, client, output).await?);
    }
    let (started, mut code) = (Instant::now(), exit::OK);
    for (name, target) in args.names.iter().zip(targets) {
        let left = args.timeout.map_or(Duration::MAX, |all| all.saturating_sub(started.elapsed()));
        let framework = args.framework.clone().unwrap_or_default();
        let ending = match target {
            Some(target) if target.is_settled() => Ok(Ok(ending(&target, client).await)),
            Some(target) => timeout(left, for_job(target, client, output)).await,
            None => timeout(left.max(RETRY), for_task(name, framework, client, output)).await,
        };
        let ending = ending.unwrap_or_else(|_| Ok(timed_out(args.timeout)))?;
        EventWriter::new(output, false, name).ending(&ending);
        code = if code == exit::OK { ending.code } else { code };
    }
    Ok(code)
}

/// Waits for a job that was just submitted, and returns its exit code.
pub(crate) async fn to_finish(
    target: Target,
    client: &Client,
    output: Output,
) -> Result<u8, Failure> {
    let events = EventWriter::new(output, false, target.name());
    let ending = for_job(target, client, output).await?;
    events.ending(&ending);
    Ok(ending.code)
}

/// `None`: it may be a task of another framework.
async fn resolve(
    name: &str,
    args: &WaitArgs,
    client: &Client,
    output: Output,
) -> Result<Option<Target>, Failure> {
    let mut retry_window = RetryWindow::default();
    while args.framework.is_none() {
        match job_client::lookup(client, name).await {
            Ok(Lookup::Found(target)) => return Ok(Some(*target)),
            Ok(Lookup::Unknown) => break,
            Err(failure) if failure.is_temporary() && retry_window.should_retry(output) => {
                sleep(RETRY).await
            }
            Ok(Lookup::OfOther(failure)) | Err(failure) => return Err(failure),
        }
    }
    Ok(None)
}

/// Follows the job across restarts of the allocator.
async fn for_job(
    mut target: Target,
    client: &Client,
    output: Output,
) -> Result<RunOutcome, Failure> {
    let bar = progress_bar(&target, output);
    let mut retry_window = RetryWindow::OF_JOB;
    let request = GetJobRequest { job: Some(target.selector()), ..GetJobRequest::default() };
    // Standard output has only results.
    let events = EventWriter::new(Output { json: false, ..output }, false, target.name());
    let mut explanations = interval_at(Instant::now() + EXPLAIN, EXPLAIN);
    let mut explained = None;
    if is_waiting(&target)
        && let Some(why) = print::why_it_never_starts(client, target.job.number).await
    {
        bar.suspend(|| events.why(&why));
        explained = Some(true);
    }
    explanations.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let watched = async {
            let mut updates = client.jobs().watch_job(request.clone()).await?.into_inner();
            loop {
                let update = tokio::select! {
                    update = updates.message() => update?,
                    _ = explanations.tick(), if is_waiting(&target) => {
                        // The stream has no message when an earlier stage of a pipeline fails.
                        if !target.job.waits_for.is_empty() {
                            let current = client.jobs().get_job(request.clone()).await?;
                            target = current.into_inner().into();
                            if target.is_settled() {
                                return Ok(());
                            }
                        }
                        if explained == Some(true) {
                            continue;
                        }
                        let why = print::why_it_waits(client, target.job.number).await;
                        // It is said once, and again if it becomes hopeless.
                        if let Some(why) = why.filter(|why| explained.replace(why.impossible) != Some(why.impossible)) {
                            bar.suspend(|| events.why(&why));
                        }
                        continue;
                    }
                };
                let Some(update) = update else { return Ok(()) };
                (target, retry_window) = (update.into(), RetryWindow::OF_JOB);
                if !target.failed_dependency.is_empty() {
                    return Ok(());
                }
                if !is_waiting(&target) {
                    explanations.reset();
                }
                show_progress(&bar, &target.job);
            }
        };
        let watched: Result<(), tonic::Status> = watched.await;
        if target.is_settled() {
            bar.finish_and_clear();
            return Ok(ending(&target, client).await);
        }
        // A stream that breaks may have any code.
        let is_final = |status: &tonic::Status| {
            matches!(status.code(), tonic::Code::NotFound | tonic::Code::PermissionDenied)
        };
        if let Err(status) = watched
            && (is_final(&status) || !bar.suspend(|| retry_window.should_retry(output)))
        {
            return Err(client.failure("cannot wait for it", &status, Subject::Nothing));
        }
        sleep(RETRY).await;
    }
}

/// A job of which some tasks run makes progress.
fn is_waiting(target: &Target) -> bool {
    matches!(target.job.state(), JobState::Waiting | JobState::Paused) && !target.state().is_final()
}

/// Of a job or task in a final state. It names the line or row of a task that has failed.
async fn ending(target: &Target, client: &Client) -> RunOutcome {
    let mut ending = summary::outcome(target);
    let failed = target.job.result.as_ref().and_then(|result| result.attempt.as_ref());
    if let Some(failed) = failed.filter(|_| target.job.kind() == JobKind::Array && !target.is_task)
        && let Some(message) = &mut ending.message
        && let Ok(Target { task: Some(task), .. }) = job_client::get(
            client,
            JobSelector { task_id: failed.task_id.clone(), ..target.selector() },
        )
        .await
    {
        *message = message.replacen(&task.task_id, &row::label(&target.job.columns, &task), 1);
    }
    ending
}

/// It is drawn only on a terminal.
fn progress_bar(target: &Target, output: Output) -> ProgressBar {
    let total = target.job.counts.unwrap_or_default().total;
    if total < 2 || target.is_task || output.json {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template("{prefix} {wide_bar} {pos}/{len} {msg}");
    let style = style.unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::new(total.into()).with_style(style).with_prefix(target.job.name.clone())
}

async fn for_task(
    name: &str,
    mut framework: String,
    client: &Client,
    output: Output,
) -> Result<RunOutcome, Failure> {
    let (mut retry_window, mut was_there) = (RetryWindow::default(), false);
    loop {
        match task_lookup::find(client, name, &framework, CALL).await {
            Ok(Some(found)) => {
                // Another task may get the name.
                framework.clone_from(&found.task.framework_id);
                if let Some(status) = found.end() {
                    return Ok(outcome::of_status(&status));
                }
                (retry_window, was_there) = (RetryWindow::default(), true);
                continue;
            }
            // After a restart, the allocator knows the task again when its agent is back.
            Ok(None) if was_there && retry_window.should_retry(output) => {}
            Ok(None) => return Err(task_lookup::unknown(client, "task", name).await),
            Err(failure) if failure.is_temporary() && retry_window.should_retry(output) => {}
            Err(failure) => return Err(failure),
        }
        sleep(RETRY).await;
    }
}

fn timed_out(timeout: Option<Duration>) -> RunOutcome {
    let message = format!(
        "has not finished within {}; it keeps running",
        duration::print(timeout.unwrap_or_default())
    );
    RunOutcome { code: exit::TIMED_OUT, message: Some(message), hint: None }
}

fn show_progress(bar: &ProgressBar, job: &JobRecord) {
    let counts = job.counts.unwrap_or_default();
    bar.set_position((counts.succeeded + counts.failed + counts.cancelled).into());
    bar.set_message(summary::counts(JobCounts { succeeded: 0, waiting: 0, ..counts }));
}
