//! Connects this command's terminal and streams with a command in a task.

use std::io::{self, IsTerminal as _, Read as _, Write as _};
use std::{env, thread};

use clap::Args;
use headroom_client::terminal::{RawMode, size};
use headroom_proto::v1::{ExecCommand, ExecCommandAsUser, exec_input::Input, exec_start::Action};
use tokio::signal::unix::{SignalKind, signal};

use crate::client::Client;
use crate::exec_stream::{ExecStream, PIECE_BYTES, Sender};
use crate::failure::Failure;

/// How a command is connected with this one.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Streams {
    /// Stream standard input to the command
    #[arg(short, long)]
    interactive: bool,
    /// Allocate a terminal
    #[arg(short, long)]
    tty: bool,
}

impl Streams {
    pub(crate) const fn are_wanted(self) -> bool {
        self.interactive || self.tty
    }

    pub(crate) fn check(self) -> Result<(), Failure> {
        if self.interactive && self.tty && !io::stdin().is_terminal() {
            return Err(Failure::Usage(
                "standard input is not a terminal; leave out -t".to_owned(),
            ));
        }
        Ok(())
    }
}

/// With which rights a command runs.
pub(crate) enum Rights {
    OfTask,
    OfUser(String),
    Debugger,
}

/// Runs a command in a task of a framework, and returns its exit code.
pub(crate) async fn attend(
    client: &Client,
    task: (&str, &str),
    streams: Streams,
    argv: Vec<String>,
    rights: Rights,
) -> Result<u8, Failure> {
    let term = env::var("TERM").unwrap_or_default();
    let command = ExecCommand { argv, terminal: streams.tty.then(size), term };
    let action = match rights {
        Rights::Debugger => Action::Debug(command),
        Rights::OfUser(user) => {
            Action::CommandAsUser(ExecCommandAsUser { command: Some(command), user })
        }
        Rights::OfTask => Action::Command(command),
    };
    let exec = ExecStream::open(client, task, action).await?;
    let _raw = if streams.interactive && streams.tty { RawMode::enable() } else { None };
    let input = exec.input();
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
        code = exec.finish(io::stdout(), io::stderr()) => code,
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
