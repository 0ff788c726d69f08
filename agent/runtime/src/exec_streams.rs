//! The two streams of somebody who waits in `headroom exec`.

use headroom_proto::v1::{
    ExecInput, ExecOutput, TerminalSize, exec_input::Input, exec_output::Output,
};
use tokio::{
    io::{AsyncWrite, AsyncWriteExt as _},
    sync::mpsc,
};
use tonic::Streaming;

pub struct Caller {
    pub input: Inputs,
    pub output: Outputs,
}

pub struct Inputs {
    stream: Streaming<ExecInput>,
    output: Outputs,
}

#[derive(Clone)]
pub struct Outputs(mpsc::Sender<ExecOutput>);

impl Caller {
    pub fn new(stream: Streaming<ExecInput>, output: mpsc::Sender<ExecOutput>) -> Self {
        let output = Outputs(output);
        Self { input: Inputs { stream, output: output.clone() }, output }
    }

    /// Sends the last message, and keeps the connection until the caller has read it.
    pub async fn end(mut self, last: ExecOutput) {
        let unread = async { while self.input.next().await.is_some() {} };
        let _ = tokio::join!(self.output.0.send(last), unread);
    }
}

impl Outputs {
    /// What a caller that is gone would get is lost; [`Inputs::feed`] notices that.
    pub async fn send(&self, output: Output) {
        let _ = self.0.send(ExecOutput { output: Some(output), is_not_found: false }).await;
    }
}

impl Inputs {
    /// `None`: the caller is gone.
    pub async fn next(&mut self) -> Option<Input> {
        loop {
            // What a later release sends besides is ignored.
            if let Some(input) = self.stream.message().await.ok()??.input {
                return Some(input);
            }
        }
    }

    /// Copies the caller's input, and returns when the caller is gone.
    pub async fn feed<F: Future<Output = ()>>(
        &mut self,
        stdin: impl AsyncWrite + Unpin,
        resize: impl Fn(TerminalSize) -> F,
    ) {
        let (mut stdin, output) = (Some(stdin), self.output.clone());
        let copy = async {
            while let Some(input) = self.next().await {
                let is_open = match (input, &mut stdin) {
                    (Input::Data(data), Some(stdin)) => stdin.write_all(&data).await.is_ok(),
                    (Input::Closed(_), Some(stdin)) => {
                        let _ = stdin.shutdown().await;
                        false
                    }
                    (Input::Resized(size), _) => {
                        resize(size).await;
                        true
                    }
                    _ => true,
                };
                stdin.take_if(|_| !is_open);
            }
        };
        // A command that reads nothing keeps the input waiting.
        tokio::select! {
            () = copy => {}
            () = output.0.closed() => {}
        }
    }
}
