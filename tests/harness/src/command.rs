//! A run of the command line, with its output and exit code.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::atomic::{AtomicU32, Ordering},
    thread::sleep,
    time::{Duration, Instant},
};

use nix::sys::signal::Signal;

use crate::{Json, daemon::Daemon, wait::PAUSE};

/// The result of a command that has ended.
#[derive(Debug)]
pub struct Done {
    /// Exit code; 128 plus the signal's number if a signal ended the command.
    pub code: i32,
    /// Standard output.
    pub out: String,
    /// Standard error.
    pub err: String,
}

impl Done {
    /// Standard output, parsed as JSON.
    ///
    /// # Panics
    /// The output is not JSON.
    #[must_use]
    pub fn json(&self) -> Json {
        serde_json::from_str(&self.out).unwrap_or_else(|e| panic!("{e}: {self:?}"))
    }
}

/// A running command.
#[derive(Debug)]
pub struct Started {
    daemon: Daemon,
    out: PathBuf,
    err: PathBuf,
}

impl Started {
    /// Starts the command. Its output goes to files in `dir`.
    #[must_use]
    pub fn new(command: Command, dir: &Path) -> Self {
        static COUNTER: AtomicU32 = AtomicU32::new(0);
        let unique = COUNTER.fetch_add(1, Ordering::Relaxed);
        let (out, err) = (dir.join(format!("out-{unique}")), dir.join(format!("err-{unique}")));
        let daemon = Daemon::start_with(command, &out, &err);
        Self { daemon, out, err }
    }

    pub fn signal(&self, signal: Signal) {
        self.daemon.signal(signal);
    }

    /// Standard output up to now.
    #[must_use]
    pub fn out(&self) -> String {
        fs::read_to_string(&self.out).unwrap_or_default()
    }

    /// Standard error up to now.
    #[must_use]
    pub fn err(&self) -> String {
        fs::read_to_string(&self.err).unwrap_or_default()
    }

    /// Whether the command has ended.
    pub fn has_ended(&mut self) -> bool {
        self.daemon.has_ended()
    }

    /// Waits until the command has printed these words on standard output.
    ///
    /// # Panics
    /// It ended before that, or `timeout` has elapsed.
    pub fn wait_for_output(&mut self, words: &str, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        while !self.out().contains(words) {
            let waits = !self.has_ended() && Instant::now() < deadline;
            assert!(waits || self.out().contains(words), "{words:?}: {}{}", self.out(), self.err());
            sleep(PAUSE);
        }
    }

    /// Waits until the command ends, for longer than most commands take.
    #[must_use]
    pub fn done_within(mut self, timeout: Duration) -> Done {
        let deadline = Instant::now() + timeout;
        while !self.has_ended() && Instant::now() < deadline {
            sleep(PAUSE);
        }
        self.done()
    }

    /// Waits until the command ends.
    #[must_use]
    pub fn done(mut self) -> Done {
        let code = self.daemon.wait();
        Done { code, out: self.out(), err: self.err() }
    }
}
