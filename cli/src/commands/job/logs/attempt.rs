//! The output of one attempt of a task.

use headroom_proto::v1::{TaskAttempt, TaskState};
use tokio::task::JoinHandle;
use tonic::{Code, Status};

use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::log_reader::{LogReader, OutputSink, Piece, Stream, Tail, report_gap, write_failure};
use crate::render::output::{self, Output, Tone, paint};

/// Maximum number of chunks that are read of one stream while others wait for their turn.
const MAX_CHUNKS_A_TURN: usize = 16;

/// How output is printed.
#[derive(Clone, Copy)]
pub(super) struct Format {
    pub(super) output: Output,
    /// `None`: both. A single one goes to standard output.
    pub(super) stream: Option<Stream>,
    pub(super) timestamps: bool,
    /// Each line begins with its task's ID.
    pub(super) has_prefix: bool,
}

/// The streams of one attempt.
pub(super) struct AttemptLog {
    client: Client,
    attempt: TaskAttempt,
    format: Format,
    streams: Vec<StreamLog>,
    is_done: bool,
    is_unread: bool,
}

struct StreamLog {
    reader: LogReader,
    sink: OutputSink,
    /// What was read before it was this attempt's turn.
    ahead: Option<Result<Piece, Status>>,
    has_ended: bool,
}

/// Why a stream was not printed to its end.
enum Interrupted {
    Read(Status),
    Write(std::io::Error),
}

pub(super) fn reader(client: &Client, attempt: &TaskAttempt, stream: Stream) -> LogReader {
    let TaskAttempt { task_id, framework_id, start_id, .. } = attempt;
    LogReader::new(client, task_id, framework_id, stream.name()).of_start(start_id)
}

/// Reads all that there is now, and keeps the last lines.
pub(super) async fn read_tail(reader: &mut LogReader, lines: u32) -> Result<Piece, Status> {
    let mut tail = Tail::new(lines);
    loop {
        let piece = reader.next().await?;
        tail.push(&piece);
        if piece.caught_up || piece.ended {
            return Ok(tail.into_piece());
        }
    }
}

/// Reads the beginning of what [`print_all`] prints for each of some tasks. With `tail`, that is their last lines.
pub(super) async fn read_ahead(
    mut tasks: Vec<Vec<AttemptLog>>,
    tail: Option<u32>,
) -> Vec<JoinHandle<Vec<AttemptLog>>> {
    let first = tasks.iter_mut().filter_map(|logs| logs.first_mut());
    let finished = first.filter(|log| log.attempt.finished_ms.is_some() && tail.is_none());
    let (readers, pieces): (_, Vec<_>) = finished
        .flat_map(|log| &mut log.streams)
        .map(|stream| (&mut stream.reader, &mut stream.ahead))
        .unzip();
    for (ahead, piece) in pieces.into_iter().zip(LogReader::next_of_all(readers).await) {
        *ahead = piece.map(Ok);
    }
    tasks.into_iter().map(|logs| tokio::spawn(read_rest_ahead(logs, tail))).collect()
}

async fn read_rest_ahead(mut logs: Vec<AttemptLog>, tail: Option<u32>) -> Vec<AttemptLog> {
    if let Some(lines) = tail {
        keep_tails(&mut logs, lines).await;
        return logs;
    }
    let streams = logs.iter_mut().take(1).flat_map(|log| &mut log.streams);
    for stream in streams.filter(|stream| stream.ahead.is_none()) {
        stream.ahead = Some(stream.reader.next().await);
    }
    logs
}

/// Prints the attempts of one task, the oldest first. With `follow`, those that still run are not done.
pub(super) async fn print_all(
    mut logs: Vec<AttemptLog>,
    follow: bool,
) -> Result<Vec<AttemptLog>, Failure> {
    for log in &mut logs {
        let printed = log.print(usize::MAX).await;
        if !follow
            || log.attempt.finished_ms.is_some()
            || matches!(printed, Err(Interrupted::Write(_)))
        {
            log.note_unread(printed)?;
            log.finish()?;
        }
    }
    Ok(logs)
}

/// Leaves the last `lines` of each stream over all attempts, and drops the finished ones before them.
async fn keep_tails(logs: &mut Vec<AttemptLog>, lines: u32) {
    let mut left = [lines; 2];
    for at in (0..logs.len()).rev() {
        let log = &mut logs[at];
        let count = if log.format.stream.is_some() { 1 } else { 2 };
        if log.attempt.finished_ms.is_some() && left[..count].iter().all(|left| *left == 0) {
            logs.remove(at);
            continue;
        }
        for (stream, left) in log.streams.iter_mut().zip(&mut left) {
            let tail = read_tail(&mut stream.reader, *left).await;
            let found = tail
                .iter()
                .flat_map(|tail| tail.data.split_inclusive(|byte| *byte == b'\n'))
                .count();
            stream.ahead = Some(tail);
            *left = left.saturating_sub(u32::try_from(found).unwrap_or(u32::MAX));
        }
    }
}

impl AttemptLog {
    pub(super) fn new(client: &Client, attempt: &TaskAttempt, format: Format) -> Self {
        let is_wanted =
            |stream: &Stream| attempt.has_sandbox() && format.stream.is_none_or(|it| it == *stream);
        let streams =
            [Stream::Stdout, Stream::Stderr].into_iter().filter(is_wanted).map(|stream| {
                let json = format.output.json.then(|| attempt.task_id.clone());
                let mut sink = OutputSink::new(stream, json, format.stream.is_some());
                if format.has_prefix {
                    sink = sink.with_prefix(format!("{} | ", attempt.task_id));
                }
                let reader = reader(client, attempt, stream).with_timestamps(format.timestamps);
                StreamLog { reader, sink, ahead: None, has_ended: false }
            });
        let (client, attempt, streams) = (client.clone(), attempt.clone(), streams.collect());
        Self { client, attempt, format, streams, is_done: false, is_unread: false }
    }

    pub(super) const fn attempt(&self) -> &TaskAttempt {
        &self.attempt
    }

    pub(super) const fn is_done(&self) -> bool {
        self.is_done
    }

    pub(super) const fn is_unread(&self) -> bool {
        self.is_unread
    }

    /// Takes the attempt from a newer listing. Returns whether that has it.
    pub(super) fn update(&mut self, listed: Option<&TaskAttempt>) -> bool {
        listed.map(|attempt| self.attempt.clone_from(attempt)).is_some()
    }

    /// Prints what was written since the last call. A task that runs is read again after an error: its agent
    /// may come back.
    pub(super) async fn follow(&mut self) -> Result<(), Failure> {
        let has_end = self.attempt.finished_ms.is_some();
        match self.print(if has_end { usize::MAX } else { MAX_CHUNKS_A_TURN }).await {
            Err(Interrupted::Read(status))
                if !has_end && status.code() != Code::PermissionDenied =>
            {
                return Ok(());
            }
            printed => self.note_unread(printed)?,
        }
        if has_end { self.finish() } else { Ok(()) }
    }

    async fn print(&mut self, max_chunks: usize) -> Result<(), Interrupted> {
        for stream in self.streams.iter_mut().filter(|stream| !stream.has_ended) {
            for _ in 0..max_chunks {
                let piece = match stream.ahead.take() {
                    Some(piece) => piece,
                    None => stream.reader.next().await,
                };
                let piece = piece.map_err(Interrupted::Read)?;
                self.is_unread |= report_gap(&self.attempt.task_id, piece.gap);
                stream.sink.write(&piece.data).map_err(Interrupted::Write)?;
                stream.has_ended = piece.ended;
                if piece.caught_up || piece.ended {
                    break;
                }
            }
        }
        Ok(())
    }

    /// An attempt whose node or sandbox is gone does not hide the others.
    fn note_unread(&mut self, printed: Result<(), Interrupted>) -> Result<(), Failure> {
        match printed {
            Ok(()) => {}
            Err(Interrupted::Write(source)) => return Err(write_failure(source)),
            Err(Interrupted::Read(status)) => {
                let failure = self.client.failure("cannot read it", &status, Subject::Nothing);
                if status.code() == Code::PermissionDenied {
                    return Err(failure);
                }
                output::note(format!(
                    "{} on {}: {failure}",
                    self.attempt.task_id, self.attempt.hostname
                ));
                self.is_unread = true;
            }
        }
        Ok(())
    }

    /// Says how the attempt exited, unless it succeeded: the next lines may be those of another one.
    fn finish(&mut self) -> Result<(), Failure> {
        self.is_done = true;
        for stream in &mut self.streams {
            stream.sink.finish().map_err(write_failure)?;
        }
        if self.attempt.finished_ms.is_some() && self.attempt.state() != TaskState::Finished {
            let text = format!("headroom: {} {}", self.attempt.task_id, self.attempt.description);
            output::note(paint(text, Tone::Faint, self.format.output.color_errors));
        }
        Ok(())
    }
}
