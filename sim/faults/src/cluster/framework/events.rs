//! What a framework does when it receives an event.

use super::{Framework, Job, Kept, Launched};
use crate::cluster::{
    agent,
    connection::{Client, ConnectionId, Side},
    environment::Environment,
    journal::Entry,
    message::{Call, Event},
};
use headroom_allocator_core::feedback::{OperationState, OperationStatus};
use headroom_types::{
    ids::FrameworkId,
    task_status::{TaskState, TaskStatus},
};
use std::sync::Arc;

impl Framework {
    /// Receives an event.
    pub(crate) fn receive(&mut self, env: &mut Environment, event: Event) {
        let framework = self.index;
        match event {
            Event::Subscribed(id) => self.subscribed(env, id),
            Event::Refused => {
                env.note(Entry::Refused { framework });
                self.id = None;
                self.replace_all();
                self.disconnect(env);
            }
            Event::TornDown => {
                env.note(Entry::TornDown { framework });
                self.replace_all();
                self.disconnect(env);
                // Some try their old id once more, perhaps at another allocator.
                if env.one_in(2) {
                    self.id = None;
                } else {
                    let later_ms = env.seed.between(0, 60_000);
                    self.connects_at = self.connects_at.saturating_add(later_ms);
                }
            }
            Event::Accepted(tasks) => {
                for task in tasks {
                    env.note(Entry::Accepted { framework, task });
                }
            }
            Event::Offers(offers) => {
                self.offers.extend(offers.into_iter().map(|offer| (offer.offer, offer)));
            }
            Event::Rescind(offer) => _ = self.offers.remove(&offer),
            Event::Update(status) => self.told(env, status),
            Event::Operation(status) => self.told_of_operation(env, &status),
        }
    }

    fn subscribed(&mut self, env: &mut Environment, id: FrameworkId) {
        let failover_ms = self.info.failover_timeout.as_millis() as u64;
        // Its stream may have broken meanwhile.
        let stands = self.connection.is_some_and(|connection| env.stands(connection));
        env.note(Entry::Subscribed { framework: self.index, id, failover_ms, stands });
        self.id = Some(id);
        self.is_subscribed = true;
        // It knows nothing for certain now, and asks.
        self.launched.values_mut().for_each(|task| task.heard_at = 0);
    }

    fn told(&mut self, env: &mut Environment, status: TaskStatus) {
        let TaskStatus { name, state, reason, uuid, .. } = status;
        let task: Arc<str> = name.as_str().into();
        let number = uuid.map(agent::number);
        let told =
            Entry::Told { framework: self.index, task: Arc::clone(&task), number, state, reason };
        env.note(told);
        if let Some(uuid) = uuid {
            self.unacknowledged.push((name, uuid));
        }
        let Some(launched) = self.launched.get_mut(&task) else {
            // A task that it has replaced is there again.
            if !state.is_terminal() && state != TaskState::Unreachable {
                env.note(Entry::Kills { framework: self.index, task: Arc::clone(&task) });
                self.call(env, Call::Kill(task));
            }
            return;
        };
        launched.heard_at = env.now;
        if launched.state != state {
            (launched.state, launched.since) = (state, env.now);
        }
        if state == TaskState::Finished || (state == TaskState::Killed && launched.is_killed) {
            self.launched.remove(&task);
        } else if state.is_terminal() {
            self.replace(&task);
        }
    }

    fn told_of_operation(&mut self, env: &mut Environment, status: &OperationStatus) {
        if let Some(uuid) = status.uuid {
            self.call(env, Call::AcknowledgeOperation(status.id.clone(), uuid));
        }
        let Some((name, kept)) = self.operations.remove(&status.id) else { return };
        let is_done = status.state == OperationState::Finished;
        if is_done {
            env.note(Entry::ToldKept { framework: self.index, name: name.clone(), kept });
        }
        // The news that it was made may come after that of its end.
        match self.kept.get_mut(&name) {
            Some(state) if is_done == kept => *state = Kept::Made,
            _ => _ = self.kept.remove(&name),
        }
    }

    /// The connection has ended.
    pub(crate) fn disconnected(&mut self, env: &mut Environment, connection: ConnectionId) {
        if self.connection == Some(connection) {
            self.connection = None;
            self.is_subscribed = false;
            self.offers.clear();
            self.unacknowledged.clear();
            self.connects_at = self.connects_at.max(env.now + env.seed.between(50, 5_000));
        }
    }

    /// The network does not carry messages to one side for a while, or to both.
    pub(crate) fn cut_off(&mut self, env: &mut Environment, ms: u64, to: Option<Side>) {
        let back_at = env.cut_off(Client::Framework(self.index), self.connection, ms, to);
        self.connects_at = self.connects_at.max(back_at);
    }

    pub(super) fn disconnect(&mut self, env: &mut Environment) {
        if let Some(connection) = self.connection {
            env.close(connection, Side::Client);
            self.disconnected(env, connection);
        }
    }

    /// Ends for good.
    pub(crate) fn tear_down(&mut self, env: &mut Environment) {
        self.connects_at = u64::MAX;
        env.note(Entry::TearsDown { framework: self.index });
        self.call(env, Call::Teardown);
    }

    /// Gives a task up and lets its job wait for another attempt.
    pub(super) fn replace(&mut self, name: &str) {
        let Some(Launched { job, .. }) = self.launched.remove(name) else { return };
        let seconds = if self.is_finishing { Some(1) } else { job.seconds };
        self.waiting.push(Job { attempt: job.attempt + 1, seconds, ..job });
    }

    pub(super) fn replace_all(&mut self) {
        for name in self.launched.keys().cloned().collect::<Vec<_>>() {
            self.replace(&name);
        }
    }
}
