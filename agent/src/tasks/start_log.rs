//! The log's line for each start, which tells the node's owner who has run what.

use super::TaskManager;
use headroom_agent_runtime::containers::{Command, ContainerSpec, batch};
use tracing::info;

/// The log quotes each value, so that none can begin a line of its own. It has no arguments, which may be passwords.
fn log_start(spec: &ContainerSpec, task: &str, command: &Command) {
    let person = if spec.principal.is_empty() {
        "a user of the allocator's machine"
    } else {
        &spec.principal
    };
    info!(
        task,
        framework = spec.framework,
        container = spec.id,
        person,
        account = spec.account(),
        program = command.program(),
        image = spec.image_name(),
        "started the task"
    );
}

impl TaskManager {
    pub(super) fn log_start(&mut self, handle: u64, spec: &ContainerSpec) {
        if spec.batch.is_empty() {
            log_start(spec, &spec.task, &spec.command);
        } else {
            self.unlogged.insert(handle);
        }
    }

    /// Which tasks of a batch start is known when its container runs, or has exited.
    pub(super) fn log_batch(&mut self, handle: u64) {
        let container = self.unlogged.take(&handle).and_then(|handle| self.containers.get(&handle));
        let Some(container) = container else { return };
        let spec = container.spec();
        for one in spec.batch.iter().take(batch::status(container.dir(), spec).len()) {
            let own = (!one.argv.is_empty()).then(|| Command::Argv(one.argv.clone()));
            log_start(spec, &one.task, own.as_ref().unwrap_or(&spec.command));
        }
    }

    pub(super) fn log_running_batches(&mut self) {
        for handle in self.unlogged.clone() {
            if self.containers.get(&handle).is_none_or(|container| !container.is_starting()) {
                self.log_batch(handle);
            }
        }
    }
}
