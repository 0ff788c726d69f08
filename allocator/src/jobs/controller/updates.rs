//! What a controller hears: offers, and updates of its tasks.

use super::{Instance, JobController};
use crate::{
    convert::{millis, task::status_out},
    jobs::{placement, snapshot::SeenTask, task_exit, task_updates},
};
use headroom_allocator_core::{
    command::{Command, ExpectedAgent},
    effect::{FrameworkEvent, OfferMade},
    ids::TaskHandle,
    tasks::TaskStatus,
};
use headroom_jobs::{job_state::TaskEvent, restart::End};
use headroom_proto::v1;
use std::sync::Arc;
use tracing::info;

/// So many ends are remembered. Agents repeat only those of the last moments before a leader's end.
const MAX_COUNTED: usize = 256;

/// What is left to do of a turn's events.
#[derive(Default)]
pub(super) struct Heard {
    pub(super) offers: Vec<Arc<OfferMade>>,
    pub(super) acknowledgements: Vec<Command>,
    /// Why a task has failed by its new description.
    pub(super) failure: Option<String>,
}

impl JobController {
    pub(super) fn hear(&mut self, events: Vec<FrameworkEvent>) -> Heard {
        let mut heard = Heard::default();
        for event in events {
            match event {
                FrameworkEvent::Offers(offers) => heard.offers.extend(offers),
                FrameworkEvent::Rescind { offer, .. } => {
                    heard.offers.retain(|made| made.offer != offer);
                }
                FrameworkEvent::Update(status) => self.update(status, &mut heard),
                _ => {}
            }
        }
        heard
    }

    pub(super) fn update(&mut self, status: TaskStatus, heard: &mut Heard) {
        if let Some(uuid) = status.uuid {
            let (caller, task) = (self.caller, status.name.clone());
            heard.acknowledgements.push(Command::Acknowledge { caller, task, uuid });
        }
        self.note_run_time(&status);
        let Some(at) = self.by_name.get(&status.name).copied() else {
            if self.update_batch(&status, heard) {
                return;
            }
            if !status.state.is_terminal() {
                self.kill_named(status.name, "its job has no such task any more");
            }
            return;
        };
        let (handle, instance) = (status.handle, &mut self.instances[at]);
        if handle.is_some() && handle <= instance.ended {
            return;
        }
        let is_counted = |number| {
            number < self.job.tasks[at].min_handle || self.job.counted_handles.contains(&number)
        };
        if handle.map(TaskHandle::number).is_some_and(is_counted) {
            return self.repeated(status, heard);
        }
        instance.handle = handle.or(instance.handle);
        let status = status_out(status);
        let endpoint = status.container.iter().filter(|container| !container.peer_key.is_empty());
        endpoint.for_each(|it| instance.endpoint = Some((it.peer_key.clone(), it.peer_port)));
        if let Some(container) = &status.container {
            self.note_container(at, container);
        }
        task_updates::verdict(&status)
            .into_iter()
            .for_each(|verdict| self.progress.note_verdict(at, verdict));
        let news = task_updates::of(&status, &self.job.tasks[at]);
        if !self.job.tasks[at].outdated
            && (news == TaskEvent::Ended(End::Failed) || task_exit::is_refusal(&status))
        {
            self.note_failure(at, &status, heard);
        }
        self.note(at, news, status.reason() == v1::Reason::Reconciliation);
    }

    fn note_failure(&mut self, at: usize, status: &v1::TaskStatus, heard: &mut Heard) {
        let one = &mut self.job.tasks[at];
        if one.former.is_some() {
            heard.failure = Some(task_updates::failure(status));
        }
        if status.reason() == v1::Reason::MemoryLimit {
            placement::grow(one);
        }
        let count = one.recent_failures.map_or(0, |failures| failures.count).saturating_add(1);
        let (reason, exit_code) = (status.reason, status.exit_code);
        one.recent_failures =
            Some(v1::RecentFailures { count, reason, exit_code, next_start_ms: None });
        self.has_changed = true;
    }

    /// An update of a launch whose end an earlier controller has counted.
    fn repeated(&mut self, status: TaskStatus, heard: &mut Heard) {
        if !status.state.is_terminal() {
            // It was lost or handed over, and has returned to a later leader. Its name may be its successor's by now.
            info!(job = self.info.name, task = status.name, "kills a launch that was given up");
            status
                .handle
                .into_iter()
                .for_each(|handle| self.call(Command::OperatorKill(handle, None)));
        } else if status.uuid.is_some() {
            // That controller may have launched it again since. Only the core can tell.
            let named = vec![(status.name, ExpectedAgent::Any)];
            heard.acknowledgements.push(Command::Reconcile(self.caller, named));
        }
    }

    pub(super) fn note(&mut self, at: usize, news: TaskEvent, is_answer: bool) {
        let was_outdated = self.job.tasks[at].outdated;
        let is_counted = self.progress.note(self.now, at, news, is_answer);
        self.has_changed |= is_counted;
        task_updates::remember(&self.progress, at, &mut self.job.tasks[at]);
        if task_updates::is_end(news) && !self.progress.stage(self.now, at).has_place() {
            let delay = self.progress.starts_from(at).map(|from| from.saturating_sub(self.now));
            if let Some(failures) = &mut self.job.tasks[at].recent_failures {
                failures.next_start_ms = delay.map(|delay| self.unix_ms + millis(delay));
            }
            let Instance { handle, ended, due_since, .. } = self.instances[at];
            if was_outdated && handle.is_none() {
                // The core knows no such task, but a lost agent may bring it back to a later leader.
                self.job.tasks[at].min_handle = self.next_handle;
            }
            let starts_again = self.job.tasks[at].end() == v1::JobTaskEnd::Unspecified;
            let counted = &mut self.job.counted_handles;
            counted.extend(handle.filter(|_| is_counted && starts_again).map(TaskHandle::number));
            counted.drain(..counted.len().saturating_sub(MAX_COUNTED));
            self.instances[at] =
                Instance { ended: handle.max(ended), due_since, ..Instance::default() };
        }
    }

    /// Asks about a launch of which two looks know and no update: after a restart of the allocator, a returning agent
    /// may have a newer one of that name.
    pub(super) fn compare(&mut self, at: usize, seen: &SeenTask) {
        let instance = &mut self.instances[at];
        let unheard =
            Some(seen.handle).filter(|handle| seen.runs && Some(*handle) > instance.handle);
        if std::mem::replace(&mut instance.unheard, unheard) == unheard && unheard.is_some() {
            self.progress.doubt(at);
            let named = vec![(seen.name.to_string(), ExpectedAgent::Any)];
            self.call(Command::Reconcile(self.caller, named));
        }
    }
}
