//! What the agent's decisions do to the node.

use super::{Agent, Container, uuid};
use crate::cluster::{
    environment::Environment,
    journal::{Entry, Holding},
    message::{Report, Update},
    planted::Planted,
};
use headroom_agent_core::{
    status_update::StatusUpdate,
    tasks::{Action, Input, JournalEntry},
};
use headroom_types::{
    ids::TaskHandle,
    reservation::Parts,
    resources::Resources,
    task_status::{Reason, TaskState},
};
use uuid::Uuid;

impl Agent {
    pub(super) fn carry_out(&mut self, env: &mut Environment, action: Action) -> Option<Input> {
        match action {
            Action::Start(handle) => return self.start(env, handle),
            Action::Finish(JournalEntry::Launch(handle) | JournalEntry::Group(handle)) => {
                self.orders.remove(&handle);
                self.journal.remove(&handle);
            }
            Action::Refuse(task, update) => {
                let StatusUpdate { state, reason, .. } = *update;
                let update = Some(Update { state, reason, uuid: None });
                let handle = TaskHandle::from_number(task.handle());
                self.report(env, Report::Update(handle, update, state));
            }
            Action::Store(handle) => return self.store(env, handle),
            Action::StoreKill(handle) => self.store_kill(env, handle)?,
            Action::Send(handle) => self.send(env, handle)?,
            Action::SendState(handle) if !env.has(Planted::NewestStateWaits) => {
                let state = self.tasks.get(handle)?.state;
                self.report(env, Report::Update(TaskHandle::from_number(handle), None, state));
            }
            // The request to the supervisor is a file.
            Action::Kill(handle, _) if !self.has_room(env) => {
                let is_lost = env.has(Planted::KillLost);
                return (!is_lost).then_some(Input::Undelivered(handle));
            }
            Action::Force(_) if env.has(Planted::KillLost) => {}
            Action::Kill(handle, _) => self.containers.get_mut(&handle)?.end(env),
            Action::Force(handle) => self.containers.get_mut(&handle)?.force(env.now),
            Action::Forget(task) => _ = self.containers.remove(&task.handle()),
            // Its tasks neither are executors nor run in some, and nobody promotes them.
            _ => {}
        }
        None
    }

    fn start(&mut self, env: &mut Environment, handle: u64) -> Option<Input> {
        let (epoch, launch) = self.orders.get(&handle)?.clone();
        let (node, task) = (self.node, launch.task.name.clone());
        let fails = env.one_in(30).then_some(Reason::LaunchFailed);
        let fails = fails.or_else(|| (!self.has_room(env)).then_some(Reason::StateDirectoryFull));
        if let Some(reason) = fails {
            env.note(Entry::Ends { node, task, state: TaskState::Failed });
            let failed = StatusUpdate::failed(reason, "");
            return Some(Input::NotLaunched(handle, Box::new(failed)));
        }
        let holds = holding(&launch.task.request, &launch.reserved);
        env.note(Entry::Starts { node, task, holds, epoch });
        self.containers.insert(handle, Container::start(env, launch));
        Some(Input::Launched(handle, container_id(handle)))
    }

    /// The disk gets the updates of a task. On a full disk the agent has them alone.
    fn store(&mut self, env: &mut Environment, handle: u64) -> Option<Input> {
        let has_room = self.has_room(env);
        let (node, task) = (self.node, self.tasks.get(handle)?);
        let container = self.containers.get_mut(&handle)?;
        for queued in task.updates.iter() {
            let (uuid, state) = (queued.uuid.parse().ok()?, queued.update.state);
            if !container.made.contains(&uuid) {
                container.made.push(uuid);
                let task = container.launch.task.name.clone();
                if state.is_terminal() {
                    env.note(Entry::Ends { node, task: task.clone(), state });
                }
                let number = container.made.len() as u32;
                env.note(Entry::Reports { node, task, number, state });
            }
        }
        has_room.then(|| {
            container.updates = task.updates.clone();
            Input::Stored(handle)
        })
    }

    fn store_kill(&mut self, env: &mut Environment, handle: u64) -> Option<()> {
        let (kill, epoch) = (self.tasks.get(handle)?.kill.clone()?, self.epoch);
        let has_room = self.has_room(env);
        let container = self.containers.get_mut(&handle)?;
        if !std::mem::replace(&mut container.is_killed, true) {
            let task = container.launch.task.name.clone();
            env.note(Entry::Killed { node: self.node, task, reason: kill.reason, epoch });
        }
        if has_room {
            container.kill = Some(kill);
        }
        Some(())
    }

    fn send(&self, env: &mut Environment, number: u64) -> Option<()> {
        let task = self.tasks.get(number)?;
        let queued = task.updates.iter().next()?;
        let made = &self.containers.get(&number)?.made;
        let at = made.iter().position(|uuid| uuid.to_string() == queued.uuid)?;
        let handle = TaskHandle::from_number(number);
        let uuid = Some(uuid(handle, at as u32 + 1));
        let (state, reason) = (queued.update.state, queued.update.reason);
        let newest = if env.has(Planted::NewestStateWaits) { state } else { task.state };
        self.report(env, Report::Update(handle, Some(Update { state, reason, uuid }), newest));
        Some(())
    }
}

pub(super) fn container_id(handle: u64) -> String {
    Uuid::from_u128(u128::from(handle) << 64).to_string()
}

fn holding(request: &Resources, reserved: &Parts) -> Holding {
    let volumes = reserved.keys().filter_map(|tag| tag.volume.as_ref());
    Holding {
        amounts: request.amounts.0,
        ports: request.ports.ranges().iter().flat_map(|(first, last)| *first..=*last).collect(),
        volumes: volumes.map(|volume| volume.id.clone()).collect(),
    }
}
