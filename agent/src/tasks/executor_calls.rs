//! Calls of executors: they register, report their tasks, and write to their frameworks.

use super::{TaskManager, state_files};
use crate::tasks::executors::{
    Call, CallError, CallKind, Credentials, ExecutorSession, TOKEN_VARIABLE,
};
use headroom_agent_core::tasks::{ExecutorUpdate, Input};
use headroom_proto::{
    mesos::v1::{self as mesos, TaskInfo, TaskStatus},
    v1 as wire,
};
use headroom_types::task_status::TaskState;
use prost::Message as _;
use tracing::{error, info};
use uuid::Uuid;

impl TaskManager {
    pub(super) fn executor_calls(&mut self, call: Call) {
        let Call { framework_id, executor_id, kind, answer } = call;
        let answered = self.heed(&framework_id, &executor_id, kind);
        // The caller may have gone.
        let _ = answer.send(answered);
    }

    /// The running executor that a framework has under this id.
    fn find_executor(&self, framework: &str, id: &str) -> Option<u64> {
        let mut sessions = self.sessions.iter().filter(|(_, session)| session.id == id);
        let is_it = |handle: u64| {
            let task = self.tasks.get(handle).filter(|task| !task.has_ended());
            task.is_some_and(|task| task.framework == framework)
        };
        sessions.find(|(handle, _)| is_it(**handle)).map(|(handle, _)| *handle)
    }

    pub(super) fn credentials(&self, framework: &str, id: &str) -> Option<Credentials> {
        let container = self.containers.get(&self.find_executor(framework, id)?)?;
        Some(Credentials {
            container: container.spec().id.clone(),
            token: container.spec().env.get(TOKEN_VARIABLE).cloned(),
            cgroup: container.cgroup().cloned(),
            supervisor: container.supervisor().map(|supervisor| supervisor.pid()),
        })
    }

    fn heed(&mut self, framework: &str, id: &str, kind: CallKind) -> Result<(), CallError> {
        let Some(handle) = self.find_executor(framework, id) else {
            let why = format!("Executor {id:?} of framework {framework:?} cannot be found");
            return Err(CallError::Wrong(why));
        };
        let is_there = self.sessions.get(&handle).is_some_and(ExecutorSession::is_subscribed);
        match kind {
            CallKind::Subscribe { unacknowledged_tasks, unacknowledged_updates, events } => {
                if let Some(session) = self.sessions.get_mut(&handle) {
                    info!(executor = id, framework, "the executor registered");
                    session.subscribe(framework, &self.node, events);
                }
                let received = unacknowledged_tasks.into_iter().map(|task| task.task_id.value);
                self.apply(Input::Subscribed(handle, received.collect()));
                if let Some(session) = self.sessions.get_mut(&handle) {
                    session.send_messages();
                }
                unacknowledged_updates
                    .into_iter()
                    .try_for_each(|update| self.update(handle, update))
            }
            _ if !is_there => Err(CallError::NotSubscribed),
            CallKind::Update(status) => self.update(handle, *status),
            CallKind::Message(data) => {
                let message = wire::ExecutorMessage { handle, data };
                let full = |_| CallError::Busy("too many messages wait for the allocator");
                let message = wire::agent_message::Message::FromExecutor(message);
                self.outputs.messages.try_send(message).map_err(full)
            }
            CallKind::Heartbeat => Ok(()),
        }
    }

    /// Sends an executor tasks that start together.
    pub(super) fn hand_over(&mut self, executor: u64, handles: &[u64]) {
        let mut infos = Vec::with_capacity(handles.len());
        let mut is_group = false;
        for task in handles.iter().filter_map(|handle| self.tasks.get(*handle)) {
            let Some(dir) = self.dir(task) else { continue };
            is_group = task.order.group.is_some();
            let info = state_files::info_in_executor(&dir).map_err(|error| error.to_string());
            let decode =
                |info: Vec<u8>| TaskInfo::decode(&*info).map_err(|error| error.to_string());
            match info.and_then(decode) {
                Ok(info) => infos.push(info),
                Err(error) => error!(task = task.name, "cannot read its description: {error}"),
            }
        }
        let Some(session) = self.sessions.get_mut(&executor) else { return };
        if is_group {
            session.launch_group(infos);
        } else {
            infos.into_iter().for_each(|info| session.launch(info));
        }
    }

    /// An executor reports a task.
    fn update(&mut self, executor: u64, mut status: TaskStatus) -> Result<(), CallError> {
        let uuid = Uuid::from_slice(&status.uuid.take().unwrap_or_default());
        let uuid = uuid.map_err(|_| CallError::Wrong("Not a valid UUID".to_owned()))?;
        // On lent resources its environment has another id than the framework gave.
        let name = self.tasks.get(executor).map(|task| task.name.clone()).unwrap_or_default();
        status.executor_id = Some(mesos::ExecutorId { value: name });
        let update = ExecutorUpdate {
            task: status.task_id.value.clone(),
            uuid,
            state: state_of(status.state()),
            payload: status.encode_to_vec(),
        };
        self.apply(Input::Update(executor, Box::new(update)));
        Ok(())
    }
}

fn state_of(state: mesos::TaskState) -> TaskState {
    use mesos::TaskState as Mesos;
    match state {
        Mesos::TaskStaging | Mesos::TaskStarting => TaskState::Staging,
        Mesos::TaskRunning => TaskState::Running,
        Mesos::TaskKilling => TaskState::Killing,
        Mesos::TaskFinished => TaskState::Finished,
        Mesos::TaskFailed => TaskState::Failed,
        Mesos::TaskKilled => TaskState::Killed,
        Mesos::TaskError => TaskState::Error,
        Mesos::TaskLost
        | Mesos::TaskDropped
        | Mesos::TaskUnreachable
        | Mesos::TaskGone
        | Mesos::TaskGoneByOperator
        | Mesos::TaskUnknown => TaskState::Lost,
    }
}
