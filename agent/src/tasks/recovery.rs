//! Takes over the containers of an earlier agent, and removes the remains of launches that were cut short.

use super::{
    TaskManager,
    launch::{FRAMEWORK_FILE, INFO_FILE},
    preemption::marked_kill,
    state_files,
};
use crate::{
    config::Recover,
    tasks::{
        executors::{ExecutorSession, decode},
        order,
    },
};
use headroom_agent_cgroups::Class;
use headroom_agent_core::{
    status_update::Kill,
    task::{Place, Task},
    tasks::Input,
};
use headroom_agent_runtime::{
    containerizer::Container,
    containers::ContainerError,
    recovery::{Condition, Recovered},
};
use headroom_types::task_status::Reason;
use std::{collections::BTreeSet, fs};
use tracing::{error, info, warn};

impl TaskManager {
    pub(super) fn take_over(&mut self, policy: Recover) -> Result<(), ContainerError> {
        let found = self.containerizer.recover()?;
        for bad in &found.quarantined {
            warn!("{} was quarantined: {}", bad.path.display(), bad.reason);
            self.containerizer.end_quarantined(bad);
        }
        for launch in &found.cut_short {
            info!(container = launch.id, "removed the remains of an interrupted launch");
            self.containerizer.discard(&launch.id, launch.spec.as_ref());
        }
        let mut adopted = BTreeSet::new();
        for recovered in found.containers {
            let id = recovered.spec.id.clone();
            match self.adopt(recovered, policy) {
                Ok(()) => _ = adopted.insert(id),
                Err(reason) => {
                    error!(
                        container = id,
                        "cannot recover the container, so it is killed: {reason}"
                    )
                }
            }
        }
        self.containerizer.renew_network_filters(self.containers.values());
        self.end_strays(&adopted);
        Ok(())
    }

    fn adopt(&mut self, recovered: Recovered, policy: Recover) -> Result<(), String> {
        let Recovered { dir, spec, condition } = recovered;
        if let Condition::Lost(why) = &condition {
            warn!(task = spec.task, "lost the task: {why}");
        }
        let supervisor = condition.supervisor();
        let is_running = supervisor.is_some();
        let adopted = order::of(&spec).map_err(|error| error.to_string()).and_then(|order| {
            let container = self.containerizer.adopt(&dir, supervisor);
            Ok((order::adopted(&spec, order), container.map_err(|error| error.to_string())?))
        });
        let (task, container) = adopted.inspect_err(|_| self.containerizer.quarantine(&dir))?;
        let mut task = state_files::recovered(&dir, &spec.id, task);
        if is_running {
            resume(&mut task, &container, policy);
            task.kill = task.kill.take().or_else(|| self.kill_if_excluded(&spec));
        }
        if task.place == Place::Executor
            && let Err(error) = self.adopt_executor(task.handle(), &container)
        {
            error!(executor = task.name, "cannot recover the executor, so it is killed: {error}");
            let why = "the agent could not take its executor over";
            task.kill.get_or_insert_with(|| Kill::new(Reason::AgentRestarted, why));
            let _ = container.kill(None);
        }
        let handle = task.handle();
        self.containers.insert(handle, container);
        self.apply(Input::Adopt(Box::new(task)));
        if is_running {
            self.measure(handle);
            self.resume_warning(handle);
        }
        Ok(())
    }

    /// Takes over the tasks in an executor, which registers again.
    fn adopt_executor(&mut self, handle: u64, container: &Container) -> Result<(), String> {
        let (dir, spec) = (container.dir(), container.spec());
        // Before anything can fail: they end with the executor.
        for task in state_files::tasks_in_executor(dir, &spec.id, handle)? {
            self.apply(Input::Adopt(Box::new(task)));
        }
        let read = |name: &str| {
            let path = dir.join(name);
            fs::read(&path).map_err(|error| format!("{}: {error}", path.display()))
        };
        let infos = decode(&read(INFO_FILE)?, &read(FRAMEWORK_FILE)?)?;
        let id = order::of(spec).ok().and_then(|order| order.executor).unwrap_or_default();
        self.sessions.insert(handle, ExecutorSession::new(id, infos, spec.id.clone()));
        Ok(())
    }

    /// Ends the containers in the agent's cgroups that it has no documents of: the agent owns its cgroup
    /// parent (`agent/cgroups/owner`), so nobody else reports them.
    fn end_strays(&self, adopted: &BTreeSet<String>) {
        let Some(tree) = self.containerizer.tree() else { return };
        for class in [Class::Guaranteed, Class::Revocable] {
            let ids = tree.ids(class).unwrap_or_default();
            for id in ids.iter().filter(|id| !adopted.contains(*id)) {
                warn!(container = id, "killing a container without a specification");
                let ended = tree
                    .open_existing(class, id)
                    .and_then(|cgroup| cgroup.kill_all().and_then(|()| cgroup.remove()));
                if let Err(error) = ended {
                    error!("{error}");
                }
            }
        }
    }

    /// Does what the earlier agent was about to do.
    pub(super) fn go_on(&mut self) {
        self.remover.wake();
        let handles: Vec<_> = self.containers.keys().copied().collect();
        handles.iter().for_each(|handle| self.watch(*handle));
        let mut orders = self.journal.unfinished();
        if !orders.is_empty() {
            info!("carrying out {} orders that the earlier agent had received", orders.len());
            self.handle_all(&mut orders);
        }
        self.apply(Input::Recovered);
    }
}

/// Finishes what a crash has cut short for a running task: its promotion, or its preemption.
fn resume(task: &mut Task, container: &Container, policy: Recover) {
    info!(task = task.name, "recovered the running task");
    if let Err(error) = container.finish_promotion() {
        error!("{error}");
    }
    task.kill = marked_kill(container).or(task.kill.take());
    if policy == Recover::Kill {
        let why = "the agent was started with --recover kill";
        task.kill = Some(Kill::new(Reason::AgentRestarted, why));
    }
}
