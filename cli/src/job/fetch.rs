//! `headroom job fetch`: brings the result files of a job's tasks back from their nodes.

use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use headroom_proto::v1::{JobKind, JobRecord, TaskRecord, TaskState, exec_start::Action};
use serde_json::json;
use tokio::task::JoinSet;

use super::fetched::FetchedFolder;
use super::results::{self, sandbox_path};
use crate::client::Client;
use crate::exec_stream::ExecStream;
use crate::failure::Failure;
use crate::job_client::{self, TaskPages};
use crate::output::{self, Output};
use crate::{cp, exit};

/// How many tasks are copied at once.
const CONCURRENCY: usize = 8;
/// Maximum number of missing results that are explained one by one.
const MAX_EXPLAINED: usize = 20;

/// Copy the result files of a job's tasks to this machine
#[derive(Debug, Default, Args)]
#[command(after_help = "\
Examples:
  headroom job fetch sweep                        what --output named, to sweep/1/, sweep/2/ ...
  headroom job fetch sweep-7 . --output core      another file of one task

The exit code is 1 if a result is missing or its task has not succeeded; all others are copied. What
such a task has left gets the ending .partial. Results of an earlier job move to a hidden directory.")]
pub(super) struct FetchArgs {
    /// A job, by name or number, or one of its tasks
    #[arg(value_name = "JOB")]
    job: String,
    /// Destination directory. With several tasks, each gets a subdirectory named by its index [default: the job's
    /// name]
    #[arg(value_name = "DIR")]
    folder: Option<PathBuf>,
    /// File or directory in each task's sandbox; can be repeated [default: those of `run --output`]
    #[arg(short, long = "output", value_name = "PATH", value_parser = sandbox_path)]
    outputs: Vec<String>,
    /// Delete each result on its node once it is on this machine's disk
    #[arg(long)]
    delete: bool,
}

/// What is done for each task.
#[derive(Clone)]
struct Transfer {
    client: Client,
    paths: Vec<String>,
    /// The user has named files of one task, such as its core dump, so they need not be results.
    takes_any_exit: bool,
    deletes: bool,
}

/// Brings the results of a foreground command to this directory, those of a gang into the folder of its name. Returns
/// whether they are complete.
pub(crate) async fn after_run(job: &JobRecord, exit_code: u8, client: &Client) -> bool {
    if job.kind() == JobKind::Gang && !job.outputs.is_empty() {
        let args = FetchArgs { job: format!("#{}", job.number), ..FetchArgs::default() };
        return match copy_all(&args, client).await {
            Ok(fetched) => fetched.explain() == fetched.missing.len(),
            Err(failure) => {
                output::note(format_args!("headroom: {failure}"));
                false
            }
        };
    }
    let mut is_whole = true;
    for path in &job.outputs {
        let is_partial = exit_code != exit::OK && Path::new(path).exists();
        let target = if is_partial { results::partial(path.as_ref()) } else { path.into() };
        let note = match results::copy(client, (&job.name, &job.framework_id), path, &target).await
        {
            Ok(()) if !is_partial => continue,
            Ok(()) => format!(
                "it is unchanged, because the task has failed; the task's is in {}",
                target.display()
            ),
            Err(why) => why.to_string(),
        };
        is_whole = false;
        output::note(format_args!("headroom: {path}: {note}"));
    }
    is_whole
}

pub(super) async fn fetch(
    args: &FetchArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    copy_all(args, client).await?.report(output)
}

async fn copy_all(args: &FetchArgs, client: &Client) -> Result<Fetched, Failure> {
    let target = job_client::get(client, job_client::named(&args.job)).await?;
    let paths = if args.outputs.is_empty() { &target.job.outputs } else { &args.outputs };
    if paths.is_empty() {
        return Err(Failure::Usage(format!(
            "{} has no outputs that you may read; name a file with --output",
            args.job
        )));
    }
    let folder = args.folder.clone().unwrap_or_else(|| target.name().into());
    let transfer = Transfer {
        client: client.clone(),
        // The allocator has stored them as their client sent them.
        paths: paths
            .iter()
            .map(|path| sandbox_path(path))
            .collect::<Result<_, _>>()
            .map_err(Failure::Usage)?,
        takes_any_exit: target.task.is_some() && !args.outputs.is_empty(),
        deletes: args.delete,
    };
    let mut pages = TaskPages::new(target.selector(), &[]);
    let mut tasks = Vec::new();
    while let Some(page) = pages.next(client).await? {
        tasks.extend(page.into_iter().map(|task| {
            let name = task.index.map_or(task.task_id.clone(), |index| index.to_string());
            (if target.task.is_some() { PathBuf::new() } else { name.into() }, task)
        }));
    }
    // One task's files go into a named directory as `cp` would put them there.
    if target.task.is_none() || args.folder.is_none() {
        let prepared = prepare(
            FetchedFolder::open(&folder, &target.job),
            &tasks,
            &transfer.paths,
            args.folder.is_none(),
        );
        prepared.map_err(|source| Failure::Io {
            action: "cannot prepare the folder for the results",
            source,
        })?;
    }
    let mut copies = JoinSet::new();
    let mut results = Vec::new();
    for (dir, task) in tasks {
        if copies.len() >= CONCURRENCY {
            results.extend(copies.join_next().await.and_then(Result::ok));
        }
        copies.spawn(transfer.clone().run(task, folder.join(dir)));
    }
    results.extend(copies.join_all().await);
    Ok(Fetched { job: target.job, folder, missing: results })
}

/// `is_exclusive`: the folder is named after the job, so nothing of another one belongs there.
fn prepare(
    mut folder: FetchedFolder,
    tasks: &[(PathBuf, TaskRecord)],
    paths: &[String],
    is_exclusive: bool,
) -> io::Result<()> {
    for (dir, task) in tasks {
        paths.iter().try_for_each(|path| folder.claim(dir, path, task.attempts.last()))?;
    }
    if is_exclusive {
        folder.clear_other_jobs()?;
    }
    if let Some(earlier) = folder.save()? {
        output::note(format_args!("headroom: moved earlier results to {}", earlier.display()));
    }
    Ok(())
}

struct Fetched {
    job: JobRecord,
    folder: PathBuf,
    /// For each task, a sentence for each result that is missing.
    missing: Vec<Vec<String>>,
}

impl Fetched {
    /// Says what is missing. Returns the number of tasks of which nothing is.
    fn explain(&self) -> usize {
        self.missing.iter().flatten().take(MAX_EXPLAINED).for_each(output::note);
        self.missing.iter().filter(|missing| missing.is_empty()).count()
    }

    fn report(&self, output: Output) -> Result<(), Failure> {
        let (whole, all, folder) = (self.explain(), self.missing.len(), &self.folder);
        let missing: Vec<_> = self.missing.iter().flatten().collect();
        let record =
            json!({ "job": self.job.name, "folder": folder, "fetched": whole, "missing": missing });
        output.either(&record, || {
            format!("fetched the results of {whole} of {all} tasks to {}", folder.display())
        })?;
        let message = format!("those of {} tasks are missing", all - whole);
        if whole == all {
            Ok(())
        } else {
            Err(Failure::Call { action: "cannot fetch all results", message })
        }
    }
}

impl Transfer {
    /// Returns a sentence for each result that is missing.
    async fn run(self, task: TaskRecord, to: PathBuf) -> Vec<String> {
        let TaskRecord { task_id, .. } = &task;
        let Some(attempt) =
            task.attempts.last().filter(|it| it.has_sandbox() && it.finished_ms.is_some())
        else {
            return vec![format!("{task_id} has no results: it is {}", task.state().word())];
        };
        let is_result = attempt.state() == TaskState::Finished || self.takes_any_exit;
        let mut missing = Vec::new();
        for path in &self.paths {
            let target = if is_result { to.join(path) } else { results::partial(&to.join(path)) };
            let why = match self.copy((task_id, &attempt.framework_id), path, &target).await {
                Ok(()) if is_result => continue,
                Ok(()) => format!(
                    "the task has not succeeded; what it has left is in {}",
                    target.display()
                ),
                Err(why) if is_result => why.to_string(),
                Err(why) => format!("{why}; the task has not succeeded"),
            };
            missing.push(format!("{task_id} on {}: {path}: {why}", attempt.hostname));
        }
        missing
    }

    async fn copy(&self, task: (&str, &str), path: &str, target: &Path) -> Result<(), Failure> {
        results::copy(&self.client, task, path, target).await?;
        if !self.deletes {
            return Ok(());
        }
        let synced = std::fs::File::open(target).and_then(|copy| Ok(nix::unistd::syncfs(copy)?));
        synced.map_err(|source| Failure::Io { action: "cannot write it", source })?;
        cp::finish(
            ExecStream::open(&self.client, task, Action::Delete(path.to_owned())).await?,
            io::sink(),
        )
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_output_stays_inside_the_sandbox() {
        assert_eq!(sandbox_path("./out//a.csv").as_deref(), Ok("out/a.csv"));
        assert!(
            ["", ".", "/etc/passwd", "../x", "a/../../x"]
                .iter()
                .all(|path| sandbox_path(path).is_err())
        );
    }
}
