//! A command in a job that runs, with this process's streams. The job [holds it](crate::node::session), and the channel of
//! `headroom exec` carries its [messages](crate::session_link).
//!
//! | what may fail | what follows |
//! |---|---|
//! | the allocator, the agent or the network | the command goes on until its output fills the window; this process connects again |
//! | they, while the session starts | the repeated call finds its holder, or starts one |
//! | this process | its job is cancelled, or [a watchdog](Session::hang_up_at_exit) hangs up, which kills the command |
//! | this process's machine | the command goes on, at most as long as the job |
//! | the holder | the command loses its streams, and this process says so |
//! | the job's node, or the job is requeued | the next start has no such session, so the command never runs twice |

use crate::{
    cluster::Cluster,
    error::{Error, note},
    node,
    owned_job::Signals,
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
use nix::{
    sys::signal::{SigSet, Signal},
    unistd::setsid,
};
use std::{
    cell::Cell,
    convert::Infallible,
    env,
    ffi::OsString,
    future::pending,
    io::{self, ErrorKind, IsTerminal as _, Read as _},
    pin::pin,
    process::Stdio,
    thread,
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    process::{ChildStdin, Command},
    signal::unix::{SignalKind, signal},
    sync::mpsc,
    time::{sleep, timeout},
};
use uuid::Uuid;

/// Followed by the framework, the task and the name of a session.
pub(crate) const WATCHDOG: &str = "watch-session";
const WATCHDOG_TIMEOUT: Duration = Duration::from_secs(3_600);
/// For a command that has got SIGTERM. Slurm's `KillWait` has this default.
const GRACE_PERIOD: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(500);
/// A daemon that stops can refuse a call that its successor takes.
const MAX_REFUSALS: u32 = 2;

type ClientLink = Link<ExecInput, ExecOutput>;

pub(crate) struct Session<'a> {
    cluster: &'a Cluster,
    framework: &'a str,
    task: &'a str,
    name: String,
    /// This process's, for its notes.
    command: &'a str,
    link: ClientLink,
    is_waiting: Cell<bool>,
}

impl<'a> Session<'a> {
    pub(crate) fn new(
        cluster: &'a Cluster,
        framework: &'a str,
        task: &'a str,
        command: &'a str,
    ) -> Self {
        let name = format!("session-{}", Uuid::new_v4().simple());
        Self {
            cluster,
            framework,
            task,
            name,
            command,
            link: Link::new(),
            is_waiting: Cell::new(false),
        }
    }

    /// Repeats a call to the task for as long as the allocator or its agent is away.
    pub(crate) async fn persist<T>(
        &self,
        call: impl AsyncFn() -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut refusals = 0;
        loop {
            match call().await {
                Err(Error::Unreachable(cause)) => {
                    refusals = 0;
                    if !self.is_waiting.replace(true) {
                        let command = self.command;
                        note(&format!("{command}: the job cannot be reached: {cause}"));
                        note(&format!("{command}: waiting for it; Ctrl-C gives up"));
                    }
                }
                Err(Error::ConnectionBroke) => refusals = 0,
                Err(_) if refusals < MAX_REFUSALS => refusals += 1,
                done => return done,
            }
            sleep(PAUSE).await;
        }
    }

    /// Starts a process that hangs up when the result is closed, which also SIGKILL does.
    pub(crate) fn hang_up_at_exit(&self) -> Result<Option<ChildStdin>, Error> {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("headroom").args(["slurm", WATCHDOG, self.framework, self.task, &self.name]);
        let child =
            command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        Ok(child.map_err(Error::io("cannot start a watchdog"))?.stdin)
    }

    /// `argv` is for [`node::ENTER`]. Returns the exit code, or [`Error::Exit`] after a signal.
    pub(crate) async fn run(
        &self,
        argv: Vec<String>,
        has_terminal: bool,
        signals: &mut Signals,
    ) -> Result<u8, Error> {
        let mut running = pin!(self.run_to_end(argv, has_terminal));
        let done = signals.interrupt(&mut running).await;
        // A shell ignores SIGTERM.
        if matches!(done, Err(Error::Exit(_))) && !has_terminal && !self.is_waiting.get() {
            self.link.terminate();
            let _ = timeout(GRACE_PERIOD, signals.interrupt(running)).await;
        }
        done
    }

    /// The same for a caller that handles signals itself.
    pub(crate) async fn run_to_end(
        &self,
        argv: Vec<String>,
        has_terminal: bool,
    ) -> Result<u8, Error> {
        let start_holder = async || {
            let command = node::command(node::START_SESSION, [self.name.clone()]);
            self.cluster.exec(self.framework, self.task, command, mpsc::channel(1).1).await
        };
        self.persist(start_holder).await?;
        let link = &self.link;
        let term = env::var("TERM").unwrap_or_default();
        let command = ExecCommand { argv, terminal: has_terminal.then(terminal::size), term };
        let start = ExecStart { action: Some(Action::Command(command)), ..ExecStart::default() };
        send(link, Input::Start(start)).await;
        tokio::select! {
            code = write_outputs(link) => code,
            Err(error) = self.persist(async || self.connect(has_terminal).await) => Err(error),
            never = send_input(link, has_terminal) => match never {},
            Err(error) = send_sizes(link), if has_terminal => Err(error),
        }
    }

    /// Returns when the connection has closed. Ctrl-C then acts on this process again.
    async fn connect(&self, has_terminal: bool) -> Result<Infallible, Error> {
        let link = &self.link;
        let (frames, input) = mpsc::channel(1);
        let write = async {
            let mut sent = Sent::default();
            while frames.send(Input::Data(link.next_frame(&mut sent).await)).await.is_ok() {}
            pending().await
        };
        let mut unread = Vec::new();
        let mut has_connected = false;
        let mut raw_mode = None;
        let read = |mut data: Vec<u8>| {
            if self.is_waiting.take() {
                note(&format!("{}: connected again", self.command));
            }
            if has_terminal && !has_connected {
                raw_mode = RawMode::enable();
            }
            has_connected = true;
            unread.append(&mut data);
            Ok(link.accept(&mut unread)?)
        };
        let closed = tokio::select! {
            closed = self.attach(input, read) => closed,
            never = write => never,
        };
        drop(raw_mode);
        match closed {
            Err(error) if !has_connected || matches!(error, Error::Link(_)) => Err(error),
            _ => Err(Error::ConnectionBroke),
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
    let session =
        Session { name: name.to_owned(), ..Session::new(cluster, framework, task, WATCHDOG) };
    let done = timeout(WATCHDOG_TIMEOUT, session.persist(async || session.hang_up().await)).await;
    done.unwrap_or(Err(Error::ConnectionBroke)).map(|()| 0)
}

async fn send(link: &ClientLink, input: Input) {
    link.send(ExecInput { input: Some(input) }).await;
}

async fn send_input(link: &ClientLink, has_terminal: bool) -> Infallible {
    let (sender, mut pieces) = mpsc::channel(1);
    thread::spawn(move || read_input(&sender, has_terminal));
    while let Some(piece) = pieces.recv().await {
        send(link, Input::Data(piece)).await;
    }
    send(link, Input::Closed(true)).await;
    pending().await
}

fn read_input(pieces: &mpsc::Sender<Vec<u8>>, has_terminal: bool) {
    // In the background, a read from the terminal then fails, and does not stop this process.
    let _ = SigSet::from(Signal::SIGTTIN).thread_block();
    let mut piece = vec![0; PIECE_BYTES];
    while !pieces.is_closed() {
        match io::stdin().read(&mut piece) {
            Ok(length @ 1..) => _ = pieces.blocking_send(piece[..length].to_vec()),
            // Ctrl-D between two connections does not close the command's terminal.
            Ok(0) if has_terminal => thread::sleep(PAUSE),
            Err(_) if io::stdin().is_terminal() => thread::sleep(PAUSE),
            _ => return,
        }
    }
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
