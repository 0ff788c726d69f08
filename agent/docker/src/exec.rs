//! A command that Docker runs in a container beside what the container is for.

use std::fs;
use std::time::Duration;

use bollard::exec::StartExecResults;
use bollard::models::ExecConfig;
use headroom_agent_cgroups::ContainerCgroup;
use headroom_agent_runtime::supervisor::MAX_CHECK_OUTPUT_BYTES;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::time::{sleep, timeout};
use tokio_stream::StreamExt as _;

use super::{Daemon, DockerError};

/// How often a command is asked after that has closed its output and is not told to have ended yet.
const PAUSE: Duration = Duration::from_millis(10);

impl Daemon {
    /// Runs a command in the container `name`, keeps its first output in `output`, and returns its exit code. `None`: it took
    /// longer than `max_wait`, and its session was killed. Docker starts the command in the control group that it made
    /// for the container; the processes of a promoted container have moved to `group`.
    pub(super) async fn exec(
        &self,
        name: &str,
        command: ExecConfig,
        output: &mut Vec<u8>,
        max_wait: Duration,
        group: Option<&ContainerCgroup>,
    ) -> Result<Option<i32>, DockerError> {
        let made = self.quick.create_exec(name, command);
        let id = self.quickly("create a command in the container", made).await?.id;
        let run = async { tokio::join!(self.run_exec(&id, output), self.move_exec(&id, group)).0 };
        match timeout(max_wait, run).await {
            Ok(ended) => ended,
            Err(_) => self.kill_exec(&id).await.map(|()| None),
        }
    }

    pub(super) async fn kill_exec(&self, id: &str) -> Result<(), DockerError> {
        let state = self.exec_state(id).await?;
        if let Some(pid) = state.pid.filter(|_| state.is_running) {
            // runc starts it in a new session.
            let _ = killpg(Pid::from_raw(pid), Signal::SIGKILL);
        }
        Ok(())
    }

    async fn run_exec(&self, id: &str, output: &mut Vec<u8>) -> Result<Option<i32>, DockerError> {
        let started = self.quick.start_exec(id, None);
        let started = self.quickly("run a command in the container", started).await?;
        if let StartExecResults::Attached { output: mut pieces, .. } = started {
            while let Some(Ok(piece)) = pieces.next().await {
                output.extend_from_slice(piece.as_ref());
                output.truncate(MAX_CHECK_OUTPUT_BYTES);
            }
        }
        self.exit_code(id).await
    }

    /// Waits for the end of a command that has closed its output.
    pub(super) async fn exit_code(&self, id: &str) -> Result<Option<i32>, DockerError> {
        loop {
            let state = self.exec_state(id).await?;
            if !state.is_running {
                return Ok(state.code);
            }
            sleep(PAUSE).await;
        }
    }

    /// Has it follow its container.
    async fn move_exec(&self, id: &str, group: Option<&ContainerCgroup>) {
        let Some(group) = group else { return };
        while let Ok(state) = self.exec_state(id).await {
            if let Some(pid) = state.pid {
                // Whoever has ended meanwhile need not.
                group.procs_files().iter().for_each(|file| drop(fs::write(file, pid.to_string())));
            }
            if state.pid.is_some() || state.code.is_some() {
                return;
            }
            sleep(PAUSE).await;
        }
    }

    async fn exec_state(&self, id: &str) -> Result<ExecState, DockerError> {
        let found = self.quick.inspect_exec(id);
        let found = self.quickly("look up a command in the container", found).await?;
        let number = |number: Option<i64>| number.and_then(|number| i32::try_from(number).ok());
        Ok(ExecState {
            is_running: found.running == Some(true),
            code: number(found.exit_code),
            pid: number(found.pid).filter(|pid| *pid > 0),
        })
    }
}

struct ExecState {
    is_running: bool,
    code: Option<i32>,
    /// On the node.
    pid: Option<i32>,
}
