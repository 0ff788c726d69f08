//! A command in a job that runs, with this process's streams. The job [holds it](crate::node::session), and the channel of
//! `headroom exec` carries its [messages](crate::session_link).
//!
//! | what may fail | what follows |
//! |---|---|
//! | the allocator, the agent or the network | the command goes on until its output fills the window; this process connects again |
//! | they, before the session's name is known | another session is started; the first never gets a command, and exits with the job |
//! | this process | its job is cancelled, or [a watchdog](Session::hang_up_at_exit) hangs up, which kills the command |
//! | this process's machine | the command goes on, at most as long as the job |
//! | the holder | the command loses its streams, and this process says so |
//! | the job's node, or the job is requeued | the next start has no such session, so the command never runs twice |

use crate::{
    cluster::Cluster,
    error::{Error, note},
    node,
    session_link::{Link, Sent, hang_up_frame},
};
use headroom_client::{
    exit_code,
    terminal::{self, RawMode},
};
use headroom_proto::v1::{
    ExecCommand, ExecInput, ExecOutput, ExecStart, exec_input::Input, exec_output::Output,
    exec_start::Action,
};
use headroom_server::exec_process::PIECE_BYTES;
use nix::{sys::signal::Signal, unistd::setsid};
use std::{
    convert::Infallible,
    env,
    ffi::OsString,
    future::pending,
    io::{self, ErrorKind},
    process::Stdio,
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    process::{ChildStdin, Command},
    signal::unix::{SignalKind, signal},
    sync::mpsc,
    time::{sleep, timeout},
};

/// Followed by the framework, the task and the name of a session.
pub(crate) const WATCHDOG: &str = "watch-session";
const WATCHDOG_TIMEOUT: Duration = Duration::from_secs(600);
const PAUSE: Duration = Duration::from_millis(500);
/// A daemon that stops can refuse a call that its successor takes.
const MAX_REFUSALS: u32 = 2;

type ClientLink = Link<ExecInput, ExecOutput>;

/// Repeats a call to a task for as long as the allocator or its agent is away.
pub(crate) async fn persist<T>(
    mut call: impl AsyncFnMut() -> Result<T, Error>,
) -> Result<T, Error> {
    let mut refusals = 0;
    loop {
        match call().await {
            Err(Error::Unreachable(_) | Error::ConnectionBroke) => refusals = 0,
            Err(_) if refusals < MAX_REFUSALS => refusals += 1,
            done => return done,
        }
        sleep(PAUSE).await;
    }
}

pub(crate) struct Session<'a> {
    cluster: &'a Cluster,
    framework: &'a str,
    task: &'a str,
    name: String,
}

impl<'a> Session<'a> {
    pub(crate) async fn start(
        cluster: &'a Cluster,
        framework: &'a str,
        task: &'a str,
    ) -> Result<Self, Error> {
        let start = async || {
            let command = node::command(node::START_SESSION, []);
            cluster.exec(framework, task, command, mpsc::channel(1).1).await
        };
        let name = String::from_utf8_lossy(&persist(start).await?).into_owned();
        Ok(Self { cluster, framework, task, name })
    }

    /// Starts a process that hangs up when the result is closed, which also SIGKILL does.
    pub(crate) fn hang_up_at_exit(&self) -> Result<Option<ChildStdin>, Error> {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("headroom").args(["slurm", WATCHDOG, self.framework, self.task, &self.name]);
        let child =
            command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        Ok(child.map_err(Error::io("cannot start a watchdog"))?.stdin)
    }

    /// `argv` is for [`node::ENTER`]. `own_name` is that of this command. Returns the exit code.
    pub(crate) async fn run(
        &self,
        argv: Vec<String>,
        has_terminal: bool,
        own_name: &str,
    ) -> Result<u8, Error> {
        let link = ClientLink::new();
        let term = env::var("TERM").unwrap_or_default();
        let command = ExecCommand { argv, terminal: has_terminal.then(terminal::size), term };
        let start = ExecStart { action: Some(Action::Command(command)), ..ExecStart::default() };
        send(&link, Input::Start(start)).await;
        tokio::select! {
            code = write_outputs(&link) => code,
            Err(error) = self.stay_connected(&link, has_terminal, own_name) => Err(error),
            never = send_input(&link, has_terminal) => match never {},
            Err(error) = send_sizes(&link), if has_terminal => Err(error),
        }
    }

    async fn stay_connected(
        &self,
        link: &ClientLink,
        has_terminal: bool,
        own_name: &str,
    ) -> Result<Infallible, Error> {
        let mut is_waiting = false;
        let connect = async || {
            let mut raw_mode = None;
            let mut has_connected = false;
            let on_data = || {
                if std::mem::take(&mut is_waiting) {
                    note(&format!("{own_name}: connected again"));
                }
                if has_terminal && !has_connected {
                    raw_mode = RawMode::enable();
                }
                has_connected = true;
            };
            let closed = self.connect(link, on_data).await;
            // Ctrl-C must work while the job cannot be reached.
            drop(raw_mode);
            match closed {
                _ if has_connected => Err(Error::ConnectionBroke),
                Err(error @ Error::Unreachable(_)) if !is_waiting => {
                    is_waiting = true;
                    note(&format!(
                        "{own_name}: the job cannot be reached; waiting for it, Ctrl-C gives up"
                    ));
                    Err(error)
                }
                closed => closed.and(Err(Error::ConnectionBroke)),
            }
        };
        persist(connect).await
    }

    /// Returns when the connection has closed.
    async fn connect(&self, link: &ClientLink, mut on_data: impl FnMut()) -> Result<(), Error> {
        let (frames, input) = mpsc::channel(1);
        let write = async {
            let mut sent = Sent::default();
            while frames.send(Input::Data(link.next_frame(&mut sent).await)).await.is_ok() {}
            pending().await
        };
        let mut unread = Vec::new();
        let read = |mut data: Vec<u8>| {
            on_data();
            unread.append(&mut data);
            Ok(link.accept(&mut unread)?)
        };
        tokio::select! {
            closed = self.attach(input, read) => closed,
            never = write => never,
        }
    }

    async fn attach(
        &self,
        input: mpsc::Receiver<Input>,
        read: impl FnMut(Vec<u8>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let command = node::command(node::ATTACH_SESSION, [self.name.clone()]);
        self.cluster.exec_streaming(self.framework, self.task, command, input, read).await
    }

    async fn hang_up(&self) -> Result<(), Error> {
        let (frames, input) = mpsc::channel(1);
        let _ = frames.try_send(Input::Data(hang_up_frame()));
        self.attach(input, |_| Ok(())).await
    }
}

/// The process of [`Session::hang_up_at_exit`].
pub(crate) async fn hang_up_after_parent(
    cluster: &Cluster,
    arguments: &[OsString],
) -> Result<u8, Error> {
    let words = Vec::from_iter(arguments.iter().filter_map(|word| word.to_str()));
    let [framework, task, name] = words[..] else {
        return Err(Error::Usage("needs a framework, a task and a session".into()));
    };
    // The signals for its parent are not for it.
    let _ = setsid();
    let _ignored = signal(SignalKind::terminate());
    let _ = tokio::io::stdin().read_u8().await;
    let session = Session { cluster, framework, task, name: name.to_owned() };
    let done = timeout(WATCHDOG_TIMEOUT, persist(async || session.hang_up().await)).await;
    done.unwrap_or(Err(Error::ConnectionBroke)).map(|()| 0)
}

async fn send(link: &ClientLink, input: Input) {
    link.send(ExecInput { input: Some(input) }).await;
}

async fn send_input(link: &ClientLink, has_terminal: bool) -> Infallible {
    let mut stdin = tokio::io::stdin();
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        match stdin.read(&mut piece).await {
            Ok(length @ 1..) => send(link, Input::Data(piece[..length].to_vec())).await,
            // Ctrl-D between two connections does not close a terminal.
            Ok(0) if has_terminal => sleep(PAUSE).await,
            _ => break,
        }
    }
    send(link, Input::Closed(true)).await;
    pending().await
}

async fn send_sizes(link: &ClientLink) -> Result<(), Error> {
    let changes = signal(SignalKind::window_change());
    let mut changes = changes.map_err(Error::io("cannot handle signals"))?;
    while changes.recv().await.is_some() {
        send(link, Input::Resized(terminal::size())).await;
    }
    Ok(())
}

/// Returns the command's exit code.
async fn write_outputs(link: &ClientLink) -> Result<u8, Error> {
    let mut stdout = tokio::io::stdout();
    let mut stderr = tokio::io::stderr();
    loop {
        let written = match link.receive().await?.output {
            Some(Output::Stdout(data)) => write(&mut stdout, &data).await,
            Some(Output::Stderr(data)) => write(&mut stderr, &data).await,
            Some(Output::ExitCode(code)) => return Ok(exit_code::of_exit(code)),
            Some(Output::Error(message)) => return Err(Error::Failed(message)),
            Some(Output::Ticket(_)) | None => Ok(()),
        };
        match written {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => {
                return Ok(exit_code::of_signal(Signal::SIGPIPE as i32));
            }
            written => written.map_err(Error::io("cannot write the output"))?,
        }
    }
}

async fn write(to: &mut (impl AsyncWrite + Unpin), data: &[u8]) -> io::Result<()> {
    to.write_all(data).await?;
    to.flush().await
}
