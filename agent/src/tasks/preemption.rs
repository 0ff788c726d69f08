//! The task manager's side of kills by the meter (`meter/preemption` lists what may crash).

use super::TaskManager;
use headroom_agent_cgroups::{Class, ContainerCgroup};
use headroom_agent_core::{status_update::Kill, tasks::Input};
use headroom_agent_runtime::{
    containerizer::{Container, Containerizer},
    containers::{ContainerError, ContainerSpec},
};

impl TaskManager {
    /// Stores the reason if the meter has killed the task. Until then only its cgroup has it.
    pub(super) fn record_preemption(&mut self, handle: u64) {
        let known = self.tasks.get(handle).and_then(|task| task.kill.as_ref());
        if !known.is_some_and(Kill::is_immediate_preemption)
            && let Some(kill) = self.containers.get(&handle).and_then(marked_kill)
        {
            self.apply(Input::Preempt(handle, kill));
        }
    }
}

/// The kill that the meter has decided for a container.
pub(super) fn marked_kill(container: &Container) -> Option<Kill> {
    Some(Kill::immediate_preemption(&lent_cgroup(container)?.preemption()?))
}

/// Promotes a lent container. `None`: the meter has killed it.
pub(super) fn promote_unless_killed(
    containerizer: &Containerizer,
    container: &mut Container,
    spec: ContainerSpec,
) -> Option<Result<(), ContainerError>> {
    if lent_cgroup(container).is_some_and(|lent| !lent.mark_promoted()) {
        return None;
    }
    let done = containerizer.promote(container, spec);
    if let Some(still_lent) = lent_cgroup(container) {
        still_lent.unmark_promoted();
    }
    Some(done)
}

fn lent_cgroup(container: &Container) -> Option<&ContainerCgroup> {
    container.cgroup().filter(|_| container.spec().class == Class::Revocable)
}
