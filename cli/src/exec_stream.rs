//! A call of `Exec`, for `headroom exec`, `cp` and `forward`.

use std::io::{self, Write};

use headroom_proto::v1::{
    ExecInput, ExecOutput, ExecStart, exec_input::Input, exec_output::Output, exec_start::Action,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use crate::client::{Client, Subject, Translate as _};
use crate::exit;
use crate::failure::Failure;

/// Pieces of input that wait for the connection.
const MAX_PIECES: usize = 4;
pub(crate) const PIECE_BYTES: usize = 64 << 10;
const ACTION: &str = "cannot do that in the task";

/// A sandbox has nothing at a path, or nothing that matches a glob.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Absent(pub(crate) String);

impl Absent {
    pub(crate) fn into_failure(self, action: &'static str) -> Failure {
        Failure::Io { action, source: io::Error::new(io::ErrorKind::NotFound, self) }
    }

    pub(crate) fn is_cause_of(failure: &Failure) -> bool {
        matches!(failure, Failure::Io { source, .. } if source.get_ref().is_some_and(|it| it.is::<Self>()))
    }
}

pub(crate) enum Piece {
    Stdout(Vec<u8>),
    Stderr(Vec<u8>),
    ExitCode(u8),
}

pub(crate) struct ExecStream {
    input: Sender,
    output: Streaming<ExecOutput>,
}

/// The way to the task. As a writer it blocks, so it needs a thread of its own.
#[derive(Clone)]
pub(crate) struct Sender(mpsc::Sender<ExecInput>);

impl Sender {
    pub(crate) async fn send(&self, input: Input) {
        // The output says why the call has ended.
        let _ = self.0.send(ExecInput { input: Some(input) }).await;
    }

    pub(crate) fn close(&self) -> io::Result<()> {
        self.send_blocking(Input::Closed(true))
    }

    fn send_blocking(&self, input: Input) -> io::Result<()> {
        let sent = self.0.blocking_send(ExecInput { input: Some(input) });
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

impl Write for Sender {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let piece = &data[..data.len().min(PIECE_BYTES)];
        self.send_blocking(Input::Data(piece.to_vec())).map(|()| piece.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl ExecStream {
    /// `framework` is an ID, a name, or empty.
    pub(crate) async fn open(
        client: &Client,
        (task, framework): (&str, &str),
        action: Action,
    ) -> Result<Self, Failure> {
        let (input, pieces) = mpsc::channel(MAX_PIECES);
        let (input, task_id, framework_id) = (Sender(input), task.to_owned(), framework.to_owned());
        input.send(Input::Start(ExecStart { task_id, framework_id, action: Some(action) })).await;
        let output = client.operator().exec(ReceiverStream::new(pieces)).await;
        let output = output.map_err(|error| client.failure(ACTION, &error, Subject::Task(task)))?;
        Ok(Self { input, output: output.into_inner() })
    }

    pub(crate) fn input(&self) -> Sender {
        self.input.clone()
    }

    /// Nothing follows an exit code.
    pub(crate) async fn next(&mut self) -> Result<Piece, Failure> {
        let failed = |message: String| Failure::Call { action: ACTION, message };
        let broken = || Failure::Broken {
            action: ACTION,
            message: "the connection to its node broke, which has killed the command".into(),
        };
        loop {
            let message = self.output.message().await.ok().flatten().ok_or_else(broken)?;
            return match message.output {
                Some(Output::Stdout(data)) => Ok(Piece::Stdout(data)),
                Some(Output::Stderr(data)) => Ok(Piece::Stderr(data)),
                Some(Output::ExitCode(code)) => {
                    Ok(Piece::ExitCode(code.try_into().unwrap_or(exit::RUN_FAILED)))
                }
                Some(Output::Error(text)) if message.is_not_found => {
                    Err(Absent(text).into_failure("cannot copy that"))
                }
                Some(Output::Error(message)) => Err(failed(message)),
                Some(Output::Ticket(_)) | None => continue,
            };
        }
    }

    /// Copies both outputs, and returns the exit code.
    pub(crate) async fn finish(
        mut self,
        mut out: impl Write,
        mut errors: impl Write,
    ) -> Result<u8, Failure> {
        loop {
            let written = match self.next().await? {
                Piece::Stdout(data) => out.write_all(&data).and_then(|()| out.flush()),
                Piece::Stderr(data) => errors.write_all(&data),
                Piece::ExitCode(code) => return Ok(code),
            };
            written.map_err(|source| Failure::Io { action: "cannot write the output", source })?;
        }
    }
}
