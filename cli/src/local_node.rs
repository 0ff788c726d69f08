//! This machine's agent, as its owner reaches it with `--local`: by its state directory and its control socket.

use std::io;
use std::path::PathBuf;

use clap::Args;
use headroom_agent::daemon::control::{self, Answer, Call, NodeState};
use headroom_agent::daemon::lending_switch;
use headroom_agent::daemon::local_tasks::{self, LocalTask};
use headroom_agent_runtime::containers::Layout;

use crate::failure::Failure;
use crate::state_dirs::find_agent_dir;

#[derive(Debug, Default, Args)]
pub(crate) struct LocalFlag {
    /// Only this machine, without the allocator, as root; DIR is its agent's state directory
    #[arg(long, value_name = "DIR", num_args = 0..=1, require_equals = true)]
    local: Option<Option<PathBuf>>,
}

pub(crate) static LOCAL: LocalFlag = LocalFlag { local: Some(None) };

impl LocalFlag {
    pub(crate) const fn is_set(&self) -> bool {
        self.local.is_some()
    }
}

/// This machine's agent, which need not run.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) state_dir: PathBuf,
}

impl Node {
    pub(crate) fn open(flag: &LocalFlag) -> Result<Self, Failure> {
        let state_dir = flag.local.clone().flatten().unwrap_or_else(find_agent_dir);
        let dir = state_dir.display();
        match lending_switch::agent_runs(&state_dir) {
            Ok(_) => Ok(Self { state_dir }),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Err(Failure::Call {
                action: "refused",
                message: format!(
                    "only root can see and control the tasks of this node ({dir}); use sudo"
                ),
            }),
            Err(error) => Err(Failure::Usage(format!(
                "{dir} is not the state directory of an agent: {error}; use --local=DIR"
            ))),
        }
    }

    pub(crate) fn tasks(&self) -> Result<Vec<LocalTask>, Failure> {
        local_tasks::list(&self.state_dir).map_err(|error| Failure::Call {
            action: "cannot list the tasks",
            message: error.to_string(),
        })
    }

    /// `None`: no agent answers such calls.
    async fn try_call(&self, call: Call) -> Result<Option<Answer>, Failure> {
        let answer = control::call(&Layout::new(&self.state_dir).meta(), call).await;
        answer.map_err(|source| Failure::Io { action: "cannot ask this node's agent", source })
    }

    pub(crate) async fn call(&self, call: Call) -> Result<Answer, Failure> {
        self.try_call(call).await?.ok_or_else(|| self.without_answer())
    }

    pub(crate) async fn try_state(&self) -> Result<Option<NodeState>, Failure> {
        Ok(self.try_call(Call::State(())).await?.and_then(|answer| answer.state))
    }

    pub(crate) async fn state(&self) -> Result<NodeState, Failure> {
        self.try_state().await?.ok_or_else(|| self.without_answer())
    }

    pub(crate) fn agent_runs(&self) -> bool {
        lending_switch::agent_runs(&self.state_dir).unwrap_or(false)
    }

    pub(crate) fn without_answer(&self) -> Failure {
        let dir = self.state_dir.display();
        let message = match self.agent_runs() {
            true => format!(
                "the one in {dir} is starting, or is older than this command; try again, or restart it"
            ),
            false => format!("none runs in {dir}; start it with `systemctl start headroom-agent`"),
        };
        Failure::Call { action: "that needs this node's agent", message }
    }
}
