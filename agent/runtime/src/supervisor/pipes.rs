//! The pipes for a task's output.
//!
//! A file that the task writes itself can grow by gigabytes before anyone notices. Data from a pipe
//! can be rotated at every byte. An idle task costs nothing, because its supervisor sleeps until
//! there is output.

use std::io::{self, Write as _};
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::thread::sleep;
use std::time::{Duration, Instant};

use headroom_linux::log_line;
use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::unistd::{Gid, Uid, fchown, pipe2, read};

use crate::outputs::{Output, Outputs};

/// The default capacity of a pipe.
const BUFFER_BYTES: usize = 64 << 10;
const FIRST_BYTES: usize = 1 << 10;
/// Limit on copying, because its CPU time counts for no task: 100 MiB/s. The task waits meanwhile.
const WINDOW: Duration = Duration::from_millis(10);
const WINDOW_BYTES: usize = 1 << 20;
/// The maximum capacity of a pipe (/proc/sys/fs/pipe-max-size by default), and so the maximum rest
/// after its last writer has ended.
const LAST_BYTES: usize = 1 << 20;

/// Pause between attempts to write output to a full disk.
const FULL_DISK_PAUSE: Duration = Duration::from_millis(250);
/// The exit of a successful task waits so long for space for its output.
const FULL_DISK_TIMEOUT: Duration = Duration::from_secs(10);

/// So much of the end of each output is kept, for a hint about a failure.
const TAIL_BYTES: usize = 2 << 10;

/// The pipes of a task's two outputs.
#[derive(Debug)]
pub(super) struct Pipes {
    stdout: Pipe,
    stderr: Pipe,
    buffer: Vec<u8>,
    window: Instant,
    /// Number of bytes copied since `window`.
    copied: usize,
}

#[derive(Debug)]
struct Pipe {
    reader: OwnedFd,
    /// Kept open, so that the reader never sees the end of the pipe.
    writer: OwnedFd,
    output: Output,
    is_full: bool,
    tail: Vec<u8>,
}

impl Pipes {
    /// Creates pipes into `outputs`, for a task with the user `owner`.
    pub(super) fn new(outputs: Outputs, owner: Option<(Uid, Gid)>) -> io::Result<Pipes> {
        let Outputs { stdout, stderr } = outputs;
        Ok(Pipes {
            stdout: Pipe::new(stdout, owner)?,
            stderr: Pipe::new(stderr, owner)?,
            buffer: vec![0; FIRST_BYTES],
            window: Instant::now(),
            copied: 0,
        })
    }

    /// The ends for the task: standard output and standard error.
    pub(super) fn writers(&self) -> [BorrowedFd<'_>; 2] {
        [self.stdout.writer.as_fd(), self.stderr.writer.as_fd()]
    }

    /// Where the task's standard error ends up.
    pub(super) const fn stderr(&self) -> &Output {
        &self.stderr.output
    }

    /// As [`Output::keep`].
    pub(super) fn keep(&self) {
        [&self.stdout, &self.stderr].into_iter().for_each(|pipe| pipe.output.keep());
    }

    /// The descriptors to poll.
    pub(super) fn readers(&self) -> [BorrowedFd<'_>; 2] {
        [self.stdout.reader.as_fd(), self.stderr.reader.as_fd()]
    }

    /// The end of the current pause in copying, if there is one.
    pub(super) fn paused_until(&mut self) -> Option<Instant> {
        if self.window.elapsed() >= WINDOW {
            (self.window, self.copied) = (Instant::now(), 0);
        }
        let paced = self.stdout.output.paused_until().max(self.stderr.output.paused_until());
        (self.copied >= WINDOW_BYTES).then(|| self.window + WINDOW).max(paced)
    }

    /// The end of the task's standard error, or of its standard output if it has only that.
    pub(super) fn last_errors(&self, one_output: bool) -> (String, &Output) {
        let pipe = if one_output { &self.stdout } else { &self.stderr };
        (String::from_utf8_lossy(&pipe.tail).into_owned(), &pipe.output)
    }

    /// Copies available data, at most one buffer for each output. Returns the number of bytes.
    pub(super) fn copy(&mut self) -> usize {
        let copied = self.stdout.copy(&mut self.buffer) + self.stderr.copy(&mut self.buffer);
        // Most tasks write little, and each page of the buffer would stay with their supervisors.
        if copied >= self.buffer.len() {
            self.buffer.resize(BUFFER_BYTES, 0);
        }
        self.copied += copied;
        copied
    }

    /// Writes what a full disk has refused earlier. Returns when to try again, if it still does.
    pub(super) fn write_backlog(&self) -> Option<Instant> {
        let written = [&self.stdout, &self.stderr].map(|pipe| pipe.output.write_backlog());
        written.contains(&false).then(|| Instant::now() + FULL_DISK_PAUSE)
    }

    /// Copies the rest, and waits for a while if the disk has no space for it.
    pub(super) fn finish_when_writable(&mut self) {
        self.finish();
        let deadline = Instant::now() + FULL_DISK_TIMEOUT;
        while self.write_backlog().is_some_and(|retry_at| retry_at < deadline) {
            sleep(FULL_DISK_PAUSE);
        }
    }

    /// Copies the rest, and closes the outputs.
    pub(super) fn close(mut self) {
        self.finish();
        [&self.stdout, &self.stderr].into_iter().for_each(|pipe| pipe.output.finish());
    }

    /// Copies the rest after the task's processes have ended.
    pub(super) fn finish(&mut self) {
        let mut rest = 0;
        // Another process can have the pipe and write forever.
        while rest <= 2 * LAST_BYTES {
            match self.copy() {
                0 => return,
                copied => rest += copied,
            }
        }
    }
}

impl Pipe {
    fn new(output: Output, owner: Option<(Uid, Gid)>) -> io::Result<Pipe> {
        let (reader, writer) = pipe2(OFlag::O_CLOEXEC)?;
        fcntl(&reader, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        if let Some((uid, gid)) = owner {
            // The task can then open /dev/stdout.
            fchown(&writer, Some(uid), Some(gid))?;
        }
        Ok(Pipe { reader, writer, output, is_full: false, tail: Vec::new() })
    }

    fn copy(&mut self, buffer: &mut [u8]) -> usize {
        let length = match read(&self.reader, buffer) {
            Ok(length) => length,
            Err(Errno::EAGAIN | Errno::EINTR) => return 0,
            Err(error) => {
                log_line!("lost output of the task: {error}");
                return 0;
            }
        };
        self.tail.extend(&buffer[length.saturating_sub(TAIL_BYTES)..length]);
        self.tail.drain(..self.tail.len().saturating_sub(TAIL_BYTES));
        // With a full disk, only output is lost.
        let written = (&self.output).write_all(&buffer[..length]);
        if let Err(error) = &written
            && !self.is_full
        {
            log_line!("lost output of the task: {error}");
        }
        self.is_full = written.is_err();
        length
    }
}
