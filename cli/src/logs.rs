//! `headroom logs`: a task's output, or another file in its sandbox.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use clap::Args;
use tonic::{Code, Status};

use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::log::{self, LogReader, OutputSink, POLL, Piece, Stream};
use crate::naming::{self, Found};
use crate::output::{self, Output};
use crate::patience::Patience;

/// Maximum size of the lines that `--tail` keeps in memory.
const TAIL_BYTES: usize = 64 << 20;

/// Print a task's output
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom logs web-3f9a01                 its stdout so far
  headroom logs -f --tail 20 web-3f9a01    the last 20 lines, then all that comes until it ends
  headroom logs --stderr web-3f9a01
  headroom logs --file out/result.csv job > result.csv")]
pub(crate) struct LogsArgs {
    /// The task's id
    #[arg(value_name = "TASK")]
    task: String,
    /// Go on until the task has ended
    #[arg(short, long)]
    pub(crate) follow: bool,
    /// Print standard error instead of standard output
    #[arg(long)]
    stderr: bool,
    /// Print this file instead; its path is relative to the task's sandbox
    #[arg(long, value_name = "PATH", conflicts_with = "stderr")]
    file: Option<String>,
    /// Begin with the last N lines
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u32).range(..=1_000_000))]
    tail: Option<u32>,
    /// The framework's id, where several have a task of that name
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,
}

pub(crate) async fn logs(args: &LogsArgs, client: &Client, output: Output) -> Result<(), Failure> {
    let (stream, file) = args.source(output)?;
    let found = args.started(client, output).await?;
    // Another task may get the name.
    let framework =
        found.as_ref().map_or_else(|| args.framework(), |it| it.task.framework_id.as_str());
    let mut reader = LogReader::new(client, &args.task, framework, file);
    let sink = OutputSink::new(stream, output.json.then(|| args.task.clone()), true);
    let mut printer = Printer { sink, tail: args.tail.map(Tail::new) };
    let (mut patience, mut has_read) = (Patience::default(), false);
    loop {
        let piece = match reader.next().await {
            Ok(piece) => piece,
            Err(status) => {
                let failure = args.unread(&status, found.is_some(), client).await;
                // After a restart, the allocator knows a task again when its agent is back.
                let may_come_back = status.code() == Code::NotFound && has_read;
                let may_come_back = may_come_back || failure.is_temporary();
                if !(args.follow && may_come_back && patience.bears(output)) {
                    return Err(failure);
                }
                tokio::time::sleep(POLL * 10).await;
                continue;
            }
        };
        if has_read {
            note_gap(&piece);
        }
        (patience, has_read) = (Patience::default(), true);
        printer.print(&piece).map_err(write_failure)?;
        if piece.ended || (piece.caught_up && !args.follow) {
            return printer.sink.finish().map_err(write_failure);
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
            (Code::NotFound, false) => naming::unknown(client, "task", &self.task).await,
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
        let (mut patience, mut was_there) = (Patience::default(), false);
        let mut framework = self.framework().to_owned();
        loop {
            match naming::find(client, &self.task, &framework, Duration::ZERO).await {
                Ok(Some(found)) if !found.has_started() => {
                    if !self.follow {
                        let name = &self.task;
                        return Err(unreadable(format!(
                            "{name} has not started; `headroom why {name}` says why, and -f waits"
                        )));
                    }
                    framework = found.task.framework_id;
                    (patience, was_there) = (Patience::default(), true);
                }
                // For a moment, a task that has been launched is in no list.
                Ok(None) if was_there && patience.bears(output) => {}
                Err(failure) if self.follow && failure.is_temporary() && patience.bears(output) => {
                }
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
struct Printer {
    sink: OutputSink,
    tail: Option<Tail>,
}

impl Printer {
    fn print(&mut self, piece: &Piece) -> io::Result<()> {
        match &mut self.tail {
            Some(lines) => lines.push(&piece.data),
            None => self.sink.write(&piece.data)?,
        }
        if (piece.caught_up || piece.ended)
            && let Some(lines) = self.tail.take()
        {
            self.sink.write(&lines.into_bytes())?;
        }
        Ok(())
    }
}

/// Says that output is missing before a piece. Before the first one that is no news: the node keeps
/// the newest part of an output.
pub(crate) fn note_gap(piece: &Piece) {
    if piece.lost_bytes > 0 {
        output::note(format_args!("headroom: {}", log::lost(piece.lost_bytes)));
    }
}

pub(crate) fn write_failure(source: io::Error) -> Failure {
    Failure::Io { action: "cannot write the output", source }
}

/// The last lines of an output that is read from its beginning.
pub(crate) struct Tail {
    wanted: usize,
    /// Complete lines, and possibly an incomplete last one.
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
}

impl Tail {
    pub(crate) fn new(wanted: u32) -> Self {
        Tail { wanted: wanted as usize, lines: VecDeque::new(), bytes: 0 }
    }

    pub(crate) fn push(&mut self, data: &[u8]) {
        for part in data.split_inclusive(|&byte| byte == b'\n') {
            match self.lines.back_mut() {
                Some(last) if !last.ends_with(b"\n") => last.extend_from_slice(part),
                _ => self.lines.push_back(part.to_vec()),
            }
            self.bytes += part.len();
            while self.lines.len() > self.wanted || self.bytes > TAIL_BYTES {
                match self.lines.pop_front() {
                    Some(line) => self.bytes -= line.len(),
                    None => break,
                }
            }
        }
    }

    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.lines.into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn tail(wanted: u32, pieces: &[&str]) -> String {
        let mut tail = Tail::new(wanted);
        pieces.iter().for_each(|piece| tail.push(piece.as_bytes()));
        String::from_utf8(tail.into_bytes()).expect("utf-8")
    }

    #[test]
    fn the_last_lines_though_cut_into_pieces() {
        assert_eq!(tail(2, &["a\nb\nc\n"]), "b\nc\n");
        assert_eq!(tail(2, &["a\nb", "b\nc"]), "bb\nc");
        assert_eq!(tail(0, &["a\nb"]), "");
        assert_eq!(tail(9, &["a\n", "", "b"]), "a\nb");
    }

    proptest! {
        #[test]
        fn as_the_lines_of_the_whole(text in "[ab\n]{0,40}", wanted in 0_u32..6, cut in 0_usize..40) {
            let (first, second) = text.split_at(cut.min(text.len()));
            let lines: Vec<&str> = text.split_inclusive('\n').collect();
            let want = lines[lines.len().saturating_sub(wanted as usize)..].concat();
            prop_assert_eq!(tail(wanted, &[first, second]), want);
        }
    }
}
