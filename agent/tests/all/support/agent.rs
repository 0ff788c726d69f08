//! An agent's task manager between a test that plays the allocator and real containers.

use super::Bench;
use headroom_agent::{
    config::Config,
    tasks::{AgentIdentity, Message, Outputs, TaskManager},
};
use headroom_proto::v1::{
    AcknowledgeStatus, Command, HeldTask, Launch, Resources, StatusUpdate, TaskInfo, TaskStatus,
};
use std::{net::SocketAddr, time::Duration};
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinHandle,
    time::timeout,
};

/// Far above what any test needs.
const TIMEOUT: Duration = Duration::from_secs(180);

/// Dropping it is the agent's death: its tasks run on.
pub(crate) struct Agent {
    orders: mpsc::Sender<Message>,
    updates: mpsc::Receiver<StatusUpdate>,
    running: JoinHandle<()>,
    _others: (
        mpsc::Receiver<headroom_agent::meter::Message>,
        mpsc::Receiver<headroom_proto::v1::agent_message::Message>,
    ),
}

impl Agent {
    /// Starts on what an earlier agent of the bench left, and is welcome.
    pub(crate) async fn start(bench: &Bench) -> Agent {
        let agent = Agent::unlinked(bench);
        agent.order(Message::Linked("A1".into())).await;
        agent
    }

    /// An agent before its first welcome.
    pub(crate) fn unlinked(bench: &Bench) -> Agent {
        Agent::at(bench, None)
    }

    /// An agent whose executors call it there.
    pub(crate) fn at(bench: &Bench, address: Option<SocketAddr>) -> Agent {
        let config = Config { state_dir: bench.state.path().to_owned(), ..Config::default() };
        let (orders, inbox) = mpsc::channel(64);
        let (meter, metered) = mpsc::channel(64);
        let (statuses, updates) = mpsc::channel(64);
        let (messages, said) = mpsc::channel(64);
        let outputs = Outputs {
            meter,
            statuses,
            messages,
            timelines: tokio::sync::watch::channel(Vec::new()).1,
            inbox: orders.downgrade(),
        };
        let identity = AgentIdentity { agent_id: "A1".into(), address };
        let manager = TaskManager::recover(&config, bench.containers.clone(), &identity, outputs);
        let running = tokio::spawn(manager.expect("a task manager").run(inbox));
        Agent { orders, updates, running, _others: (metered, said) }
    }

    /// For the endpoint of its executors.
    pub(crate) fn inbox(&self) -> mpsc::WeakSender<Message> {
        self.orders.downgrade()
    }

    pub(crate) async fn order(&self, order: Message) {
        self.orders.send(order).await.expect("the agent runs");
    }

    /// The next message to the allocator.
    pub(crate) async fn update(&mut self) -> StatusUpdate {
        let update = timeout(TIMEOUT, self.updates.recv()).await;
        update.expect("waited in vain").expect("the agent runs")
    }

    /// The next status update, and its task's handle.
    pub(crate) async fn status(&mut self) -> (u64, TaskStatus) {
        loop {
            let update = self.update().await;
            if let Some(status) = update.status {
                return (update.handle, status);
            }
        }
    }

    pub(crate) async fn acknowledge(&self, handle: u64, status: &TaskStatus) {
        let uuid = status.uuid.clone();
        self.order(Message::Acknowledge(AcknowledgeStatus { handle, uuid })).await;
    }

    /// The tasks that its hello names.
    pub(crate) async fn inventory(&self) -> Vec<HeldTask> {
        let (answer, tasks) = oneshot::channel();
        self.order(Message::Inventory(answer)).await;
        tasks.await.expect("an answer")
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.running.abort();
    }
}

/// An order for a small task.
pub(crate) fn launch(handle: u64, name: &str, line: &str) -> Launch {
    let command = Command { shell: line.into(), ..Command::default() };
    let resources = Resources { cpus: 0.1, memory_mib: 32.0, ..Resources::default() };
    let task = TaskInfo {
        task_id: name.into(),
        command: Some(command),
        resources: Some(resources),
        ..TaskInfo::default()
    };
    Launch {
        handle,
        framework_id: "F1".into(),
        task: prost::Message::encode_to_vec(&task),
        ..Launch::default()
    }
}
