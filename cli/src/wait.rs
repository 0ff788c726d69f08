//! `headroom wait`: waits until jobs or tasks have finished, and returns the same exit code as `run`.

use crate::{
    client::{Client, Subject, Translate as _},
    duration, exit,
    failure::Failure,
    job::{print::EventWriter, summary},
    job_client::{self, Lookup, Target},
    outcome::{self, RunOutcome},
    output::Output,
    retry::RetryWindow,
    task_lookup,
};
use clap::Args;
use headroom_proto::v1::{GetJobRequest, JobCounts, JobRecord};
use indicatif::{ProgressBar, ProgressStyle};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long one call waits for a task that belongs to no job.
const CALL: Duration = Duration::from_secs(15);
/// Pause before the next call if the last one failed.
const RETRY: Duration = Duration::from_millis(500);

/// Wait until jobs have finished, and return their exit code
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom run --detach --name job -- ./crunch && headroom wait job
  headroom wait --timeout 8h train evaluate

The exit code is that of the first job that did not succeed, as of `headroom run`; 4: there is no such job;
124: --timeout has passed.")]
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
    let (started, mut code) = (tokio::time::Instant::now(), exit::OK);
    for (name, target) in args.names.iter().zip(targets) {
        let left = args.timeout.map_or(Duration::MAX, |all| all.saturating_sub(started.elapsed()));
        let framework = args.framework.clone().unwrap_or_default();
        let ending = match target {
            Some(target) if target.state().is_final() => Ok(Ok(summary::outcome(&target))),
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
    let (bar, mut retry_window) = (progress_bar(&target, output), RetryWindow::default());
    let request = GetJobRequest { job: Some(target.selector()), ..GetJobRequest::default() };
    loop {
        let watched = async {
            let mut updates = client.jobs().watch_job(request.clone()).await?.into_inner();
            while let Some(update) = updates.message().await? {
                (target, retry_window) = (update.into(), RetryWindow::default());
                show_progress(&bar, &target.job);
            }
            Ok(())
        };
        let watched: Result<(), tonic::Status> = watched.await;
        if target.state().is_final() {
            bar.finish_and_clear();
            return Ok(summary::outcome(&target));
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
                    return Ok(outcome::of(&status, false));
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
