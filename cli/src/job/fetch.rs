//! `headroom job fetch`: brings the result files of a job's tasks back from their nodes.

use std::fs;
use std::path::{Component, Path, PathBuf};

use clap::Args;
use headroom_proto::v1::{TaskAttempt, TaskRecord};
use serde_json::json;
use tokio::task::JoinSet;

use crate::client::Client;
use crate::cp;
use crate::failure::Failure;
use crate::job_client::{self, TaskPages};
use crate::output::{self, Output};

/// How many tasks are copied at once.
const CONCURRENCY: usize = 8;
/// Maximum number of missing results that are explained one by one.
const MAX_EXPLAINED: usize = 20;

/// Copy the result files of a job's tasks to this machine
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom job fetch sweep                        what --output named, to sweep/1/, sweep/2/ ...
  headroom job fetch sweep-7 . --output core      another file of one task

The exit code is 1 if a result is missing; all others are copied.")]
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
}

/// A path that stays inside a sandbox, and inside the folder that it is copied to.
pub(crate) fn sandbox_path(text: &str) -> Result<String, String> {
    let path: PathBuf =
        Path::new(text).components().filter(|step| *step != Component::CurDir).collect();
    let is_inside = path.components().all(|step| matches!(step, Component::Normal(_)));
    match path.to_str().filter(|path| is_inside && !path.is_empty()) {
        Some(path) => Ok(path.to_owned()),
        None => Err("name a file or folder relative to the task's working directory, without `..`"
            .to_owned()),
    }
}

pub(super) async fn fetch(
    args: &FetchArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let target = job_client::get(client, job_client::named(&args.job)).await?;
    let paths = if args.outputs.is_empty() { &target.job.outputs } else { &args.outputs };
    if paths.is_empty() {
        return Err(Failure::Usage(format!(
            "{} has no outputs that you may read; name a file with --output",
            args.job
        )));
    }
    let folder = args.folder.clone().unwrap_or_else(|| target.name().into());
    let (mut pages, mut copies) = (TaskPages::new(target.selector(), &[]), JoinSet::new());
    let mut results = Vec::new();
    while let Some(tasks) = pages.next(client).await? {
        for task in tasks {
            if copies.len() >= CONCURRENCY {
                results.extend(copies.join_next().await.and_then(Result::ok));
            }
            let name = task.index.map_or(task.task_id.clone(), |index| index.to_string());
            let to = if target.task.is_some() { folder.clone() } else { folder.join(name) };
            copies.spawn(of_task(client.clone(), task, paths.clone(), to));
        }
    }
    results.extend(copies.join_all().await);
    report(&target.job.name, &folder, &results, output)
}

/// `results`: what is missing of each task.
fn report(
    job: &str,
    folder: &Path,
    results: &[Vec<String>],
    output: Output,
) -> Result<(), Failure> {
    let missing: Vec<_> = results.iter().flatten().collect();
    missing.iter().take(MAX_EXPLAINED).for_each(output::note);
    let (whole, all) = (results.iter().filter(|missing| missing.is_empty()).count(), results.len());
    let record = json!({ "job": job, "folder": folder, "fetched": whole, "missing": missing });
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

/// Returns a sentence for each result that is missing.
async fn of_task(client: Client, task: TaskRecord, paths: Vec<String>, to: PathBuf) -> Vec<String> {
    let TaskRecord { task_id, .. } = &task;
    match task.attempts.last().filter(|attempt| attempt.has_sandbox()) {
        Some(attempt @ TaskAttempt { finished_ms: Some(_), .. }) => {
            let missing = copy(&client, (task_id, &attempt.framework_id), &paths, &to).await;
            missing
                .into_iter()
                .map(|why| format!("{task_id} on {}: {why}", attempt.hostname))
                .collect()
        }
        _ => vec![format!("{task_id} has no results: it is {}", task.state().word())],
    }
}

/// Copies paths of a task's sandbox to the same paths below `to`. Returns a sentence for each that is missing.
pub(crate) async fn copy(
    client: &Client,
    task: (&str, &str),
    paths: &[String],
    to: &Path,
) -> Vec<String> {
    let mut missing = Vec::new();
    for path in paths {
        if let Err(why) = copy_one(client, task, path, to).await {
            missing.push(format!("{path}: {why}"));
        }
    }
    missing
}

async fn copy_one(
    client: &Client,
    task: (&str, &str),
    path: &str,
    to: &Path,
) -> Result<(), Failure> {
    // The allocator has stored the path as its client sent it.
    let target = to.join(sandbox_path(path).map_err(Failure::Usage)?);
    let parent = target.parent().unwrap_or(to);
    fs::create_dir_all(parent)
        .map_err(|source| Failure::Io { action: "cannot create its folder", source })?;
    // A folder that exists is merged. Anything else gets its name only when it is whole.
    let place = if target.is_dir() { parent } else { &target };
    cp::fetch(client, task, path, &place.to_string_lossy()).await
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
