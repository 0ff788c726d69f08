//! `headroom exec`, `headroom cp` and signals in a Docker container.

use std::io;

use bollard::container::LogOutput;
use bollard::exec::{ResizeExecOptions, StartExecOptions, StartExecResults};
use bollard::models::ExecConfig;
use bollard::query_parameters::{
    ContainerArchiveInfoOptions, DownloadFromContainerOptions, KillContainerOptions,
    UploadToContainerOptions,
};
use headroom_agent_runtime::exec_streams::Caller;
use headroom_proto::v1::{
    ExecCommand, TerminalSize, exec_input::Input, exec_output::Output, exec_start::Action,
};
use headroom_server::exec_process::{self, PIECE_BYTES, columns_and_rows};
use tokio::sync::mpsc;
use tokio_stream::{StreamExt as _, wrappers::ReceiverStream};

use super::error::refused;
use super::{Daemon, DockerError};

/// In the mode of a file, as Go has it.
const IS_FOLDER: u32 = 1 << 31;

impl Daemon {
    /// Returns the exit code. `id`: the agent's for the container.
    pub async fn run_session(
        &self,
        id: &str,
        action: Action,
        caller: &mut Caller,
    ) -> Result<i32, DockerError> {
        let name = self.docker_id(id).await?;
        match action {
            Action::ListProcesses(_) | Action::Connect(_) => {
                Err(refused("list processes or forward ports", "the agent does that itself"))
            }
            Action::Command(command) | Action::Debug(command) => {
                self.attend(&name, command, None, caller).await
            }
            Action::CommandAsUser(asked) => {
                let command = asked.command.unwrap_or_default();
                self.attend(&name, command, Some(asked.user), caller).await
            }
            Action::Pack(path) => self.pack(&name, path, caller).await.map(|()| 0),
            Action::Unpack(path) => self.unpack(&name, path, caller).await.map(|()| 0),
            Action::Delete(path) => {
                Err(refused(&format!("delete {path}"), "it is not in the sandbox"))
            }
            Action::IsFolder(path) => {
                // With the dot, Docker follows a link to a folder.
                let options = ContainerArchiveInfoOptions { path: format!("{path}/.") };
                let found = self.quick.get_container_archive_info(&name, Some(options)).await;
                Ok(i32::from(!found.is_ok_and(|found| found.file_mode & IS_FOLDER != 0)))
            }
        }
    }

    /// Sends a signal to the container's first process.
    pub async fn signal(&self, id: &str, signal: i32) -> Result<(), DockerError> {
        let options = KillContainerOptions { signal: signal.to_string() };
        let name = self.docker_id(id).await?;
        self.quickly("signal the container", self.quick.kill_container(&name, Some(options))).await
    }

    async fn attend(
        &self,
        name: &str,
        command: ExecCommand,
        user: Option<String>,
        caller: &mut Caller,
    ) -> Result<i32, DockerError> {
        let (what, tty) = ("run a command in the container", command.terminal.is_some());
        let config = ExecConfig { user, ..config(&command) };
        let id = self.quickly(what, self.quick.create_exec(name, config)).await?.id;
        let options = StartExecOptions { detach: false, tty, output_capacity: Some(PIECE_BYTES) };
        let started = self.quickly(what, self.quick.start_exec(&id, Some(options))).await?;
        let StartExecResults::Attached { output: mut pieces, input: stdin } = started else {
            return Err(refused(what, "it gave no streams"));
        };
        if let Some(size) = command.terminal {
            self.resize(&id, size).await;
        }
        let Caller { input, output } = caller;
        let finish = async {
            while let Some(Ok(piece)) = pieces.next().await {
                let is_error = matches!(piece, LogOutput::StdErr { .. });
                let kind = if is_error { Output::Stderr } else { Output::Stdout };
                output.send(kind(piece.into_bytes().into())).await;
            }
            self.exit_code(&id).await
        };
        tokio::select! {
            code = finish => return code?.ok_or_else(|| refused(what, "it named no exit code")),
            () = input.feed(stdin, |size| self.resize(&id, size)) => {}
        }
        self.kill_exec(&id).await?;
        Err(refused(what, "its caller is gone"))
    }

    async fn resize(&self, id: &str, size: TerminalSize) {
        let (width, height) = columns_and_rows(size);
        // The command may have ended.
        let _ = self.quick.resize_exec(id, ResizeExecOptions { width, height }).await;
    }

    async fn pack(&self, name: &str, path: String, caller: &mut Caller) -> Result<(), DockerError> {
        let what = format!("read {path}");
        let options = Some(DownloadFromContainerOptions { path });
        let mut pieces = std::pin::pin!(self.slow.download_from_container(name, options));
        let Caller { input, output } = caller;
        let copy = async {
            while let Some(piece) =
                self.slowly(&what, async { pieces.next().await.transpose() }).await?
            {
                output.send(Output::Stdout(piece.into())).await;
            }
            Ok(())
        };
        tokio::select! {
            copied = copy => copied,
            () = input.feed(tokio::io::sink(), |_| async {}) => Ok(()),
        }
    }

    async fn unpack(
        &self,
        name: &str,
        path: String,
        caller: &mut Caller,
    ) -> Result<(), DockerError> {
        let what = format!("write into {path}");
        let (pieces, body) = mpsc::channel(1);
        let copy = async move {
            loop {
                let piece = match caller.input.next().await {
                    Some(Input::Data(data)) => Ok(data.into()),
                    Some(Input::Closed(_)) => break,
                    Some(_) => continue,
                    None => Err(io::ErrorKind::ConnectionAborted.into()),
                };
                if pieces.send(piece).await.is_err() {
                    break;
                }
            }
        };
        let options = UploadToContainerOptions { path, ..UploadToContainerOptions::default() };
        let body = bollard::body_try_stream(ReceiverStream::new(body));
        let upload = self.slow.upload_to_container(name, Some(options), body);
        tokio::join!(self.slowly(&what, upload), copy).0
    }
}

fn config(command: &ExecCommand) -> ExecConfig {
    ExecConfig {
        attach_stdin: Some(true),
        attach_stdout: Some(true),
        attach_stderr: Some(true),
        tty: Some(command.terminal.is_some()),
        console_size: command.terminal.map(|size| vec![size.rows as usize, size.columns as usize]),
        env: exec_process::term(command).map(|term| vec![format!("TERM={term}")]),
        cmd: Some(command.argv.clone()),
        ..ExecConfig::default()
    }
}
