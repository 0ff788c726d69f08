//! Connects a process of the node with a caller, by pipes or by a terminal.

use crate::runtime::exec_streams::{Caller, Outputs, PIECE_BYTES, columns_and_rows};
use crate::sys::file::{open_terminal, resize_terminal};
use headroom_proto::v1::{TerminalSize, exec_output::Output};
use headroom_server::children;
use nix::{
    sys::signal::{Signal, killpg},
    unistd::Pid,
};
use std::{
    io,
    os::{fd::OwnedFd, unix::process::ExitStatusExt as _},
    path::PathBuf,
    process::Stdio,
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _},
    net::unix::pipe,
    process::Command,
    sync::watch,
    time::sleep,
};

/// What a command leaves running may keep its output open. The call ends when that is quiet for so long.
const QUIET: Duration = Duration::from_millis(200);
/// What a shell adds to a signal's number.
const SIGNALLED: i32 = 128;

/// The agent's ends of a process's streams.
struct Streams {
    stdin: pipe::Sender,
    stdout: pipe::Receiver,
    stderr: Option<pipe::Receiver>,
    terminal: Option<OwnedFd>,
}

pub(super) struct Terminal {
    pub(super) size: TerminalSize,
    /// An isolated task has its own.
    pub(super) multiplexer: PathBuf,
}

/// Returns the exit code.
pub(super) async fn run(
    command: std::process::Command,
    terminal: Option<Terminal>,
    caller: &mut Caller,
) -> Result<i32, String> {
    attend(command.into(), terminal, caller)
        .await
        .map_err(|error| format!("the node could not run it: {error}"))
}

async fn attend(
    mut command: Command,
    terminal: Option<Terminal>,
    caller: &mut Caller,
) -> io::Result<i32> {
    let Streams { stdin, stdout, stderr, terminal } = match terminal {
        Some(terminal) => with_terminal(&mut command, &terminal)?,
        None => with_pipes(&mut command)?,
    };
    let mut child = command.kill_on_drop(true).spawn()?;
    // It has the process's ends of the streams.
    drop(command);
    let (ended, has_ended) = watch::channel(false);
    let Caller { input, output } = caller;
    let finish = async {
        let wait = async { (child.wait().await, ended.send_replace(true)).0 };
        let errors = async { pump(stderr?, Output::Stderr, output, has_ended.clone()).await };
        tokio::join!(wait, pump(stdout, Output::Stdout, output, has_ended.clone()), errors).0
    };
    let resize = |size| {
        terminal.iter().for_each(|terminal| resize(terminal, size));
        std::future::ready(())
    };
    let status = tokio::select! {
        status = finish => Some(status?),
        () = input.feed(stdin, resize) => None,
    };
    // While nobody has waited for it, its number is no other process's.
    if let Some(pid) = child.id().and_then(|pid| i32::try_from(pid).ok()) {
        // In an isolated task, the command is its child.
        for leader in children::of(pid).into_iter().chain([pid]) {
            let _ = killpg(Pid::from_raw(leader), Signal::SIGKILL);
        }
    }
    let status = status.ok_or(io::ErrorKind::ConnectionAborted)?;
    Ok(status.code().unwrap_or(SIGNALLED + status.signal().unwrap_or_default()))
}

/// Copies one output to its end. A terminal ends with an error.
async fn pump(
    mut from: impl AsyncRead + Unpin,
    kind: fn(Vec<u8>) -> Output,
    to: &Outputs,
    mut has_ended: watch::Receiver<bool>,
) -> Option<()> {
    loop {
        let mut piece = Vec::with_capacity(PIECE_BYTES);
        let quiet = async {
            let _ = has_ended.wait_for(|has_ended| *has_ended).await;
            sleep(QUIET).await;
        };
        tokio::select! {
            biased;
            read = from.read_buf(&mut piece) => read.ok().filter(|length| *length > 0)?,
            () = quiet => return None,
        };
        to.send(kind(piece)).await;
    }
}

fn with_pipes(command: &mut Command) -> io::Result<Streams> {
    let ((stdin, input), (output, stdout), (errors, stderr)) =
        (pipe::pipe()?, pipe::pipe()?, pipe::pipe()?);
    command.stdin(Stdio::from(input.into_blocking_fd()?));
    command.stdout(output.into_blocking_fd()?).stderr(errors.into_blocking_fd()?);
    Ok(Streams { stdin, stdout, stderr: Some(stderr), terminal: None })
}

fn with_terminal(command: &mut Command, terminal: &Terminal) -> io::Result<Streams> {
    let (master, slave) = open_terminal(&terminal.multiplexer)?;
    command.stdin(slave.try_clone()?).stdout(slave.try_clone()?).stderr(slave);
    resize(&master, terminal.size);
    Ok(Streams {
        stdin: pipe::Sender::from_owned_fd_unchecked(master.try_clone()?)?,
        stdout: pipe::Receiver::from_owned_fd_unchecked(master.try_clone()?)?,
        stderr: None,
        terminal: Some(master),
    })
}

fn resize(terminal: &OwnedFd, size: TerminalSize) {
    let (columns, rows) = columns_and_rows(size);
    resize_terminal(terminal, columns, rows);
}
