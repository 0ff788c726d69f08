//! One node: the agent's real decisions about its link and its tasks, between simulated processes, a
//! simulated disk and the simulated network. Tasks run on while their agent is away.

mod actions;
mod container;
mod faults;

use super::{
    connection::{Client, ConnectionId, Side},
    environment::{Environment, Who},
    fault::Fault,
    journal::Entry,
    message::{Held, Hello, Launch, Message, Order, Report, key_of},
    planted::Planted,
};
use container::{Container, Process};
use headroom_agent_core::{
    link::{Identity, LinkSession},
    order::StoredOrder,
    status_update::Kill,
    task::{Place, Task},
    tasks::{End, Input, Now, Tasks},
};
use headroom_types::{ids::TaskHandle, resources::Resources, time::Time};
use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

/// One node's agent and its tasks.
pub(crate) struct Agent {
    node: usize,
    total: Resources,
    /// How often it has begun with an empty disk.
    lives: u32,
    link: LinkSession,
    connection: Option<ConnectionId>,
    /// It does not connect before this.
    connects_at: u64,
    tasks: Tasks,
    containers: BTreeMap<u64, Container>,
    /// Launch orders that are not carried out, with their epochs.
    orders: BTreeMap<u64, (u32, Launch)>,
    /// Those of them that the disk has.
    journal: BTreeMap<u64, (u32, Launch)>,
    /// The epoch of the order that it obeys now.
    epoch: u32,
    /// The last order of another kind than welcomes; a fault repeats it late.
    last_order: Option<(u32, Order)>,
    disk_is_full_until: u64,
    is_recovering: bool,
    /// It knows whose member it is, and proves its key.
    is_member: bool,
    /// Only for [`Planted::OrdersStoredLate`].
    late_orders: Vec<(u32, Launch)>,
}

impl Agent {
    pub(crate) fn new(node: usize, total: Resources) -> Self {
        Self {
            node,
            total,
            lives: 1,
            link: LinkSession::new(Identity::default()),
            connection: None,
            connects_at: 0,
            tasks: Tasks::new(Duration::ZERO),
            containers: BTreeMap::new(),
            orders: BTreeMap::new(),
            journal: BTreeMap::new(),
            epoch: 0,
            last_order: None,
            disk_is_full_until: 0,
            is_recovering: false,
            is_member: false,
            late_orders: Vec::new(),
        }
    }

    /// It hears whose member it is.
    pub(crate) const fn join(&mut self) {
        self.is_member = true;
    }

    pub(crate) const fn connection(&self) -> Option<ConnectionId> {
        self.connection
    }

    pub(crate) const fn total(&self) -> &Resources {
        &self.total
    }

    /// What it still has, for people.
    pub(crate) fn waits_for(&self) -> String {
        let tasks = self.tasks.iter().map(|task| {
            let waiting = task.updates.iter().count();
            format!("{} {:?}, {waiting} updates wait", task.name, task.state)
        });
        let tasks = tasks.collect::<Vec<_>>().join(", ");
        let link = if self.link.is_welcome() { "registered" } else { "not registered" };
        format!("node {} ({link}): [{tasks}]", self.node)
    }

    /// Whether it has nothing left: no task, and nothing to report.
    pub(crate) fn is_idle(&self) -> bool {
        self.link.is_welcome() && self.tasks.iter().next().is_none()
    }

    /// Changes processes whose time has come, connects, and repeats updates. Called once a step.
    pub(crate) fn act(&mut self, env: &mut Environment) {
        for handle in self.containers.keys().copied().collect::<Vec<_>>() {
            self.go_on(env, handle);
        }
        match self.connection {
            None if env.now >= self.connects_at => self.say_hello(env),
            Some(_) => self.report(env, Report::Step),
            None => {}
        }
        for (epoch, launch) in std::mem::take(&mut self.late_orders) {
            self.launch(env, epoch, &launch);
        }
        self.apply(env, Input::Tick);
    }

    fn say_hello(&mut self, env: &mut Environment) {
        let connection = env.connect(Client::Agent(self.node));
        let held = |task: &Task| {
            let launch = self.containers.get(&task.handle())?.launch.clone();
            Some(Held { launch, state: task.state })
        };
        let Identity { agent_id, epoch, .. } = self.link.identity();
        let instance = format!("node{} in life {}", self.node, self.lives);
        let hello = Hello {
            agent: agent_id.parse().ok(),
            epoch: u32::try_from(*epoch).unwrap_or(u32::MAX),
            node: self.node,
            key: self.is_member.then(|| key_of(&instance)),
            instance,
            total: self.total.clone(),
            tasks: self.tasks.iter().filter_map(held).collect(),
        };
        self.connection = Some(connection);
        env.send(connection, Side::Allocator, Message::Report(Report::Hello(hello)));
    }

    /// Changes a process whose time has come.
    fn go_on(&mut self, env: &mut Environment, handle: u64) {
        let Some(container) = self.containers.get_mut(&handle) else { return };
        if container.changes(env) {
            self.notice(env, handle);
        } else if let Some(checked) = container.check(env) {
            self.apply(env, Input::Checked(handle, checked));
        }
    }

    /// The agent notices how far a process is.
    fn notice(&mut self, env: &mut Environment, handle: u64) {
        let Some(container) = self.containers.get_mut(&handle) else { return };
        match container.process.clone() {
            Process::Starting => {}
            Process::Running => self.apply(env, Input::Started(handle)),
            Process::Ended(exit) => {
                let waiting = self.tasks.get(handle).map_or(0, |task| task.updates.iter().count());
                container.end_is_lost |=
                    env.has(Planted::EndRefused) && waiting >= container::MAX_UPDATES;
                if container.end_is_lost {
                    return;
                }
                let has_started = container.has_started;
                // Whatever else ends a process, its supervisor sees it.
                let node_restarted = exit.is_none();
                let end = End { exit: Ok(exit), checked: None, has_started, node_restarted };
                self.apply(env, Input::Ended(handle, Box::new(end)));
            }
        }
    }

    /// Has the agent decide, and does what it wants. It may die between any two actions.
    fn apply(&mut self, env: &mut Environment, input: Input) {
        let clock = env.clock(Who::Agent(self.node));
        let (steady, time_of_day) = (clock.steady(env.now).0, clock.time_of_day(env.now).0);
        let now = Now { time: Time::from_nanos(steady), unix_ms: time_of_day / 1_000_000 };
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let mut actions = Vec::new();
            self.tasks.apply(now, input, &mut actions);
            let mut answers = Vec::new();
            for action in actions {
                if !self.is_recovering && env.strikes(Fault::AgentDies).is_some() {
                    return self.restart(env);
                }
                answers.extend(self.carry_out(env, action));
            }
            answers.into_iter().rev().for_each(|answer| inputs.push_front(answer));
        }
    }

    fn report(&self, env: &mut Environment, report: Report) {
        if let Some(connection) = self.connection.filter(|_| self.link.is_welcome()) {
            env.send(connection, Side::Allocator, Message::Report(report));
        }
    }

    /// Takes an order that came by its connection.
    pub(crate) fn receive(&mut self, env: &mut Environment, epoch: u32, order: Order) {
        if !self.link.obeys(epoch.into()) && !env.has(Planted::OldEpochsObeyed) {
            return env.note(Entry::Ignores { node: self.node, epoch });
        }
        self.epoch = epoch;
        match &order {
            Order::Welcome(agent) => {
                let _ = self.link.welcome(&agent.to_string(), epoch.into());
                return self.apply(env, Input::Linked);
            }
            Order::Refused => return self.disconnect(env),
            Order::Member => {
                self.join();
                return self.disconnect(env);
            }
            Order::Launch(launch) if env.has(Planted::OrdersStoredLate) => {
                self.report(env, Report::Stored(launch.handle));
                self.late_orders.push((epoch, (**launch).clone()));
            }
            Order::Launch(launch) => self.launch(env, epoch, launch),
            Order::Kill(handle, reason) => {
                self.apply(env, Input::Kill(handle.number(), Kill::new(*reason, "")));
            }
            Order::Acknowledge(handle, uuid) => {
                let made = self.containers.get(&handle.number()).map(|it| &it.made);
                let made = made.and_then(|made| made.get(number(*uuid).checked_sub(1)? as usize));
                if let Some(uuid) = made.copied() {
                    self.apply(env, Input::Acknowledged(handle.number(), uuid));
                }
            }
            Order::DestroyVolume(role, volume) => {
                env.note(Entry::Removes { node: self.node, volume: volume.clone() });
                self.report(env, Report::Removed(role.clone(), volume.clone()));
            }
        }
        self.last_order = Some((epoch, order));
    }

    /// Stores a launch order if the disk has room, confirms it, and carries it out.
    fn launch(&mut self, env: &mut Environment, epoch: u32, launch: &Launch) {
        let handle = launch.handle;
        self.orders.insert(handle.number(), (epoch, launch.clone()));
        if self.has_room(env) {
            self.journal.insert(handle.number(), (epoch, launch.clone()));
            self.report(env, Report::Stored(handle));
        }
        self.apply(env, Input::Launch(Box::new(task(launch))));
    }

    /// The connection has ended.
    pub(crate) fn disconnected(&mut self, env: &mut Environment, connection: ConnectionId) {
        if self.connection == Some(connection) {
            self.connection = None;
            let pause = self.link.disconnect(env.seed.below(256) as u8);
            self.connects_at = self.connects_at.max(env.now + pause.as_millis() as u64);
            self.apply(env, Input::Unlinked);
        }
    }

    fn disconnect(&mut self, env: &mut Environment) {
        if let Some(connection) = self.connection {
            env.close(connection, Side::Client);
            self.disconnected(env, connection);
        }
    }
}

fn task(launch: &Launch) -> Task {
    let order = StoredOrder { handle: launch.handle.number(), ..StoredOrder::default() };
    Task::new(order, launch.framework.to_string(), launch.task.name.to_string(), Place::Alone)
}

/// Sixteen bytes that no other update has.
fn uuid(handle: TaskHandle, number: u32) -> [u8; 16] {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&handle.number().to_be_bytes());
    bytes[12..].copy_from_slice(&number.to_be_bytes());
    bytes
}

/// The number of an agent's update.
pub(crate) fn number(uuid: [u8; 16]) -> u32 {
    u32::from_be_bytes([uuid[12], uuid[13], uuid[14], uuid[15]])
}
