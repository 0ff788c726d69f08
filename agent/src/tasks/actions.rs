//! Carries out the decisions about tasks.

use super::{Message, TaskManager, batch::at_once, state_files};
use crate::{meter, tasks::order};
use headroom_agent_cgroups::Class;
use headroom_agent_core::{
    task::{Place, Task},
    tasks::{Action, End, Input, JournalEntry},
};
use headroom_agent_runtime::{containerizer::Container, containers::destroy_volume, peers};
use headroom_proto::v1 as wire;
use std::{path::PathBuf, time::Duration};
use tokio::time::sleep;
use tracing::{error, info, warn};

/// The smallest memory limit of an executor's container (Mesos: 32 MB).
pub(super) const LEAST_MEMORY_BYTES: u64 = 32 << 20;

impl TaskManager {
    /// Carries out actions and returns their results. Updates are stored before any is sent. Starts
    /// come last, all at once.
    pub(super) fn carry_out(&mut self, actions: Vec<Action>) -> Vec<Input> {
        let (mut stores, mut others, mut starts) = (Vec::new(), Vec::new(), Vec::new());
        for action in actions {
            match action {
                Action::Store(handle) => stores.push(handle),
                Action::Start(handle) => starts.push(handle),
                action => others.push(action),
            }
        }
        stores.sort_unstable();
        stores.dedup();
        let mut answers = self.store(&stores);
        answers.extend(others.into_iter().filter_map(|action| self.act(action)));
        if !starts.is_empty() {
            self.weigh_more();
        }
        answers.extend(self.start(starts));
        answers
    }

    fn act(&mut self, action: Action) -> Option<Input> {
        match action {
            // Handled together.
            Action::Store(_) | Action::Start(_) => {}
            Action::Finish(JournalEntry::Launch(handle)) => self.journal.finish(handle),
            Action::Finish(JournalEntry::Group(first)) => self.journal.finish_group(first),
            Action::Refuse(task, update) => self.refuse(&task, &update),
            Action::StoreKill(handle) => {
                let task = self.tasks.get(handle)?;
                info!(task = task.name, reason = ?task.kill.as_ref()?.reason, "killing the task");
                headroom_agent_runtime::supervisor::store_kill(
                    &self.dir(task)?,
                    task.kill.as_ref()?,
                );
            }
            Action::RemovePayload(handle, uuid) => {
                state_files::remove_payload(&self.dir(self.tasks.get(handle)?)?, &uuid);
            }
            Action::Send(handle) => return (!self.send(handle)).then_some(Input::Unsent(handle)),
            Action::SendState(handle) => self.send_state(handle),
            Action::Kill(handle, grace_ms) => {
                self.report_signal(handle);
                let error = self.containers.get(&handle)?.kill(grace_ms).err()?;
                error!("{error}");
                return Some(Input::Undelivered(handle));
            }
            Action::Warn(handle) => self.warn(handle),
            Action::Force(handle) => {
                let error = self.containers.get(&handle)?.force().err()?;
                error!("{error}");
            }
            Action::ShutDown(executor, grace_ms) => return self.shut_down(executor, grace_ms),
            Action::HandOver(executor, tasks) => self.hand_over(executor, &tasks),
            Action::KillInside(executor, task, grace_ms) => {
                self.sessions.get_mut(&executor)?.kill(&task, grace_ms);
            }
            Action::Confirm(executor, task, uuid) => {
                self.sessions.get_mut(&executor)?.acknowledge(&task, uuid.as_bytes());
            }
            Action::Resize(executor) => self.resize(executor),
            Action::CleanUp(executor) => {
                let container = self.containers.get(&executor)?;
                info!(executor = container.spec().task, "the executor exited after its last task");
                if let Err(error) = container.cleanup() {
                    error!("{error}");
                }
            }
            Action::Promote(handle) => return self.promote(handle),
            Action::Forget(task) => self.forget(&task),
        }
        None
    }

    /// The directory of a task's documents.
    pub(super) fn dir(&self, task: &Task) -> Option<PathBuf> {
        match task.place {
            Place::InExecutor(executor) => {
                let executor = self.containers.get(&executor)?;
                Some(state_files::dir_in_executor(executor.dir(), task.handle()))
            }
            _ => Some(self.containers.get(&task.handle())?.dir().to_owned()),
        }
    }

    /// Stores the updates of tasks. Where the disk is full they stay in memory, and are sent too: it must
    /// not hide the end of a task.
    fn store(&self, handles: &[u64]) -> Vec<Input> {
        let tasks = handles.iter().filter_map(|handle| {
            let task = self.tasks.get(*handle)?;
            Some((*handle, self.dir(task)?, &task.updates))
        });
        let results = state_files::store_updates(&self.containerizer.durable, tasks.collect());
        let warn =
            |error| warn!("cannot store status updates, so they are in memory only: {error}");
        let stored = |(handle, result): (u64, Result<(), _>)| {
            result.map(|()| Input::Stored(handle)).map_err(warn).ok()
        };
        results.into_iter().filter_map(stored).collect()
    }

    /// Reads how containers have ended, and removes their cgroups.
    pub(super) fn read_ends(&mut self, handles: &[u64]) -> Vec<Input> {
        handles.iter().for_each(|handle| self.record_preemption(*handle));
        let is_alive =
            |handle: &&u64| self.tasks.get(**handle).is_some_and(|task| !task.has_ended());
        let ended = handles.iter().filter(is_alive);
        let mut ended: Vec<_> =
            ended.filter_map(|at| Some((*at, self.containers.get(at)?))).collect();
        let is_docker = ended.iter().any(|(_, container)| container.spec().docker.is_some());
        let mut ends = at_once(&mut ended, |(handle, container)| (*handle, read_end(container)));
        if is_docker {
            self.docker_leftovers.start();
        }
        for (handle, end) in &mut ends {
            self.add_timeline(*handle, end);
            let _ = self.outputs.meter.try_send(meter::Message::Remove(*handle));
            self.release_disk_space(*handle, end);
            self.log_batch(*handle);
            self.count_end(*handle, end);
        }
        ends.into_iter().map(|(handle, end)| Input::Ended(handle, Box::new(end))).collect()
    }

    fn add_timeline(&self, handle: u64, end: &mut End) {
        let found = self.outputs.timelines.borrow().iter().find(|(own, _)| *own == handle).copied();
        let (Some((_, mut timeline)), Ok(Some(exit))) = (found, &mut end.exit) else { return };
        let ran = Duration::from_millis(exit.finished_unix_ms.saturating_sub(exit.started_unix_ms));
        timeline.finish(ran, exit.usage.cpu_usage_ns);
        timeline.complete(&mut exit.usage);
    }

    /// Asks an executor to end by itself.
    fn shut_down(&mut self, executor: u64, grace_ms: u64) -> Option<Input> {
        if !self.sessions.get_mut(&executor).is_some_and(|session| session.shut_down()) {
            return Some(Input::Unheard(executor));
        }
        let inbox = self.outputs.inbox.clone();
        tokio::spawn(async move {
            sleep(Duration::from_millis(grace_ms)).await;
            if let Some(inbox) = inbox.upgrade() {
                let _ = inbox.send(Message::Input(Input::GraceOver(executor))).await;
            }
        });
        None
    }

    /// Fits an executor's container to what it and its tasks hold together.
    fn resize(&self, executor: u64) {
        let Some(task) = self.tasks.get(executor).filter(|task| !task.has_ended()) else { return };
        let Some(cgroup) = self.containers.get(&executor).and_then(Container::cgroup) else {
            return;
        };
        self.watch_disk_space(executor);
        let request = self.tasks.held_by(task);
        let [cpus, ..] = request.units();
        let bytes = self.tasks.memory_bytes_of(task).max(LEAST_MEMORY_BYTES);
        let set = cgroup.set_cpu_weight(cpus).and_then(|()| cgroup.raise_memory_limit(bytes));
        if let Err(error) = set {
            warn!("cannot change the limits of an executor: {error}");
        }
        let resize = meter::Message::Resize(executor, request);
        if task.place == Place::Executor && self.outputs.meter.try_send(resize).is_err() {
            warn!("the meter is overloaded: it keeps the old resources of an executor");
        }
    }

    /// Moves a task's container to guaranteed resources. If the agent dies first, its next hello names
    /// the task as lent, and the allocator repeats the order.
    fn promote(&mut self, handle: u64) -> Option<Input> {
        let task = self.tasks.get(handle)?;
        let container = self.containers.get_mut(&handle)?;
        let was_lent = container.spec().class == Class::Revocable;
        if !was_lent
            && task.promotion.as_ref().is_some_and(|size| size.amounts != task.order.amounts)
        {
            return self.resize_task(handle);
        }
        let done = if was_lent {
            let spec = order::promoted(container.spec(), &task.order, task.promotion.as_ref()?);
            super::preemption::promote_unless_killed(&self.containerizer, container, spec)?
        } else {
            container.finish_promotion()
        };
        match &done {
            Ok(()) => info!(task = task.name, "promoted the task to guaranteed resources"),
            Err(error) => error!(task = task.name, "cannot promote the task yet: {error}"),
        }
        // As soon as its description says so it is promised, whether all of it has moved or not.
        let is_changed = was_lent && container.spec().class == Class::Guaranteed;
        let memory_bytes = is_changed.then_some(container.spec().memory_bytes);
        if is_changed {
            // The meter reads the files of the new cgroups.
            let _ = self.outputs.meter.try_send(meter::Message::Remove(handle));
            self.measure(handle);
        }
        Some(Input::Promoted { handle, memory_bytes, is_done: done.is_ok() })
    }

    fn forget(&mut self, task: &Task) {
        if let Place::InExecutor(executor) = task.place {
            if let Some(container) = self.containers.get(&executor) {
                self.ended.note(task, container);
            }
            if let Some(dir) = self.dir(task)
                && let Err(error) = state_files::forget_in_executor(&dir)
            {
                warn!("cannot remove the files of a task: {error}");
            }
            return;
        }
        let Some(container) = self.containers.remove(&task.handle()) else { return };
        self.sessions.remove(&task.handle());
        self.ended.note(task, &container);
        self.containerizer.durable.forget(&container.spec().id);
        match container.forget() {
            Ok(()) => info!(task = task.name, "the task's exit was acknowledged"),
            Err(error) => warn!("{error}"),
        }
        self.has_forgotten = true;
    }
}

/// Reads the exit status of a container whose supervisor has ended, and removes its cgroup.
fn read_end(container: &Container) -> End {
    let exit = container.exit().map_err(|error| error.to_string());
    if let Err(error) = container.cleanup() {
        error!("{error}");
    }
    let (task, outcome) = (&container.spec().task, exit.as_ref().ok().and_then(Option::as_ref));
    info!(
        task,
        outcome = outcome.map(|exit| tracing::field::debug(&exit.outcome)),
        "the task exited"
    );
    tracing::debug!(task, ?exit, "its exit status");
    End {
        exit,
        checked: container.checked(),
        has_started: !container.is_starting(),
        node_restarted: container.is_of_earlier_boot(),
    }
}

impl TaskManager {
    /// If it fails or the agent dies first, the next hello has the earlier size, and the allocator repeats the order.
    pub(super) fn resize_task(&mut self, handle: u64) -> Option<Input> {
        let task = self.tasks.get(handle)?;
        let (size, container) = (task.promotion.as_ref()?, self.containers.get_mut(&handle)?);
        let resized =
            self.containerizer.resize(container, size.amounts.cpus(), order::document(size));
        if let Err(error) = &resized {
            warn!(task = task.name, "cannot resize the task yet: {error}");
        } else if self.outputs.meter.try_send(meter::Message::Follow(handle, size.amounts)).is_err()
        {
            warn!(task = task.name, "the meter is overloaded: it keeps the task's earlier size");
        }
        let memory_bytes = resized.is_ok().then_some(task.memory_bytes);
        Some(Input::Promoted { handle, memory_bytes, is_done: resized.is_ok() })
    }
}

/// After so many ticks, documents are deleted even while further tasks end.
const MAX_REMOVAL_WAITS: u32 = 5;

impl TaskManager {
    /// Deleting waits for a tick in which no task was forgotten: it would slow down a burst of launches.
    pub(super) fn remove_forgotten(&mut self) {
        if std::mem::take(&mut self.has_forgotten) && self.removal_waits < MAX_REMOVAL_WAITS {
            self.removal_waits += 1;
        } else if std::mem::take(&mut self.removal_waits) > 0 {
            self.remover.wake();
        }
    }

    pub(super) fn destroy_volume(&self, order: wire::DestroyVolume) {
        let wire::DestroyVolume { role, volume_id, .. } = order;
        match destroy_volume(self.containerizer.layout(), &role, &volume_id) {
            Ok(()) => {
                info!(role, volume = volume_id, "destroyed a volume");
                let destroyed = wire::VolumeDestroyed { role, volume_id };
                // Without this answer the allocator repeats the order when the agent reconnects.
                let destroyed = wire::agent_message::Message::VolumeDestroyed(destroyed);
                let _ = self.outputs.messages.try_send(destroyed);
            }
            Err(error) => error!(role, volume = volume_id, "cannot destroy a volume: {error}"),
        }
        self.remover.wake();
    }
}

impl TaskManager {
    pub(super) fn tell_peers(&self, told: &wire::Peers) {
        for container in self.containers.values() {
            let spec = container.spec();
            let has_names = spec.docker.as_ref().is_some_and(|docker| docker.names.is_some());
            if has_names
                && spec.framework == told.framework_id
                && let Err(error) = peers::store(container.dir(), told)
            {
                warn!(
                    task = spec.task,
                    "it does not learn where the others of its job are: {error}"
                );
            }
        }
    }
}
