//! `Exec`: checks who may enter a task, and has its agent call back.

use super::OperatorService;
use headroom_allocator_service::{access::rights::Rights, convert::wrong};
use headroom_authorization::Thing;
use headroom_proto::v1::{self, allocator_message::Message, exec_input::Input, exec_start::Action};
use headroom_server::log::AUDIT;
use prost::Message as _;
use std::{pin::Pin, time::Duration};
use tokio::time::timeout;
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Status, Streaming};
use tracing::info;

const TIMEOUT: Duration = Duration::from_secs(10);
/// As for the command of a task.
const MAX_START_BYTES: usize = 128 << 10;

pub(super) type Output = Pin<Box<dyn Stream<Item = Result<v1::ExecOutput, Status>> + Send>>;

impl OperatorService {
    pub(super) async fn open_session(
        &self,
        rights: &Rights,
        mut input: Streaming<v1::ExecInput>,
    ) -> Result<Output, Status> {
        let mut start = start(&mut input).await?;
        let task = start.task_id.clone();
        let found = self.find(task.clone(), start.framework_id.clone()).await?;
        let (thing, what) = match &start.action {
            Some(Action::Command(_) | Action::CommandAsUser(_) | Action::Debug(_)) => {
                (Thing::Task(&task), "ran a command in a task")
            }
            Some(Action::ListProcesses(_)) => {
                (Thing::Task(&task), "listed the processes of a task")
            }
            Some(Action::Connect(_)) => (Thing::Task(&task), "connected to a port of a task"),
            Some(Action::Unpack(_)) => (Thing::Task(&task), "copied files to a task"),
            Some(Action::Pack(_)) => (Thing::Output(&task), "copied files of a task"),
            Some(Action::Delete(_)) => (Thing::Task(&task), "deleted a file of a task"),
            Some(Action::IsFolder(_)) => (Thing::Output(&task), "looked for a folder of a task"),
            None => return Err(wrong("start.action", "is missing").into()),
        };
        self.check_owner(rights, thing, &found).await?;
        if matches!(thing, Thing::Task(_)) && !rights.are_all() {
            // To end a task is less than to act as its user.
            rights.act_as(&self.owner(&found).await?).await?;
        }
        let is_command = matches!(
            start.action,
            Some(
                Action::Command(_)
                    | Action::CommandAsUser(_)
                    | Action::Debug(_)
                    | Action::ListProcesses(_)
                    | Action::Connect(_)
            )
        );
        if found.ended && is_command {
            return Err(Status::failed_precondition(format!("task {task:?} has ended")));
        }
        let slot = self.exec_slots.take(
            found.agent,
            rights.viewer("").name,
            rights.check_operator().is_ok(),
        );
        let slot = slot.map_err(|error| {
            Status::resource_exhausted(format!(
                "the node serves no further `exec` or `cp`: {error}"
            ))
        })?;
        start.framework_id = found.framework.to_string();
        let (epoch, may_use_docker) =
            (self.driver.epoch().into(), rights.check_docker().await.is_ok());
        let user_denied = user_denied(rights, &start).await;
        let send = |ticket| {
            let start = Some(start);
            let order = v1::OpenExec { epoch, ticket, start, may_use_docker, user_denied };
            Ok(self.directory.tell(found.agent, Message::OpenExec(order))?)
        };
        info!(target: AUDIT, task, framework = %found.framework, "somebody {what}");
        let output = self.directory.exec_sessions.open(input, send).await?;
        Ok(Box::pin(output.map(move |message| {
            // The stream owns the slot.
            let _slot = &slot;
            message
        })))
    }
}

/// Why the caller may not be the chosen user on a node; empty if it may. Only the agent knows whether the
/// name is that of a container's user instead.
async fn user_denied(rights: &Rights, start: &v1::ExecStart) -> String {
    let Some(Action::CommandAsUser(asked)) = &start.action else { return String::new() };
    rights.may_run_as(&asked.user).await.err().map(|denied| denied.to_string()).unwrap_or_default()
}

async fn start(input: &mut Streaming<v1::ExecInput>) -> Result<v1::ExecStart, Status> {
    let first = timeout(TIMEOUT, input.message()).await;
    let first = first.map_err(|_| Status::deadline_exceeded("no start came"))??;
    match first.and_then(|first| first.input) {
        Some(Input::Start(start)) if start.encoded_len() <= MAX_START_BYTES => Ok(start),
        Some(Input::Start(_)) => {
            Err(wrong("start", format_args!("has more than {MAX_START_BYTES} bytes")).into())
        }
        _ => Err(wrong("input", "the first must be a start").into()),
    }
}
