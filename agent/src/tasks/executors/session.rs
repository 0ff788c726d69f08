//! The events for one executor.

use headroom_proto::mesos::v1::{
    AgentId, AgentInfo, ContainerId, DurationInfo, ExecutorInfo, FrameworkInfo, KillPolicy,
    TaskGroupInfo, TaskId, TaskInfo,
    executor::{
        Event,
        event::{self, Type},
    },
};
use prost::Message as _;
use std::collections::VecDeque;
use tokio::sync::mpsc;

/// Maximum number of messages that wait for an executor. Beyond that, the oldest are dropped.
const MAX_WAITING: usize = 4_096;

/// The node's details in events.
#[derive(Clone, Debug, Default)]
#[allow(missing_docs, reason = "the names say it")]
pub struct Node {
    pub agent_id: String,
    pub hostname: String,
    pub port: u16,
}

/// The framework's descriptions of an executor and of itself.
type Infos = (ExecutorInfo, FrameworkInfo);

/// Decodes the descriptions that come with an executor's launch.
pub(crate) fn decode(executor: &[u8], framework: &[u8]) -> Result<Infos, String> {
    let not = |error: prost::DecodeError| format!("its description is damaged: {error}");
    let executor = ExecutorInfo::decode(executor).map_err(not)?;
    Ok((executor, FrameworkInfo::decode(framework).map_err(not)?))
}

/// The agent's session with one executor. An event that the executor does not receive follows again from
/// the state of its tasks, when it subscribes again ([`headroom_agent_core::tasks`]). Messages of the framework
/// wait here.
#[derive(Debug)]
pub struct ExecutorSession {
    /// The id in the executor's environment.
    pub id: String,
    infos: Infos,
    container: String,
    events: Option<mpsc::Sender<Event>>,
    waiting: VecDeque<Vec<u8>>,
}

impl ExecutorSession {
    /// Creates a session for an executor that has not subscribed yet.
    #[must_use]
    pub const fn new(id: String, infos: Infos, container: String) -> Self {
        Self { id, infos, container, events: None, waiting: VecDeque::new() }
    }

    /// Whether the executor can receive events.
    #[must_use]
    pub fn is_subscribed(&self) -> bool {
        self.events.as_ref().is_some_and(|events| !events.is_closed())
    }

    /// Handles a subscription: sends SUBSCRIBED.
    pub fn subscribe(&mut self, framework_id: &str, node: &Node, events: mpsc::Sender<Event>) {
        let (mut info, mut framework_info) = self.infos.clone();
        info.executor_id.value.clone_from(&self.id);
        framework_info.id.get_or_insert_default().value = framework_id.to_owned();
        info.framework_id.clone_from(&framework_info.id);
        let subscribed = event::Subscribed {
            executor_info: info,
            framework_info,
            agent_info: AgentInfo {
                hostname: node.hostname.clone(),
                id: Some(AgentId { value: node.agent_id.clone() }),
                port: Some(node.port.into()),
                ..AgentInfo::default()
            },
            container_id: Some(ContainerId { value: self.container.clone(), parent: None }),
        };
        self.events = Some(events);
        self.send(Event { subscribed: Some(subscribed), ..of(Type::Subscribed) });
    }

    /// Sends an event. Returns false if the executor can't receive it now.
    fn send(&mut self, event: Event) -> bool {
        let is_sent = self.events.as_ref().is_some_and(|events| events.try_send(event).is_ok());
        if !is_sent {
            // The executor reads too slowly or has disconnected. It subscribes again, or ends.
            self.events = None;
        }
        is_sent
    }

    /// Launches a task.
    pub fn launch(&mut self, task: TaskInfo) {
        let launch = Some(event::Launch { task });
        self.send(Event { launch, ..of(Type::Launch) });
    }

    /// Launches tasks that run together.
    pub fn launch_group(&mut self, tasks: Vec<TaskInfo>) {
        let launch_group = Some(event::LaunchGroup { task_group: TaskGroupInfo { tasks } });
        self.send(Event { launch_group, ..of(Type::LaunchGroup) });
    }

    /// Tells the executor to kill a task.
    pub fn kill(&mut self, task: &str, grace_ms: Option<u64>) {
        let grace = grace_ms.map(|ms| DurationInfo {
            nanoseconds: i64::try_from(ms.saturating_mul(1_000_000)).unwrap_or(i64::MAX),
        });
        let kill = event::Kill {
            task_id: TaskId { value: task.to_owned() },
            kill_policy: grace.map(|grace| KillPolicy { grace_period: Some(grace) }),
        };
        self.send(Event { kill: Some(kill), ..of(Type::Kill) });
    }

    /// Acknowledges an update that has been stored on disk.
    pub fn acknowledge(&mut self, task: &str, uuid: &[u8]) {
        let task_id = TaskId { value: task.to_owned() };
        let acknowledged = event::Acknowledged { task_id, uuid: uuid.to_vec().into() };
        self.send(Event { acknowledged: Some(acknowledged), ..of(Type::Acknowledged) });
    }

    /// Forwards a message of the framework, now or when the executor has subscribed.
    pub fn message(&mut self, data: Vec<u8>) {
        if self.waiting.len() == MAX_WAITING {
            self.waiting.pop_front();
        }
        self.waiting.push_back(data);
        self.send_messages();
    }

    /// Sends the messages that wait.
    pub fn send_messages(&mut self) {
        while self.is_subscribed()
            && let Some(data) = self.waiting.pop_front()
        {
            let message = Some(event::Message { data: data.into() });
            self.send(Event { message, ..of(Type::Message) });
        }
    }

    /// Tells the executor to end. Returns false if it is not subscribed.
    pub fn shut_down(&mut self) -> bool {
        self.send(of(Type::Shutdown))
    }
}

fn of(kind: Type) -> Event {
    Event { r#type: Some(kind.into()), ..Event::default() }
}
