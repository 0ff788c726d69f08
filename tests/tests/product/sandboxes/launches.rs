//! What a node does with the parts of a launch that only jobs have. A framework sends them by hand.

mod batches;
mod failures;
mod gangs;

use super::small;
use headroom_proto::v1::{
    AcceptRequest, Command, ContainerStatus, FrameworkInfo, JobContext, ReviveRequest,
    SuppressRequest, TaskInfo, TaskState, TaskStatus,
};
use headroom_tests::{Cluster, Framework, Settings, can_run, task};
use std::fs;

const LENDS: &str = "lend_only = true\ncpus = 64.0\nreclaim = 'off'\n";

/// A cluster with a framework.
struct Launcher {
    framework: Framework,
    cluster: Cluster,
    settings: Settings,
}

impl Launcher {
    /// `agent`: lines for its settings.
    async fn start(agent: &str) -> Option<Self> {
        let settings = can_run().then(|| Settings::quick().agent(agent))?;
        Some(
            Self::on(Cluster::start_separately(&settings), settings, agent.starts_with(LENDS))
                .await,
        )
    }

    async fn on(cluster: Cluster, settings: Settings, revocable: bool) -> Self {
        let info = FrameworkInfo {
            name: "by-hand".into(),
            user: "nobody".into(),
            accepts_revocable: revocable,
            ..<_>::default()
        };
        let framework = Framework::subscribe(cluster.address(), info).await.expect("subscribed");
        Self { framework, cluster, settings }
    }

    async fn launch(&mut self, task: TaskInfo) {
        let (caller, tasks) = (Some(self.framework.caller.clone()), vec![task]);
        let revive = ReviveRequest { caller: caller.clone(), roles: Vec::new() };
        self.framework.client.revive(revive).await.expect("revived");
        let offer_ids = vec![self.framework.offer(0.1).await.offer_id];
        // An offer among the updates would be dropped, and the next one would come only after its timeout.
        let suppress = SuppressRequest { caller: caller.clone(), roles: Vec::new() };
        self.framework.client.suppress(suppress).await.expect("suppressed");
        let accept =
            AcceptRequest { caller, offer_ids, tasks, refuse_ms: Some(0), ..<_>::default() };
        self.framework.client.accept(accept).await.expect("accepted");
    }

    /// The next update that is not TASK_RUNNING.
    async fn exit(&mut self) -> (TaskStatus, ContainerStatus) {
        loop {
            let status = self.framework.update().await;
            if ![TaskState::Running, TaskState::Killing].contains(&status.state()) {
                return (status.clone(), status.container.unwrap_or_default());
            }
        }
    }

    async fn run(&mut self, task: TaskInfo) -> (TaskStatus, ContainerStatus) {
        self.launch(task).await;
        self.exit().await
    }

    /// A file in the newest sandbox of a task.
    fn read(&self, task: &str, file: &str) -> String {
        let agents = fs::read_dir(self.cluster.workspace.state().join("agent/slaves"));
        let path = format!(
            "frameworks/{}/executors/{task}/runs/latest/{file}",
            self.framework.caller.framework_id
        );
        let mut agents = agents.into_iter().flatten().flatten();
        agents
            .find_map(|agent| fs::read_to_string(agent.path().join(&path)).ok())
            .unwrap_or_default()
    }
}

/// A task of a job that runs `script` in bash. A node that only lends isolates it.
fn of_job(name: &str, script: &str) -> TaskInfo {
    let command = Command { argv: ["bash", "-c", script].map(Into::into).into(), ..<_>::default() };
    TaskInfo {
        command: Some(command),
        job: Some(JobContext::default()),
        confined: true,
        ..task(name, small(), "")
    }
}
