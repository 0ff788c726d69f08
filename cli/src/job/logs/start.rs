//! The output of one start of a task.

use headroom_proto::v1::{TaskStart, TaskState, TaskStatus};
use tonic::Status;

use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::log::{LogReader, OutputSink, Stream};
use crate::logs::{Tail, note_gap, write_failure};
use crate::output::{self, Output, Tone, paint};
use crate::run::ending;
use crate::state;

/// Maximum number of chunks that are read of one stream while others wait for their turn.
const MAX_CHUNKS_A_TURN: usize = 16;

/// How output is printed.
#[derive(Clone, Copy)]
pub(super) struct Format {
    pub(super) output: Output,
    pub(super) only_stderr: bool,
    /// Each line begins with its task's ID.
    pub(super) has_prefix: bool,
}

/// The streams of one start.
pub(super) struct StartLog {
    client: Client,
    start: TaskStart,
    format: Format,
    streams: Vec<StreamLog>,
    is_done: bool,
}

struct StreamLog {
    reader: LogReader,
    sink: OutputSink,
    /// What `--tail` has left of the output so far.
    tail: Vec<u8>,
    has_read: bool,
    has_ended: bool,
}

/// Why a stream was not printed to its end.
enum Interrupted {
    Read(Status),
    Write(std::io::Error),
}

pub(super) fn reader(
    client: &Client,
    framework_id: &str,
    start: &TaskStart,
    stream: Stream,
) -> LogReader {
    LogReader::new(client, &start.task_id, framework_id, stream.name()).of_start(&start.start_id)
}

/// Reads all that there is now, and keeps the last lines.
pub(super) async fn read_tail(reader: &mut LogReader, lines: u32) -> Result<Vec<u8>, Status> {
    let mut tail = Tail::new(lines);
    loop {
        let piece = reader.next().await?;
        tail.push(&piece.data);
        if piece.caught_up || piece.ended {
            return Ok(tail.into_bytes());
        }
    }
}

/// Prints the starts of one task, the oldest first. With `follow`, returns those that still run.
pub(super) async fn print_all(
    mut logs: Vec<StartLog>,
    tail: Option<u32>,
    follow: bool,
) -> Result<Vec<StartLog>, Failure> {
    if let Some(lines) = tail {
        keep_tails(&mut logs, lines).await;
    }
    for log in &mut logs {
        let printed = log.print(usize::MAX).await;
        log.note_unread(printed)?;
        if !follow || log.start.end.is_some() {
            log.finish()?;
        }
    }
    logs.retain(|log| !log.is_done);
    Ok(logs)
}

/// Leaves the last `lines` of each stream over all starts, and drops the ended starts before them.
async fn keep_tails(logs: &mut Vec<StartLog>, lines: u32) {
    let mut left = [lines; 2];
    for at in (0..logs.len()).rev() {
        let log = &mut logs[at];
        let count = if log.format.only_stderr { 1 } else { 2 };
        if log.start.end.is_some() && left[..count].iter().all(|left| *left == 0) {
            logs.remove(at);
            continue;
        }
        for (stream, left) in log.streams.iter_mut().zip(&mut left) {
            // Printing meets the same error, and reports it.
            stream.tail = read_tail(&mut stream.reader, *left).await.unwrap_or_default();
            let found = stream.tail.split_inclusive(|byte| *byte == b'\n').count();
            *left = left.saturating_sub(u32::try_from(found).unwrap_or(u32::MAX));
        }
    }
}

impl StartLog {
    pub(super) fn new(
        client: &Client,
        framework_id: &str,
        start: &TaskStart,
        format: Format,
    ) -> Self {
        let streams = [Stream::Stdout, Stream::Stderr].into_iter().filter(|stream| {
            start.has_output && (*stream == Stream::Stderr || !format.only_stderr)
        });
        let streams = streams.map(|stream| {
            let json = format.output.json.then(|| start.task_id.clone());
            let mut sink = OutputSink::new(stream, json, format.only_stderr);
            if format.has_prefix {
                sink = sink.with_prefix(format!("{} | ", start.task_id));
            }
            let reader = reader(client, framework_id, start, stream);
            StreamLog { reader, sink, tail: Vec::new(), has_read: false, has_ended: false }
        });
        let streams = streams.collect();
        Self { client: client.clone(), start: start.clone(), format, streams, is_done: false }
    }

    pub(super) const fn is_done(&self) -> bool {
        self.is_done
    }

    /// Takes the end from a newer listing. Returns whether that has this start.
    pub(super) fn update(&mut self, starts: &[TaskStart]) -> bool {
        let listed = starts.iter().find(|start| start.start_id == self.start.start_id);
        listed.map(|start| self.start.end.clone_from(&start.end)).is_some()
    }

    /// Prints what was written since the last call. A task that runs is read again after an error: its agent
    /// may come back.
    pub(super) async fn follow(&mut self) -> Result<(), Failure> {
        let has_end = self.start.end.is_some();
        match self.print(if has_end { usize::MAX } else { MAX_CHUNKS_A_TURN }).await {
            Err(Interrupted::Read(_)) if !has_end => return Ok(()),
            printed => self.note_unread(printed)?,
        }
        // An older allocator lists no ends.
        let is_read = self.start.start_id.is_empty() && self.streams.iter().all(|it| it.has_ended);
        if has_end || is_read { self.finish() } else { Ok(()) }
    }

    async fn print(&mut self, max_chunks: usize) -> Result<(), Interrupted> {
        for stream in self.streams.iter_mut().filter(|stream| !stream.has_ended) {
            stream.sink.write(&std::mem::take(&mut stream.tail)).map_err(Interrupted::Write)?;
            for _ in 0..max_chunks {
                let piece = stream.reader.next().await.map_err(Interrupted::Read)?;
                if std::mem::replace(&mut stream.has_read, true) {
                    note_gap(&piece);
                }
                stream.sink.write(&piece.data).map_err(Interrupted::Write)?;
                stream.has_ended = piece.ended;
                if piece.caught_up || piece.ended {
                    break;
                }
            }
        }
        Ok(())
    }

    /// A start whose node or sandbox is gone does not hide the others.
    fn note_unread(&self, printed: Result<(), Interrupted>) -> Result<(), Failure> {
        match printed {
            Ok(()) => {}
            Err(Interrupted::Write(source)) => return Err(write_failure(source)),
            Err(Interrupted::Read(status)) => {
                let failure = self.client.failure("cannot read it", &status, Subject::Nothing);
                output::note(format!("{}: {failure}", self.start.task_id));
            }
        }
        Ok(())
    }

    /// Says how the start ended, unless it succeeded: the next lines may be those of another start.
    fn finish(&mut self) -> Result<(), Failure> {
        self.is_done = true;
        for stream in &mut self.streams {
            stream.sink.finish().map_err(write_failure)?;
        }
        if let Some(end) = self.start.end.as_ref().filter(|it| it.state() != TaskState::Finished) {
            let text = format!("headroom: {}{}", self.start.task_id, describe(end));
            output::note(paint(text, Tone::Faint, self.format.output.color_errors));
        }
        Ok(())
    }
}

/// What follows the task's ID.
fn describe(end: &TaskStatus) -> String {
    let ending = ending::of(end, false);
    match &ending.message {
        Some(message) => format!(": {message}"),
        None => format!(" {}{}", state::state_word(end.state), ending.how()),
    }
}
