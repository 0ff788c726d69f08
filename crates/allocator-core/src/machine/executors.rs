//! Messages to and from executors, and their ends.

use crate::{
    machine::Machine,
    model::{
        command::Caller,
        effect::{AgentOrder, Effect, FrameworkEvent},
        executor::{Executor, ExecutorKey, Host, Kind, MAX_EXECUTORS},
        offer::Offer,
        reply::{Refusal, Reply},
    },
};
use headroom_types::{
    ids::{AgentId, TaskHandle},
    task_status::{Reason, TaskState, TaskStatus},
};

/// FNV-1a: it only has to notice frameworks that reuse an id by mistake.
fn digest(executor: &Executor) -> u64 {
    let step = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    executor.payload.iter().fold(0xcbf2_9ce4_8422_2325, step)
}

impl Machine {
    /// Whether the executor of that description is where the offer is; or why it can't be used.
    pub(crate) fn host_for(&self, offer: &Offer, executor: &Executor) -> Result<Host, String> {
        let digest = digest(executor);
        let framework = self.state.frameworks.get(&offer.framework);
        let Some(framework) = framework else { return Err("its framework is gone".to_owned()) };
        let key: ExecutorKey = (offer.made.agent, offer.revocable, executor.id.as_str().into());
        let Some(handle) = framework.executors.get(&key) else {
            if framework.executors.len() >= MAX_EXECUTORS {
                return Err(format!("a framework has at most {MAX_EXECUTORS} executors"));
            }
            let (is_default, digest) = (executor.is_default, Some(digest));
            return Ok(Host::New(Kind::Executor { is_default, digest }));
        };
        let known = self.state.tasks.by_handle.get(handle).map(|task| (task.kind, task.state));
        match known {
            Some((Kind::Executor { digest: Some(other), .. }, _)) if other != digest => Err(
                format!("executor {:?} is there already, with another description", executor.id),
            ),
            Some((_, TaskState::Killing)) => Err(format!("executor {:?} is ending", executor.id)),
            _ => Ok(Host::There(*handle)),
        }
    }

    /// Takes note of how an executor is: its framework hears only of its end.
    pub(crate) fn settle_executor(
        &mut self,
        handle: TaskHandle,
        status: &TaskStatus,
        effects: &mut Vec<Effect>,
    ) {
        let Some(task) = self.state.tasks.by_handle.get(&handle) else { return };
        let (framework, agent, id) = (task.framework, task.agent, task.name.to_string());
        let is_orphan = task.is_orphan;
        effects.extend(
            status
                .uuid
                .map(|uuid| Effect::Agent(agent, AgentOrder::Acknowledge { task: handle, uuid })),
        );
        if status.state.holds_resources() {
            return;
        }
        // An unreachable one may run on.
        if status.state.is_terminal()
            && !is_orphan
            && self.state.frameworks.contains_key(&framework)
        {
            let ended = wait_status(status.exit_code, status.signal);
            effects.push(Effect::Framework(
                framework,
                FrameworkEvent::ExecutorEnded { agent, executor: id, status: ended },
            ));
        }
        self.forget(handle, effects);
    }

    /// The executors of that id there: none, one, or one of each kind.
    fn executors_of(
        &mut self,
        caller: Caller,
        agent: AgentId,
        id: &str,
    ) -> Result<Vec<TaskHandle>, Refusal> {
        let framework = self.caller(caller)?;
        let of = |revocable| framework.executors.get(&(agent, revocable, id.into())).copied();
        Ok([false, true].into_iter().filter_map(of).collect())
    }

    pub(crate) fn tell_executor(
        &mut self,
        caller: Caller,
        agent: AgentId,
        id: &str,
        data: &[u8],
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let executors = self.executors_of(caller, agent, id)?;
        let to = |handle| {
            Effect::Agent(agent, AgentOrder::ToExecutor { executor: handle, data: data.to_vec() })
        };
        effects.extend(executors.into_iter().map(to));
        Ok(Reply::Done)
    }

    pub(crate) fn executor_says(
        &mut self,
        agent: AgentId,
        executor: TaskHandle,
        data: Vec<u8>,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let task = self.state.tasks.by_handle.get(&executor);
        // An unknown executor has no framework to talk to.
        if let Some(task) = task.filter(|task| task.agent == agent && task.kind.is_executor()) {
            let id = task.name.to_string();
            effects.push(Effect::Framework(
                task.framework,
                FrameworkEvent::FromExecutor { agent, executor: id, data },
            ));
        }
        Ok(Reply::Done)
    }

    pub(crate) fn end_executor(
        &mut self,
        caller: Caller,
        agent: AgentId,
        id: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        for handle in self.executors_of(caller, agent, id)? {
            self.end_task(handle, None, Reason::KilledByFramework, effects);
        }
        Ok(Reply::Done)
    }
}

/// As wait(2) gives it: the exit code in the second byte, or the signal in the first.
fn wait_status(exit_code: Option<i32>, signal: Option<i32>) -> i32 {
    exit_code.map_or(signal.unwrap_or(0) & 0x7f, |code| (code & 0xff) << 8)
}
