//! `headroom logs`: a task's output, or another file in its sandbox.

use std::io;
use std::time::Duration;

use clap::Args;
use headroom_proto::v1::{TaskRecord, TaskState};
use tonic::{Code, Status};

use crate::client::{Client, Subject, Translate as _};
use crate::commands::job::logs::{self as job_logs, Selection};
use crate::failure::Failure;
use crate::job_client::{self, Target};
use crate::log_reader::{
    LogReader, OutputSink, POLL, Piece, Stream, Tail, report_gap, write_failure,
};
use crate::render::output::Output;
use crate::retry::RetryWindow;
use crate::task_lookup::{self, Found};

/// Print the output of a job or task
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  headroom logs web-3f9a01                 what it has written so far
  headroom logs -f --tail 20 web-3f9a01    the last 20 lines, then follow until it exits
  headroom logs --stderr web-3f9a01
  headroom logs --file out/result.csv job > result.csv

The exit code is 1 if a part of the requested output is missing.")]
pub(crate) struct LogsArgs {
    /// A job, by name or number, or a task
    #[arg(value_name = "TASK")]
    task: String,
    /// Follow the output across restarts until the job has finished
    #[arg(short, long)]
    pub(crate) follow: bool,
    /// Print only standard error, on standard output
    #[arg(long)]
    stderr: bool,
    /// Print only standard output
    #[arg(long, conflicts_with_all = ["stderr", "file"])]
    stdout: bool,
    /// Include earlier attempts
    #[arg(short, long, conflicts_with = "file")]
    all_attempts: bool,
    /// Prefix each line with its timestamp, in UTC
    #[arg(short, long, conflicts_with = "file")]
    timestamps: bool,
    /// Print this file instead; its path is relative to the task's sandbox
    #[arg(long, value_name = "PATH", conflicts_with = "stderr")]
    file: Option<String>,
    /// Start with the last N lines
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u32).range(..=1_000_000))]
    tail: Option<u32>,
    /// Framework ID, if several frameworks have a task of that name
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,
}

pub(crate) async fn logs(args: &LogsArgs, client: &Client, output: Output) -> Result<(), Failure> {
    let framework = args.framework.as_deref();
    if args.file.is_some() {
        let (task, framework) = job_client::task_ids(client, &args.task, framework).await?;
        return of_task(
            &LogsArgs { task, framework: Some(framework), ..args.clone() },
            client,
            output,
        )
        .await;
    }
    match job_client::find(client, &args.task, framework).await? {
        Some(target) => of_job(args, target, client, output).await,
        None => of_task(args, client, output).await,
    }
}

async fn of_job(
    args: &LogsArgs,
    target: Target,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let is_unstarted =
        |task: &&TaskRecord| task.attempts.iter().all(|it| it.state() == TaskState::Staging);
    if let Some(task) = target.task.as_ref().filter(is_unstarted).filter(|_| !args.follow) {
        return Err(unreadable(job_logs::not_started(task)));
    }
    // Programs that read the JSON have always got one stream.
    let only_stdout = (args.stdout || output.json).then_some(Stream::Stdout);
    let stream = if args.stderr { Some(Stream::Stderr) } else { only_stdout };
    let (LogsArgs { follow, tail, timestamps, .. }, latest) = (args.clone(), !args.all_attempts);
    job_logs::print(
        &Selection { target, service: None, stream, follow, latest, tail, timestamps },
        client,
        output,
    )
    .await
}

/// Prints one file of a task's latest launch.
async fn of_task(args: &LogsArgs, client: &Client, output: Output) -> Result<(), Failure> {
    let (stream, file) = args.source(output)?;
    let found = args.started(client, output).await?;
    // Another task may get the name.
    let framework =
        found.as_ref().map_or_else(|| args.framework(), |it| it.task.framework_id.as_str());
    let mut reader =
        LogReader::new(client, &args.task, framework, file).with_timestamps(args.timestamps);
    let sink = OutputSink::new(stream, output.json.then(|| args.task.clone()), true);
    let mut printer =
        Printer { task_id: &args.task, sink, tail: args.tail.map(Tail::new), has_gap: false };
    let (mut retry_window, mut has_read) = (RetryWindow::default(), false);
    loop {
        let piece = match reader.next().await {
            Ok(piece) => piece,
            Err(status) => {
                let failure = args.unread(&status, found.is_some(), client).await;
                // After a restart, the allocator knows a task again when its agent is back.
                let may_come_back = status.code() == Code::NotFound && has_read;
                let may_come_back = may_come_back || failure.is_temporary();
                if !(args.follow && may_come_back && retry_window.should_retry(output)) {
                    return Err(failure);
                }
                tokio::time::sleep(POLL * 10).await;
                continue;
            }
        };
        (retry_window, has_read) = (RetryWindow::default(), true);
        printer.print(&piece).map_err(write_failure)?;
        if piece.ended || (piece.caught_up && !args.follow) {
            return printer.finish();
        }
        if piece.data.is_empty() {
            tokio::time::sleep(POLL).await;
        }
    }
}

impl LogsArgs {
    /// The kind of output, and the file to read.
    fn source(&self, output: Output) -> Result<(Stream, &str), Failure> {
        let stream = if self.stderr { Stream::Stderr } else { Stream::Stdout };
        match &self.file {
            Some(_) if output.json => {
                Err(Failure::Usage("--file prints the file as it is, which --json cannot".into()))
            }
            Some(path) => Ok((stream, path.as_str())),
            None => Ok((stream, stream.name())),
        }
    }

    /// Why there is nothing to read. `is_known`: the task exists.
    async fn unread(&self, status: &Status, is_known: bool, client: &Client) -> Failure {
        match (status.code(), is_known) {
            (Code::NotFound, false) => task_lookup::unknown(client, "task", &self.task).await,
            (Code::NotFound, true) => unreadable(status.message().to_owned()),
            _ => client.failure("cannot read it", status, Subject::Task(&self.task)),
        }
    }

    fn framework(&self) -> &str {
        self.framework.as_deref().unwrap_or_default()
    }

    /// The task, which has started; with `--follow`, this waits for that. None if only reading can
    /// say whether it exists.
    async fn started(&self, client: &Client, output: Output) -> Result<Option<Found>, Failure> {
        let (mut retry_window, mut was_there) = (RetryWindow::default(), false);
        let mut framework = self.framework().to_owned();
        loop {
            match task_lookup::find(client, &self.task, &framework, Duration::ZERO).await {
                Ok(Some(found)) if !found.has_started() => {
                    if !self.follow {
                        let name = &self.task;
                        return Err(unreadable(format!(
                            "{name} has not started; `headroom why {name}` says why, and -f waits"
                        )));
                    }
                    framework = found.task.framework_id;
                    (retry_window, was_there) = (RetryWindow::default(), true);
                }
                // For a moment, a task that has been launched is in no list.
                Ok(None) if was_there && retry_window.should_retry(output) => {}
                Err(failure)
                    if self.follow
                        && failure.is_temporary()
                        && retry_window.should_retry(output) => {}
                found => return found,
            }
            tokio::time::sleep(POLL * 10).await;
        }
    }
}

fn unreadable(message: String) -> Failure {
    Failure::Call { action: "cannot read its output", message }
}

/// Prints the output, or its last lines when all of it has been read.
struct Printer<'a> {
    task_id: &'a str,
    sink: OutputSink,
    tail: Option<Tail>,
    has_gap: bool,
}

impl Printer<'_> {
    fn print(&mut self, piece: &Piece) -> io::Result<()> {
        match &mut self.tail {
            Some(lines) => lines.push(piece),
            None => self.write(piece)?,
        }
        if (piece.caught_up || piece.ended)
            && let Some(lines) = self.tail.take()
        {
            self.write(&lines.into_piece())?;
        }
        Ok(())
    }

    fn write(&mut self, piece: &Piece) -> io::Result<()> {
        self.has_gap |= report_gap(self.task_id, piece.gap);
        self.sink.write(&piece.data)
    }

    fn finish(mut self) -> Result<(), Failure> {
        self.sink.finish().map_err(write_failure)?;
        if self.has_gap {
            let message = "a part of it is missing".to_owned();
            return Err(Failure::Call { action: "cannot read all output", message });
        }
        Ok(())
    }
}
