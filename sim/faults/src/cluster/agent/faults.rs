//! What befalls a node, and what its next agent finds.

use super::{Agent, actions::container_id, task};
use crate::cluster::{
    connection::{Client, Side},
    environment::Environment,
    journal::Entry,
    planted::Planted,
};
use headroom_agent_core::{
    link::{Identity, LinkSession},
    tasks::{Input, Tasks},
};
use headroom_types::task_status::TaskState;
use std::time::Duration;

impl Agent {
    pub(super) const fn has_room(&self, env: &Environment) -> bool {
        env.now >= self.disk_is_full_until
    }

    pub(crate) fn fill_disk(&mut self, env: &mut Environment, ms: u64) {
        env.note(Entry::NodeDiskFills { node: self.node, ms });
        self.disk_is_full_until = env.now + ms;
    }

    /// The network does not carry messages to one side for a while, or to both.
    pub(crate) fn cut_off(&mut self, env: &mut Environment, ms: u64, to: Option<Side>) {
        let back_at = env.cut_off(Client::Agent(self.node), self.connection, ms, to);
        self.connects_at = self.connects_at.max(back_at);
    }

    /// The agent's process ends and is started again; its tasks run on.
    pub(crate) fn restart(&mut self, env: &mut Environment) {
        env.note(Entry::AgentRestarts { node: self.node });
        self.disconnect(env);
        self.recover(env);
    }

    /// The next process finds the containers and the journal of the last one.
    fn recover(&mut self, env: &mut Environment) {
        self.is_recovering = true;
        self.tasks = Tasks::new(Duration::ZERO);
        self.late_orders.clear();
        if env.has(Planted::JournalForgotten) {
            self.journal.clear();
        }
        let found = self.containers.iter().map(|(handle, container)| {
            let (updates, kill) = (container.updates.clone(), container.kill.clone());
            task(&container.launch).recovered(container_id(*handle), Some(updates), kill)
        });
        for task in found.collect::<Vec<_>>() {
            self.apply(env, Input::Adopt(Box::new(task)));
        }
        self.orders.clone_from(&self.journal);
        for (_, launch) in self.journal.values().cloned().collect::<Vec<_>>() {
            self.apply(env, Input::Launch(Box::new(task(&launch))));
        }
        self.apply(env, Input::Recovered);
        for handle in self.containers.keys().copied().collect::<Vec<_>>() {
            self.notice(env, handle);
        }
        self.is_recovering = false;
    }

    /// All tasks end with the node; the agent reports them when it is up again.
    pub(crate) fn reboot(&mut self, env: &mut Environment) {
        env.note(Entry::Reboots { node: self.node });
        self.disconnect(env);
        self.connects_at += env.seed.between(0, 60_000);
        self.containers.values_mut().for_each(|container| container.lose_power(env));
        self.recover(env);
    }

    /// The agent starts with an empty state directory. It ends the tasks that it finds, because it knows
    /// nothing of them, and is a new agent for the allocator.
    pub(crate) fn lose_disk(&mut self, env: &mut Environment) {
        let node = self.node;
        env.note(Entry::NodeDiskLost { node });
        self.disconnect(env);
        let orders = self.journal.values().map(|(_, launch)| launch);
        let running = self.containers.values().filter(|container| !container.has_ended());
        for launch in running.map(|container| &container.launch).chain(orders) {
            let (task, state) = (launch.task.name.clone(), TaskState::Killed);
            env.note(Entry::Ends { node, task, state });
        }
        self.containers.clear();
        self.journal.clear();
        self.lives += 1;
        self.is_member = false;
        self.link = LinkSession::new(Identity::default());
        self.recover(env);
    }

    /// An order of an older allocator comes late.
    pub(crate) fn receive_late(&mut self, env: &mut Environment) {
        let is_old = |epoch: u32| !self.link.obeys(epoch.into());
        if let Some((epoch, order)) = self.last_order.clone().filter(|last| is_old(last.0)) {
            self.receive(env, epoch, order);
        }
    }

    /// After the last fault the agent connects soon.
    pub(crate) fn heal(&mut self, env: &Environment) {
        self.connects_at = self.connects_at.min(env.now + 5_000);
        self.disk_is_full_until = 0;
    }
}
