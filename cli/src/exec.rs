//! `headroom exec`: runs a command beside a task's own.

use std::io::{self, IsTerminal as _, Read as _, Write as _};
use std::time::Duration;
use std::{env, thread};

use clap::{Args, builder::NonEmptyStringValueParser};
use crossterm::terminal;
use headroom_proto::v1::{
    ExecCommand, ExecCommandAsUser, TerminalSize, exec_input::Input, exec_start::Action,
};
use tokio::signal::unix::{SignalKind, signal};

use crate::client::Client;
use crate::exit;
use crate::failure::Failure;
use crate::job::service;
use crate::naming;
use crate::signals::Signals;
use crate::visit::{PIECE_BYTES, Sender, Visit};

/// For a command whose output goes to no terminal.
const USUAL_SIZE: (u16, u16) = (80, 24);

/// Run a command in a running task: as its user, with its variables, within its limits
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom exec -it shop-web-1 sh
  headroom exec -i shop-db-1 psql -U postgres < dump.sql
  headroom exec -it -u root web sh      a service of the compose.yaml in this directory
  headroom exec shop/web ls             a service of the job shop

The exit code is the command's, or as of `headroom run`. The command ends with this one.")]
pub(crate) struct ExecArgs {
    #[command(flatten)]
    streams: Streams,
    /// The framework's id, where several have a task of that name
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,
    /// Run it as this user: one of the container's image, or else one that you may run tasks as
    #[arg(short, long, value_name = "USER", value_parser = NonEmptyStringValueParser::new())]
    user: Option<String>,
    /// The task's id, JOB/SERVICE, or a service of the project in this directory
    #[arg(value_name = "TASK")]
    task: String,
    /// The command and its arguments; all that follows belongs to it
    #[arg(value_name = "COMMAND", required = true, trailing_var_arg = true)]
    command: Vec<String>,
}

/// How a command is connected with this one.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Streams {
    /// Give it this command's standard input as it comes
    #[arg(short, long)]
    interactive: bool,
    /// Give it a terminal
    #[arg(short, long)]
    tty: bool,
}

impl Streams {
    pub(crate) const fn are_wanted(self) -> bool {
        self.interactive || self.tty
    }

    pub(crate) fn check(self) -> Result<(), Failure> {
        if self.interactive && self.tty && !io::stdin().is_terminal() {
            return Err(Failure::Usage("standard input is no terminal; leave out -t".to_owned()));
        }
        Ok(())
    }
}

/// While it lives, every key goes to the task, also Ctrl-C.
struct RawTerminal;

impl Drop for RawTerminal {
    fn drop(&mut self) {
        let _ = terminal::disable_raw_mode();
    }
}

pub(crate) async fn exec(args: &ExecArgs, client: &Client) -> Result<u8, Failure> {
    args.streams.check()?;
    let (task, framework) = target(args, client).await?;
    let (mut signals, _) = Signals::listen()?;
    let (argv, user) = (args.command.clone(), args.user.clone());
    tokio::select! {
        code = run_as(client, (&task, &framework), args.streams, argv, user) => code,
        signal = signals.next() => Ok(exit::of_signal(signal)),
    }
}

/// The task and its framework. An active task of this name comes before a service.
async fn target(args: &ExecArgs, client: &Client) -> Result<(String, String), Failure> {
    let named = (args.task.clone(), args.framework.clone().unwrap_or_default());
    if args.framework.is_some() {
        return Ok(named);
    }
    let found = naming::find(client, &args.task, "", Duration::ZERO).await?;
    if found.is_some_and(|found| found.end().is_none()) {
        return Ok(named);
    }
    Ok(service::running_task(client, &args.task).await?.unwrap_or(named))
}

/// Runs a command in a task of a framework, and returns its exit code.
pub(crate) async fn attend(
    client: &Client,
    task: (&str, &str),
    streams: Streams,
    argv: Vec<String>,
) -> Result<u8, Failure> {
    run_as(client, task, streams, argv, None).await
}

async fn run_as(
    client: &Client,
    task: (&str, &str),
    streams: Streams,
    argv: Vec<String>,
    user: Option<String>,
) -> Result<u8, Failure> {
    let term = env::var("TERM").unwrap_or_default();
    let command = ExecCommand { argv, terminal: streams.tty.then(size), term };
    let action = match user {
        Some(user) => Action::CommandAsUser(ExecCommandAsUser { command: Some(command), user }),
        None => Action::Command(command),
    };
    let visit = Visit::open(client, task, action).await?;
    let is_raw = streams.interactive && streams.tty && terminal::enable_raw_mode().is_ok();
    let _raw = is_raw.then(|| RawTerminal);
    let input = visit.input();
    if streams.interactive {
        let input = input.clone();
        thread::spawn(move || send_input(input));
    } else if !streams.tty {
        input.send(Input::Closed(true)).await;
    }
    let resize = async {
        let Ok(mut changes) = signal(SignalKind::window_change()) else { return };
        while changes.recv().await.is_some() {
            input.send(Input::Resized(size())).await;
        }
    };
    tokio::select! {
        code = visit.finish(io::stdout(), io::stderr()) => code,
        never = async { (resize.await, std::future::pending().await).1 }, if streams.tty => never,
    }
}

/// Each piece leaves as soon as it is read.
fn send_input(mut input: Sender) -> io::Result<()> {
    let mut piece = vec![0; PIECE_BYTES];
    while let Ok(length @ 1..) = io::stdin().read(&mut piece) {
        input.write_all(&piece[..length])?;
    }
    input.close()
}

fn size() -> TerminalSize {
    let own = terminal::window_size().ok().map(|size| (size.columns, size.rows));
    let (columns, rows) = own.filter(|(columns, _)| *columns > 0).unwrap_or(USUAL_SIZE);
    TerminalSize { columns: columns.into(), rows: rows.into() }
}
