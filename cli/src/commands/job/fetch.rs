//! `headroom job fetch`: brings the result files of a job's tasks from the store, or else from their nodes.

mod deletion;
mod foreground;
mod inputs;
mod lost_results;
mod source;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Args;
use headroom_proto::v1::{
    JobKind, JobRecord, JobSelector, JobState, OutputResult, ResultRequest, ResultState,
    TaskAttempt, TaskRecord, TaskResults, TaskState,
};
use serde_json::json;
use tokio::task::JoinSet;

use self::deletion::Arrived;
pub(crate) use self::foreground::after_run;
use self::source::Choice;
use super::fetched::FetchedFolder;
use super::overwriting::Overwriting;
use super::results::{self, Copied, ResultPath, Source, sandbox_path};
use super::row;
use crate::client::Client;
use crate::failure::Failure;
use crate::job_client::{self, Target, TaskPages};
use crate::render::output::{self, Output};
use crate::render::table;
use crate::retry::Retries;

/// How many tasks are copied at once.
const CONCURRENCY: usize = 16;
/// After so long, the user is told what the command waits for.
const SLOW_COPY: Duration = Duration::from_secs(10);
/// Maximum number of missing results that are explained one by one.
const MAX_EXPLAINED: usize = 20;
/// How often the command copies again, because tasks were repeated whose results were lost meanwhile.
const MAX_REPEATS: usize = 5;
const MANIFEST: &str = "manifest.csv";

/// Copy the result files of a job's tasks to this machine
#[derive(Debug, Default, Args)]
#[command(after_help = "\
Examples:
  headroom job fetch sweep                        what --output named, to sweep/1/, sweep/2/ ...
  headroom job fetch sweep-7 . --output core      another file of one task
  headroom job fetch train --checkpoint           its newest checkpoint
  headroom job fetch sweep code --inputs          what --dir and --upload have sent, to code/

Each task's results are those of its last successful attempt.
The exit code is 1 if a result is missing or incomplete, or its task has not succeeded; all others are
copied. What such a task has left gets the ending .partial. Results of an earlier job move to a hidden
directory.
For --each-line and --each-row, manifest.csv lists the line or row and the state of each task.")]
pub(super) struct FetchArgs {
    /// A job, by name or number, or one of its tasks
    #[arg(value_name = "JOB")]
    job: String,
    /// Destination directory. With several tasks, each gets a subdirectory named by its index [default: the job's
    /// name]
    #[arg(value_name = "DIR")]
    folder: Option<PathBuf>,
    /// File, directory or glob in each task's sandbox; can be repeated [default: those of `run --output`]
    #[arg(short, long = "output", value_name = "PATH", value_parser = sandbox_path)]
    outputs: Vec<String>,
    /// Delete each result in the store and on its node once all of it is on this machine's disk
    #[arg(long)]
    delete: bool,
    /// Copy the files of this attempt, such as an earlier run of a cron job; `inspect` lists the IDs
    #[arg(long, value_name = "ID")]
    attempt: Option<String>,
    /// Copy each task's newest stored checkpoint instead of its results
    #[arg(long, conflicts_with_all = ["outputs", "delete", "attempt"])]
    checkpoint: bool,
    /// Copy the files that were sent with the job, into a new directory [default: the job's name with `-inputs`]
    #[arg(long, conflicts_with_all = ["outputs", "delete", "attempt", "checkpoint"])]
    inputs: bool,
}

/// What is done for each task.
#[derive(Clone)]
struct Transfer {
    client: Client,
    job: u64,
    kind: JobKind,
    choice: Choice,
    /// Those of the job. The store has no others.
    declared: Vec<String>,
    outputs: Vec<String>,
    columns: Vec<String>,
    optional: Vec<String>,
    /// The user has named files of one task, such as its core dump, so they need not be results.
    takes_any_exit: bool,
    deletes: bool,
    overwriting: Overwriting<'static>,
    has_reported_wait: Arc<AtomicBool>,
    retries: Retries,
}

/// A result that has not arrived.
struct Missing {
    sentence: String,
    /// The `--output` of which a successful task has left nothing.
    absent: Option<String>,
}

struct Fetched {
    job: JobRecord,
    folder: PathBuf,
    /// For each task.
    missing: Vec<Vec<Missing>>,
    /// The tasks whose results have not arrived from a node that had not uploaded them.
    possibly_lost: Vec<TaskRecord>,
}

pub(super) async fn fetch(
    args: &FetchArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    if args.inputs {
        return inputs::fetch(&args.job, args.folder.as_deref(), client, output).await;
    }
    copy_all(args, client, &Retries::default()).await?.report(output)
}

async fn copy_all(
    args: &FetchArgs,
    client: &Client,
    retries: &Retries,
) -> Result<Fetched, Failure> {
    let mut copied = BTreeSet::new();
    let mut fetched = copy_once(args, client, retries, &mut copied).await?;
    for _ in 0..MAX_REPEATS {
        if !lost_results::await_repeats(client, &fetched.job, &fetched.possibly_lost).await? {
            break;
        }
        fetched = copy_once(args, client, retries, &mut copied).await?;
    }
    Ok(fetched)
}

/// `copied`: the start IDs of the attempts whose results have all arrived.
async fn copy_once(
    args: &FetchArgs,
    client: &Client,
    retries: &Retries,
    copied: &mut BTreeSet<String>,
) -> Result<Fetched, Failure> {
    let target = retries.call(|| job_client::get(client, job_client::named(&args.job))).await?;
    let mut tasks = retries.call(|| TaskPages::new(target.selector(), &[]).all(client)).await?;
    if tasks.is_empty() {
        let message = format!("those of {} have expired or were deleted", args.job);
        return Err(Failure::Call { action: "cannot fetch the results", message });
    }
    let mut outputs =
        if args.outputs.is_empty() { &target.job.outputs } else { &args.outputs }.clone();
    let choice = match &args.attempt {
        Some(start_id) => Choice::Attempt(start_id.clone()),
        None if args.checkpoint => Choice::Checkpoint,
        None if outputs.iter().all(|it| target.job.outputs.contains(it)) => Choice::Results,
        None => Choice::LastAttempt,
    };
    if args.checkpoint {
        tasks.retain(|task| task.state() != JobState::Succeeded || task.checkpoint.is_some());
        let Some(file) = tasks.iter().find_map(|task| task.checkpoint.as_ref()?.file.as_ref())
        else {
            let message = format!(
                "{} has none that you may read; that of a task is deleted when it succeeds",
                args.job
            );
            return Err(Failure::Call { action: "cannot fetch a checkpoint", message });
        };
        outputs = vec![file.output.clone()];
    }
    if outputs.is_empty() {
        return Err(Failure::Usage(format!(
            "{} has no outputs that you may read; name a file with --output",
            args.job
        )));
    }
    let folder = args.folder.clone().unwrap_or_else(|| target.name().into());
    // One task's files go into a named directory as `cp` would put them there.
    let is_merged = target.task.is_some() && args.folder.is_some();
    let transfer = Transfer {
        client: client.clone(),
        job: target.job.number,
        kind: target.job.kind(),
        choice,
        has_reported_wait: Arc::default(),
        retries: retries.clone(),
        declared: target.job.outputs.clone(),
        outputs: outputs.clone(),
        columns: target.job.columns.clone(),
        optional: target.job.optional_outputs.clone(),
        takes_any_exit: args.checkpoint || target.task.is_some() && !args.outputs.is_empty(),
        deletes: args.delete,
        overwriting: if args.delete && is_merged {
            Overwriting::KeepsEarlier
        } else {
            Overwriting::ReplacesOlder
        },
    };
    let dir = |task: &TaskRecord| match (&target.task, task.index) {
        (Some(_), _) => PathBuf::new(),
        (None, Some(index)) => index.to_string().into(),
        // A gang that ran in the foreground has no specification any more.
        (None, None) if target.job.kind() == JobKind::Gang => {
            task.task_id.rsplit('-').take(1).collect()
        }
        (None, None) => task.task_id.clone().into(),
    };
    for warning in &target.job.input_warnings {
        output::note(format_args!("headroom: {}: {}", target.job.name, table::clean(warning)));
    }
    let tasks: Vec<_> = tasks.into_iter().map(|task| (dir(&task), task)).collect();
    if !is_merged {
        let prepared =
            transfer.prepare(&folder, &target, &tasks, args.folder.is_none() && !args.checkpoint);
        prepared.map_err(|source| Failure::Io {
            action: "cannot prepare the folder for the results",
            source,
        })?;
    }
    let mut copies = JoinSet::new();
    let mut done = Vec::new();
    for (dir, task) in tasks {
        if transfer.start_id(&task).is_some_and(|start_id| copied.contains(&start_id)) {
            done.push((task, Vec::new()));
            continue;
        }
        if copies.len() >= CONCURRENCY {
            done.extend(copies.join_next().await.and_then(Result::ok));
        }
        let transfer = transfer.clone();
        let to = folder.join(dir);
        copies.spawn(async move {
            let missing = transfer.run(&task, &to).await;
            (task, missing)
        });
    }
    done.extend(copies.join_all().await);
    let mut missing = Vec::new();
    let mut possibly_lost = Vec::new();
    for (task, of_task) in done {
        if of_task.is_empty() {
            copied.extend(transfer.start_id(&task));
        } else if transfer.choice == Choice::Results
            && lost_results::is_at_risk(&task, transfer.kind)
        {
            possibly_lost.push(task);
        }
        missing.push(of_task);
    }
    // In most gangs, one rank writes the results.
    for output in outputs.iter().filter(|_| target.job.kind() == JobKind::Gang) {
        let is_absent = |it: &Missing| it.absent.as_ref() == Some(output);
        if !missing.iter().all(|of_rank| of_rank.iter().any(is_absent)) {
            missing.iter_mut().for_each(|of_rank| of_rank.retain(|it| !is_absent(it)));
        }
    }
    Ok(Fetched { job: target.job, folder, missing, possibly_lost })
}

impl Fetched {
    fn sentences(&self) -> impl Iterator<Item = &String> {
        self.missing.iter().flatten().map(|it| &it.sentence)
    }

    /// Says what is missing. Returns the number of tasks of which nothing is.
    fn explain(&self) -> usize {
        self.sentences().take(MAX_EXPLAINED).for_each(output::note);
        self.missing.iter().filter(|missing| missing.is_empty()).count()
    }

    fn report(&self, output: Output) -> Result<(), Failure> {
        let (whole, all, folder) = (self.explain(), self.missing.len(), &self.folder);
        let missing: Vec<_> = self.sentences().collect();
        let record =
            json!({ "job": self.job.name, "folder": folder, "fetched": whole, "missing": missing });
        output.either(&record, || {
            format!("fetched the results of {whole} of {all} tasks to {}", folder.display())
        })?;
        let message = format!(
            "those of {} tasks are missing, incomplete or not deleted, for the reasons above",
            all - whole
        );
        if whole == all {
            Ok(())
        } else {
            Err(Failure::Call { action: "cannot fetch all results", message })
        }
    }
}

impl Transfer {
    /// `is_exclusive`: the folder is named after the job, so nothing of another one belongs there.
    fn prepare(
        &self,
        root: &Path,
        target: &Target,
        tasks: &[(PathBuf, TaskRecord)],
        is_exclusive: bool,
    ) -> io::Result<()> {
        let mut folder = FetchedFolder::open(root, &target.job);
        for (dir, task) in tasks {
            let mut results = self
                .outputs
                .iter()
                .filter_map(|it| ResultPath::for_task(it, &self.columns, &task.cells).ok());
            let attempt = self.choice.of(task, &self.declared).and_then(|chosen| chosen.attempt);
            results.try_for_each(|result| folder.claim(dir, &result, attempt.as_ref()))?;
        }
        let is_sweep = target.task.is_none()
            && self.choice != Choice::Checkpoint
            && tasks.iter().any(|(_, it)| row::text(&self.columns, it).is_some());
        if is_sweep {
            folder.claim(
                Path::new(""),
                &ResultPath::for_task(MANIFEST, &[], &[]).map_err(io::Error::other)?,
                None,
            )?;
        }
        if is_exclusive {
            folder.clear_other_jobs()?;
        }
        if let Some(earlier) = folder.save()? {
            output::note(format_args!("headroom: moved earlier results to {}", earlier.display()));
        }
        if is_sweep { self.write_manifest(&root.join(MANIFEST), tasks) } else { Ok(()) }
    }

    /// Says for each task's folder which line or row it is of.
    fn write_manifest(&self, path: &Path, tasks: &[(PathBuf, TaskRecord)]) -> io::Result<()> {
        let line = self.columns.is_empty().then(|| "line".to_owned());
        let header = ["folder", "task_id", "state", "exit_code"].map(String::from);
        let header = header.into_iter().chain(self.columns.clone()).chain(line.clone()).collect();
        let rows = tasks.iter().map(|(dir, task)| {
            let code = task.result.as_ref().map(|it| it.exit_code.to_string()).unwrap_or_default();
            let own = [dir.display().to_string(), task.task_id.clone(), task.state().word(), code];
            own.into_iter()
                .chain(task.cells.clone())
                .chain(line.as_ref().and(task.line.clone()))
                .collect()
        });
        let mut manifest = csv::WriterBuilder::new().flexible(true).from_path(path)?;
        for mut record in std::iter::once::<Vec<String>>(header).chain(rows) {
            record.iter_mut().for_each(row::stay_text);
            manifest.write_record(record)?;
        }
        manifest.flush()
    }

    fn start_id(&self, task: &TaskRecord) -> Option<String> {
        Some(self.choice.of(task, &self.declared)?.attempt?.start_id)
    }

    async fn run(&self, task: &TaskRecord, to: &Path) -> Vec<Missing> {
        let label = row::label(&self.columns, task);
        let Some(TaskResults { attempt: Some(attempt), outputs, warning }) =
            self.choice.of(task, &self.declared)
        else {
            let sentence = format!("{label} {}", self.choice.explain_absence(task));
            return vec![Missing { sentence, absent: None }];
        };
        let is_result = attempt.state() == TaskState::Finished || self.takes_any_exit;
        let mut missing = Vec::new();
        // It does not say which of the results it is about.
        let mut is_short =
            !warning.is_empty() && self.outputs.iter().any(|it| self.declared.contains(it));
        if is_short {
            let sentence =
                format!("{label}: its results are incomplete: {}", table::clean(&warning));
            missing.push(Missing { sentence, absent: None });
        }
        if self.choice == Choice::Results
            && let Some(outdated) = source::outdated(task, &attempt, self.kind)
        {
            let sentence = format!("{label}: {outdated}");
            if source::is_recurring(self.kind) {
                output::note(sentence);
            } else {
                missing.push(Missing { sentence, absent: None });
            }
        }
        let mut arrived = Vec::new();
        for output in &self.outputs {
            let undeclared = OutputResult { output: output.clone(), ..OutputResult::default() };
            let recorded = outputs.iter().find(|it| it.output == *output).unwrap_or(&undeclared);
            let source = if recorded.file.is_some() { "the store" } else { &attempt.hostname };
            let copy = self
                .retries
                .call_across_failover(|| self.copy(task, &attempt, recorded, to, !is_result));
            let copied = self.report_wait(source, copy).await;
            is_short |= copied.as_ref().is_ok_and(|it| it.lack.is_some());
            if let Ok(Copied { copies, .. }) = &copied
                && self.deletes
            {
                arrived.push(Arrived { result: recorded.clone(), copies: copies.clone() });
            }
            let absent = (is_result && copied.as_ref().is_err_and(results::is_absent))
                .then(|| output.clone());
            let why = match copied.map(|it| it.shortfall()) {
                Ok(None) => continue,
                Ok(Some(shortfall)) => shortfall,
                Err(_) if absent.is_some() && self.optional.contains(output) => continue,
                Err(why) if is_result => why.to_string(),
                Err(why) => format!("{why}; the task has not succeeded"),
            };
            missing.push(Missing {
                sentence: format!("{label} on {}: {output}: {why}", attempt.hostname),
                absent,
            });
        }
        // Its other results may have what that one lacks.
        if is_short {
            return missing;
        }
        // Only now, because one output may be a part of another.
        if let Err(why) = self.delete(task, &attempt, &outputs, &arrived).await {
            missing.push(Missing { sentence: format!("{label}: {why}"), absent: None });
        }
        missing
    }

    fn request(&self, task: &TaskRecord, attempt: &TaskAttempt, output: &str) -> ResultRequest {
        ResultRequest {
            job: Some(JobSelector {
                task_id: task.task_id.clone(),
                ..job_client::numbered(self.job)
            }),
            output: output.to_owned(),
            start_id: attempt.start_id.clone(),
            checkpoint: self.choice == Choice::Checkpoint,
            ..ResultRequest::default()
        }
    }

    async fn report_wait<T>(&self, source: &str, copy: impl Future<Output = T>) -> T {
        let mut copy = std::pin::pin!(copy);
        if let Ok(copied) = tokio::time::timeout(SLOW_COPY, &mut copy).await {
            return copied;
        }
        if !self.has_reported_wait.swap(true, Ordering::Relaxed) {
            output::note(format_args!(
                "headroom: still waiting for a file from {source}; `headroom status` shows whether that works"
            ));
        }
        copy.await
    }

    async fn copy(
        &self,
        task: &TaskRecord,
        attempt: &TaskAttempt,
        recorded: &OutputResult,
        to: &Path,
        is_partial: bool,
    ) -> Result<Copied, Failure> {
        let result = ResultPath::for_task(&recorded.output, &self.columns, &task.cells)
            .map_err(Failure::Usage)?;
        let request = self.request(task, attempt, &recorded.output);
        let copy = async |from| {
            results::copy(&self.client, from, &result, to, is_partial, self.overwriting).await
        };
        let gone = |message: &str| Failure::Call {
            action: "the store does not have it",
            message: message.to_owned(),
        };
        let from_store = match (&recorded.file, recorded.state()) {
            (Some(file), _) => Some(copy(Source::Store(&request, file)).await),
            (_, ResultState::Absent) => return Err(results::absent()),
            (_, ResultState::Deleted) => return Err(gone("it was deleted")),
            (_, ResultState::Expired) => Some(Err(gone("it has expired"))),
            (_, ResultState::Lost) => Some(Err(gone(&attempt.store_problem))),
            _ => None,
        };
        match (from_store, sandbox_ids(task, attempt)) {
            (Some(Err(failure)), Some(ids)) => {
                copy(Source::Node(ids, Some(&request))).await.map_err(|_| failure)
            }
            (Some(copied), _) => copied,
            (None, Some(ids)) => copy(Source::Node(ids, Some(&request))).await,
            (None, None) => {
                Err(gone("its node has not uploaded it, and serves only the task's last attempt"))
            }
        }
    }
}

/// The IDs by which a node finds an attempt's sandbox. It serves only that of a task's last attempt.
fn sandbox_ids<'a>(task: &'a TaskRecord, attempt: &'a TaskAttempt) -> Option<(&'a str, &'a str)> {
    let is_last = task.attempts.last()?.start_id == attempt.start_id;
    is_last.then_some((&task.task_id, &attempt.framework_id))
}
