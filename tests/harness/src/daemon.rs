//! A child process that writes its output to a file.

use std::{
    fs::{self, File},
    io,
    os::unix::process::{CommandExt as _, ExitStatusExt as _},
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
};

use nix::{
    sys::{
        prctl::set_pdeathsig,
        signal::{Signal, kill},
    },
    unistd::Pid,
};

use crate::{binaries, wait::wait_for};

/// The command for one of the product's programs and its first arguments, such as `headroom agent`. It lacks the
/// variables of this shell that would configure it.
#[must_use]
pub fn program(words: &str) -> Command {
    let mut words = words.split(' ');
    let mut command = Command::new(binaries::find(words.next().unwrap_or_default()));
    command.args(words);
    let vars = std::env::vars_os().map(|(name, _)| name);
    for name in vars.filter(|name| name.to_string_lossy().starts_with("HEADROOM_")) {
        command.env_remove(name);
    }
    command.stdin(Stdio::null());
    command
}

/// The command `outer`, which executes `command` with its arguments and variables.
pub fn wrapped(mut outer: Command, command: &Command) -> Command {
    outer.arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => outer.env(name, value),
            None => outer.env_remove(name),
        };
    }
    outer
}

/// Has the kernel kill the child when the thread that starts it exits.
pub fn die_with_parent(command: &mut Command) {
    // SAFETY: prctl is safe between fork and exec, and allocates nothing.
    unsafe {
        command.pre_exec(|| set_pdeathsig(Signal::SIGKILL).map_err(io::Error::from));
    }
}

/// A running child process. It is killed when this is dropped or the test's thread ends.
#[derive(Debug)]
pub struct Daemon {
    child: Child,
    log: PathBuf,
}

impl Daemon {
    /// Starts the process and appends its output to the file `log`.
    ///
    /// # Panics
    /// The process can't be started.
    #[must_use]
    pub fn start(command: Command, log: &Path) -> Self {
        Self::start_with(command, log, log)
    }

    pub fn start_with(mut command: Command, out: &Path, err: &Path) -> Self {
        let file = |path| File::options().create(true).append(true).open(path).expect("a log");
        command.stdout(file(out)).stderr(file(err));
        die_with_parent(&mut command);
        let child = command.spawn().expect("started");
        Self { child, log: err.to_owned() }
    }

    #[must_use]
    pub fn pid(&self) -> i32 {
        i32::try_from(self.child.id()).unwrap_or(i32::MAX)
    }

    /// The output up to now, with the output of earlier processes that used the same file.
    #[must_use]
    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    pub fn signal(&self, signal: Signal) {
        let _ = kill(Pid::from_raw(self.pid()), signal);
    }

    /// Kills the process and waits until it has ended.
    pub fn kill(mut self) {
        self.end();
    }

    pub fn has_ended(&mut self) -> bool {
        self.child.try_wait().is_ok_and(|status| status.is_some())
    }

    /// Waits until the process ends. Returns its exit code, or 128 plus the signal's number if a
    /// signal ended it.
    ///
    /// # Panics
    /// The process does not end.
    pub fn wait(&mut self) -> i32 {
        let status: ExitStatus =
            wait_for("a daemon's end", || self.child.try_wait().expect("a child"));
        status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0))
    }

    fn end(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        self.end();
        if std::thread::panicking() {
            eprintln!("--- {}\n{}", self.log.display(), self.log());
        }
    }
}
