//! Reads a task's stdout or stderr in pieces and writes them to the right output.

mod tail;

use std::io::{self, Write};
use std::time::Duration;

use headroom_proto::jobs::MAX_LOG_READ_BYTES;
use headroom_proto::v1::{ReadLogRequest, ReadLogResponse, ReadLogsRequest};
use serde::Serialize;
use tonic::Status;

use crate::amount;
use crate::client::Client;
use crate::failure::Failure;
use crate::render::output;

pub(crate) use tail::Tail;

/// Pause before the next read if there was no new output.
pub(crate) const POLL: Duration = Duration::from_millis(100);
/// Maximum size of a piece, which is the allocator's limit.
const PIECE_BYTES: u32 = 256 << 10;

/// A longer line is written in pieces if it has a prefix.
const MAX_LINE_BYTES: usize = 8 << 20;

/// A task's stdout or stderr.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stream {
    Stdout,
    Stderr,
}

impl Stream {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Stream::Stdout => "stdout",
            Stream::Stderr => "stderr",
        }
    }
}

/// The output that a read has found missing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Gap {
    /// Just before the piece. It is no longer kept, or only on a node that is away.
    pub(crate) skipped_bytes: u64,
    /// Anywhere in the output. The node's disk was full.
    pub(crate) unwritten_bytes: u64,
}

impl Gap {
    pub(crate) const fn bytes(self) -> u64 {
        self.skipped_bytes + self.unwritten_bytes
    }
}

/// The result of one read.
#[derive(Debug)]
pub(crate) struct Piece {
    pub(crate) data: Vec<u8>,
    pub(crate) gap: Gap,
    /// Whether the piece reached the end of the file. An empty piece alone does not show this for a
    /// busy file, because the allocator delays empty answers until there is output.
    pub(crate) caught_up: bool,
    pub(crate) ended: bool,
}

/// Reads a file in a task's sandbox from its beginning.
#[derive(Debug)]
pub(crate) struct LogReader {
    client: Client,
    task_id: String,
    framework_id: String,
    file: String,
    offset: u64,
    /// The sum of those in its pieces.
    unwritten_bytes: u64,
    /// Empty: the latest start.
    start_id: String,
    no_wait: bool,
    timestamps: bool,
}

impl LogReader {
    /// `file`: an output's name, or a path relative to the sandbox.
    pub(crate) fn new(client: &Client, task_id: &str, framework_id: &str, file: &str) -> Self {
        LogReader {
            client: client.clone(),
            task_id: task_id.into(),
            framework_id: framework_id.into(),
            file: file.into(),
            offset: 0,
            unwritten_bytes: 0,
            start_id: String::new(),
            no_wait: false,
            timestamps: false,
        }
    }

    /// Reads one start of the task, for a caller that polls many.
    pub(crate) fn of_start(self, start_id: &str) -> Self {
        LogReader { start_id: start_id.into(), no_wait: true, ..self }
    }

    /// Waits a moment for more output at its end.
    pub(crate) fn waiting(self) -> Self {
        LogReader { no_wait: false, ..self }
    }

    /// Has each line begin with the time when it was written.
    pub(crate) fn with_timestamps(self, timestamps: bool) -> Self {
        LogReader { timestamps, ..self }
    }

    /// Reads the output since the last call; empty if there is none.
    pub(crate) async fn next(&mut self) -> Result<Piece, Status> {
        let answer = self.client.operator().read_log(self.request(PIECE_BYTES)).await?;
        Ok(self.piece(answer.into_inner(), PIECE_BYTES))
    }

    /// The next piece of each of up to `MAX_LOG_READS` readers, if one call can get it.
    pub(crate) async fn next_of_all(readers: Vec<&mut Self>) -> Vec<Option<Piece>> {
        let Some(client) = readers.first().map(|reader| &reader.client) else { return Vec::new() };
        let reads = readers.iter().map(|reader| reader.request(MAX_LOG_READ_BYTES)).collect();
        // `next` says what is wrong.
        let answer = client.operator().read_logs(ReadLogsRequest { reads }).await;
        let mut chunks = answer.map(|answer| answer.into_inner().chunks).unwrap_or_default();
        let piece = |(at, reader): (u32, &mut Self)| {
            Some(reader.piece(chunks.remove(&at)?, MAX_LOG_READ_BYTES))
        };
        (0..).zip(readers).map(piece).collect()
    }

    fn request(&self, max_bytes: u32) -> ReadLogRequest {
        ReadLogRequest {
            task_id: self.task_id.clone(),
            framework_id: self.framework_id.clone(),
            file: self.file.clone(),
            offset: self.offset,
            max_bytes,
            start_id: self.start_id.clone(),
            no_wait: self.no_wait,
            timestamps: self.timestamps,
        }
    }

    fn piece(&mut self, answer: ReadLogResponse, max_bytes: u32) -> Piece {
        // Without progress, the same piece would be printed forever.
        let next = answer.next_offset.max(self.offset);
        let data = if next > self.offset { answer.data } else { Vec::new() };
        let passed_bytes = (next - self.offset).saturating_sub(data.len() as u64);
        let unwritten_part = if answer.ended { answer.unwritten_bytes } else { 0 };
        let gap = Gap {
            // Timestamps make the data longer, so the offsets alone can hide a gap.
            skipped_bytes: answer.skipped_bytes.max(passed_bytes.saturating_sub(unwritten_part)),
            unwritten_bytes: answer.unwritten_bytes.saturating_sub(self.unwritten_bytes),
        };
        self.offset = next;
        self.unwritten_bytes += gap.unwritten_bytes;
        let caught_up = data.len() < max_bytes as usize;
        Piece { data, gap, caught_up, ended: answer.ended }
    }
}

fn size(bytes: u64) -> String {
    if bytes < 1 << 10 {
        format!("{bytes} bytes")
    } else {
        amount::memory(bytes as f64 / f64::from(1 << 20))
    }
}

/// Says how much of an output its node had deleted before this command read it, or could not store.
pub(crate) fn lost(bytes: u64) -> String {
    format!(
        "{} of the output are lost: the task wrote faster than this command read, or its node's disk was full",
        size(bytes)
    )
}

/// Says what is missing of a task's output. Returns whether anything is.
pub(crate) fn report_gap(task_id: &str, gap: Gap) -> bool {
    if gap.skipped_bytes > 0 {
        output::note(format_args!(
            "headroom: {} of the output of {task_id} are missing before what follows: its node keeps only the newest \
             output, and while the node is away only the last 64 KiB can be read; --tail N asks only for the end",
            size(gap.skipped_bytes)
        ));
    }
    if gap.unwritten_bytes > 0 {
        output::note(format_args!(
            "headroom: {} of the output of {task_id} are lost, because its node's disk was full",
            size(gap.unwritten_bytes)
        ));
    }
    gap.bytes() > 0
}

pub(crate) fn write_failure(source: io::Error) -> Failure {
    Failure::Io { action: "cannot write the output", source }
}

/// The destination of a task's output.
#[derive(Debug)]
pub(crate) struct OutputSink {
    stream: Stream,
    /// The task's id for JSON lines on standard output; none for plain output.
    json: Option<String>,
    /// `logs --stderr` prints stderr on standard output.
    to_stdout: bool,
    /// Stands before each line of plain output, if there are several tasks.
    prefix: Option<String>,
    /// The beginning of a character, or of a line with a prefix, whose rest has not arrived.
    carry: Vec<u8>,
    /// The last line with a prefix ended with `\r`, and `\n` may still follow.
    is_returned: bool,
}

#[derive(Serialize)]
struct OutputLine<'a> {
    event: &'static str,
    task_id: &'a str,
    stream: &'static str,
    text: &'a str,
}

impl OutputSink {
    pub(crate) fn new(stream: Stream, json: Option<String>, to_stdout: bool) -> Self {
        OutputSink { stream, json, to_stdout, prefix: None, carry: Vec::new(), is_returned: false }
    }

    /// Writes whole lines only, each after `prefix`.
    pub(crate) fn with_prefix(self, prefix: String) -> Self {
        OutputSink { prefix: Some(prefix), ..self }
    }

    pub(crate) const fn has_prefix(&self) -> bool {
        self.prefix.is_some()
    }

    pub(crate) fn write(&mut self, data: &[u8]) -> io::Result<()> {
        if data.is_empty() {
            return Ok(());
        }
        let Some(task_id) = &self.json else {
            return match self.prefix.clone() {
                Some(prefix) => self.write_lines(&prefix, data),
                None => self.put(data),
            };
        };
        self.carry.extend_from_slice(data);
        let whole = whole_characters(&self.carry);
        let rest = self.carry.split_off(whole);
        let text = String::from_utf8_lossy(&self.carry);
        write_text(task_id, self.stream, &text)?;
        self.carry = rest;
        Ok(())
    }

    /// Writes the lines that are whole. `\r` ends one too: progress bars have no other end.
    fn write_lines(&mut self, prefix: &str, data: &[u8]) -> io::Result<()> {
        let is_rest = std::mem::take(&mut self.is_returned) && data.starts_with(b"\n");
        self.carry.extend_from_slice(&data[usize::from(is_rest)..]);
        let is_long = self.carry.len() > MAX_LINE_BYTES;
        let whole = self.carry.iter().rposition(is_line_end).map(|at| at + 1);
        let whole = whole.unwrap_or(if is_long { self.carry.len() } else { 0 });
        let rest = self.carry.split_off(whole);
        let lines = std::mem::replace(&mut self.carry, rest);
        self.is_returned = lines.ends_with(b"\r");
        let mut text = if is_rest { b"\n".to_vec() } else { Vec::new() };
        text.extend(with_prefix(prefix, &lines));
        self.put(&text)
    }

    /// Writes the incomplete character at the end of the output.
    pub(crate) fn finish(&mut self) -> io::Result<()> {
        match &self.json {
            _ if self.carry.is_empty() => Ok(()),
            Some(task_id) => {
                write_text(task_id, self.stream, &String::from_utf8_lossy(&self.carry))?;
                self.carry.clear();
                Ok(())
            }
            None => {
                let prefix = self.prefix.as_deref().unwrap_or_default();
                let line = with_prefix(prefix, &std::mem::take(&mut self.carry));
                self.put(&line)
            }
        }
    }

    fn put(&self, data: &[u8]) -> io::Result<()> {
        match self.stream {
            Stream::Stderr if !self.to_stdout => put(io::stderr().lock(), data),
            _ => put(io::stdout().lock(), data),
        }
    }
}

/// Each line after the prefix; the last one gets a line end if it has none.
fn with_prefix(prefix: &str, lines: &[u8]) -> Vec<u8> {
    let (mut text, mut rest) = (Vec::with_capacity(lines.len() + prefix.len()), lines);
    while !rest.is_empty() {
        let end = rest.iter().position(is_line_end).map_or(rest.len(), |at| at + 1);
        let has_both = rest[..end].ends_with(b"\r") && rest[end..].starts_with(b"\n");
        let (line, others) = rest.split_at(end + usize::from(has_both));
        text.extend_from_slice(prefix.as_bytes());
        text.extend_from_slice(line);
        if !line.last().is_some_and(is_line_end) {
            text.push(b'\n');
        }
        rest = others;
    }
    text
}

fn is_line_end(byte: &u8) -> bool {
    matches!(byte, b'\n' | b'\r')
}

fn put(mut to: impl Write, data: &[u8]) -> io::Result<()> {
    to.write_all(data)?;
    to.flush()
}

fn write_text(task_id: &str, stream: Stream, text: &str) -> io::Result<()> {
    if text.is_empty() {
        return Ok(());
    }
    let line = OutputLine { event: "output", task_id, stream: stream.name(), text };
    let mut line = serde_json::to_vec(&line)?;
    line.push(b'\n');
    put(io::stdout().lock(), &line)
}

/// The length of the data without an incomplete UTF-8 character at its end.
fn whole_characters(data: &[u8]) -> usize {
    match std::str::from_utf8(data) {
        Ok(_) => data.len(),
        // Without an error length, the data ends inside a character. Invalid bytes are printed
        // unchanged.
        Err(e) if e.error_len().is_none() => e.valid_up_to(),
        Err(_) => {
            let tail = data.len().saturating_sub(3);
            let start = (tail..data.len()).find(|&i| needs(data[i]) > data.len() - i);
            start.unwrap_or(data.len())
        }
    }
}

/// The length of a character, from its first byte.
fn needs(lead: u8) -> usize {
    match lead {
        0xC2..=0xDF => 2,
        0xE0..=0xEF => 3,
        0xF0..=0xF4 => 4,
        _ => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_character_is_not_cut_in_two() {
        let text = "größe 💡".as_bytes();
        assert_eq!(whole_characters(text), text.len());
        assert_eq!(whole_characters(&text[..text.len() - 1]), text.len() - 4);
        assert_eq!(whole_characters(b"ok\xff"), 3);
        assert_eq!(whole_characters(b"\xffok\xc3"), 3);
        assert_eq!(whole_characters(b""), 0);
    }

    #[test]
    fn a_prefix_stands_before_each_line() {
        assert_eq!(with_prefix("[1] ", b"a\nb\n"), b"[1] a\n[1] b\n");
        assert_eq!(with_prefix("[1] ", b"a\n\nb"), b"[1] a\n[1] \n[1] b\n");
        assert_eq!(with_prefix("[1] ", b""), b"");
        assert_eq!(with_prefix("[1] ", b"5%\r6%\r\nend"), b"[1] 5%\r[1] 6%\r\n[1] end\n");
    }

    proptest! {
        #[test]
        fn at_most_three_bytes_are_kept_back(data in proptest::collection::vec(any::<u8>(), 0..64)) {
            prop_assert!(data.len() - whole_characters(&data) <= 3);
        }

        #[test]
        fn text_cut_anywhere_is_whole_again(text in "\\PC{0,32}", cut in 0_usize..128) {
            let bytes = text.as_bytes();
            let (first, second) = bytes.split_at(cut.min(bytes.len()));
            let whole = whole_characters(first);
            let mut joined = String::from_utf8_lossy(&first[..whole]).into_owned();
            let rest = [&first[whole..], second].concat();
            joined.push_str(&String::from_utf8_lossy(&rest));
            prop_assert_eq!(joined, text);
        }
    }
}
