//! Copies the output of a task in whole lines, so that those of several tasks in one file are not spliced.

use nix::{
    errno::Errno,
    libc::PIPE_BUF,
    poll::{PollFd, PollFlags, PollTimeout, poll},
};
use std::{
    fs::File,
    io::{self, PipeReader, Read as _, Write as _},
    os::fd::AsFd as _,
};

/// A longer line is written in pieces.
pub(super) const MAX_LINE_BYTES: usize = 64 << 10;

/// What a task has written since its last whole line.
pub(super) struct Lines {
    /// That of `--label`.
    prefix: Option<String>,
    held: Vec<u8>,
}

impl Lines {
    pub(super) const fn new(prefix: Option<String>) -> Self {
        Self { prefix, held: Vec::new() }
    }

    /// Returns what to write now. Empty `data` is the end of the output. A pipe takes each piece at once, unless that is
    /// one long line.
    fn add(&mut self, data: &[u8]) -> Vec<Vec<u8>> {
        self.held.extend(data);
        // Progress bars end no line, and would be held back.
        let is_end = |byte: &u8| *byte == b'\n' || *byte == b'\r' && self.prefix.is_none();
        let whole = self.held.iter().rposition(is_end).map_or(0, |at| at + 1);
        let takes_all = data.is_empty() || self.held.len() - whole >= MAX_LINE_BYTES;
        let ready = if takes_all { self.held.len() } else { whole };
        let prefix = self.prefix.as_deref().unwrap_or_default().as_bytes();
        let mut pieces = Vec::new();
        let mut piece = Vec::new();
        for line in self.held[..ready].split_inclusive(|byte| *byte == b'\n') {
            if !piece.is_empty() && piece.len() + prefix.len() + line.len() >= PIPE_BUF {
                pieces.push(std::mem::take(&mut piece));
            }
            piece.extend(prefix);
            piece.extend(line);
            piece.extend((self.prefix.is_some() && !line.ends_with(b"\n")).then_some(b'\n'));
        }
        pieces.extend(Some(piece).filter(|piece| !piece.is_empty()));
        self.held.drain(..ready);
        pieces
    }
}

/// One output of one task.
pub(super) struct Output {
    pub(super) from: PipeReader,
    pub(super) lines: Lines,
    pub(super) to: File,
}

/// Returns when all pipes have ended, or are empty and `step` is closed: a process that cannot be killed may keep one
/// open. If the reader of an output has left, that is no error, and its tasks get SIGPIPE.
pub(super) fn copy_all(mut copies: Vec<Output>, step: &PipeReader) -> io::Result<()> {
    let mut chunk = vec![0; MAX_LINE_BYTES];
    let mut result = Ok(());
    while !copies.is_empty() {
        // In this order, what was written before the step's end counts.
        let pipes = [step].into_iter().chain(copies.iter().map(|copy| &copy.from));
        let mut polled: Vec<_> =
            pipes.map(|it| PollFd::new(it.as_fd(), PollFlags::POLLIN)).collect();
        match poll(&mut polled, PollTimeout::NONE) {
            Err(Errno::EINTR) => continue,
            polled => polled?,
        };
        let ready: Vec<_> = polled.iter().map(|it| it.any() != Some(false)).collect();
        let is_over = ready[0];
        let mut ready = ready[1..].iter();
        copies.retain_mut(|copy| {
            let length = match ready.next() {
                Some(true) => copy.from.read(&mut chunk).unwrap_or(0),
                _ if is_over => 0,
                _ => return true,
            };
            let pieces = copy.lines.add(&chunk[..length]);
            let written = pieces.iter().try_for_each(|piece| copy.to.write_all(piece));
            let goes_on = written.is_ok() && length > 0;
            if written.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::BrokenPipe) {
                result = written;
            }
            goes_on
        });
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_waits_for_its_end_but_not_beyond_the_limit() {
        let mut lines = Lines::new(None);
        assert_eq!(lines.add(b"one\ntw"), [b"one\n"]);
        assert_eq!(lines.add(b"o\n\r10 %\r20"), [b"two\n\r10 %\r"]);
        assert_eq!(lines.add(&vec![b'x'; MAX_LINE_BYTES]).concat().len(), MAX_LINE_BYTES + 2);
        assert!(lines.add(b"last").is_empty());
        assert_eq!(lines.add(b""), [b"last"]);
    }

    #[test]
    fn each_piece_has_whole_labelled_lines_and_fits_into_a_pipe() {
        let mut lines = Lines::new(Some("3: ".to_owned()));
        let pieces = lines.add(&[b"word\n".repeat(5_000), b"a\rb".to_vec()].concat());
        assert!(pieces.iter().all(|it| it.len() <= PIPE_BUF && it.ends_with(b"\n")));
        assert_eq!(pieces.concat(), b"3: word\n".repeat(5_000));
        assert_eq!(lines.add(b""), [b"3: a\rb\n"]);
    }
}
