//! An allocator's process: the real core and gate between the simulated registry and network. It may
//! die at any moment. The next one that leads starts from the durable records.

mod lies;
mod listing;
mod membership;
mod streams;
mod terms;
mod translate;

use super::{
    candidate::Candidate,
    connection::{ConnectionId, Side},
    disk::Disk,
    environment::{Environment, Happening},
    journal::Entry,
    message::{Call, Event, Hello, Message, Order, Report},
    planted::Planted,
    registry::Registry,
};
use headroom_allocator_core::{
    command::{Caller, Command},
    effect::{AgentOrder, Effect, FrameworkEvent},
    gate::{Gate, Leaving, Ticket},
    machine::{Machine, Refusal, Reply},
    record::Record,
};
use headroom_types::{
    ids::{AgentId, FrameworkId},
    time::Time,
};
use headroom_zookeeper::isolation::Isolation;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use streams::Streams;

/// The answers that have room in the queue of [`Planted::ShortQueue`].
const SHORT: usize = 3;

/// An allocator, running or not.
pub(crate) struct Allocator {
    number: usize,
    store: Store,
    /// What it remembers of terms without agents.
    isolation: Isolation,
    /// What depends on its leadership.
    process: Option<Process>,
    /// When it is started again.
    starts_at: u64,
    /// The node of each agent that ever was registered.
    nodes: BTreeMap<AgentId, usize>,
    planted: Option<Planted>,
    /// Numbers of writes, over all processes.
    last_write: u64,
}

/// Where the records are.
enum Store {
    /// On the disk of the only allocator.
    Disk(Box<Registry>),
    /// On the ensemble. Without a candidate, the allocator is down.
    Ensemble(Option<Box<Candidate>>),
}

struct Process {
    machine: Machine,
    gate: Gate<Answer>,
    leaving: Vec<Leaving<Answer>>,
    agents: Streams<AgentId>,
    frameworks: Streams<FrameworkId>,
    /// The running write and its records.
    writing: Option<(u64, Vec<Record>)>,
    /// The next time at which it looks at its deadlines.
    wakes_at: Option<u64>,
    /// A write has failed, and none has succeeded since.
    is_read_only: bool,
}

/// An answer to a caller. It leaves when the records behind it are durable.
#[derive(Debug)]
enum Answer {
    /// A setting of an operator is made.
    Set(String, String),
    /// These tasks will be launched.
    Accepted(ConnectionId, Vec<Arc<str>>),
    /// These agents are members, and hear of it.
    Members(Vec<AgentId>),
    /// A node has become a member by an invitation.
    Joined(usize),
    /// The allocator rejects a client. A removed framework gets an event that says so.
    Refuse(ConnectionId, Option<Event>),
}

impl Allocator {
    /// `is_alone`: it has its own disk. The others share the ensemble.
    pub(crate) fn new(number: usize, is_alone: bool, planted: Option<Planted>) -> Self {
        let store = match is_alone {
            true => Store::Disk(Box::new(Registry::new(planted))),
            false => Store::Ensemble(None),
        };
        Self {
            number,
            store,
            isolation: Isolation::new(Duration::ZERO),
            process: None,
            starts_at: 0,
            nodes: BTreeMap::new(),
            planted,
            last_write: 0,
        }
    }

    /// The disk of the only allocator.
    pub(crate) const fn disk(&self) -> Option<&Disk> {
        match &self.store {
            Store::Disk(registry) => Some(registry.disk()),
            Store::Ensemble(_) => None,
        }
    }

    /// Has the core decide. `answer` makes the caller's answer from the result.
    fn decide(
        &mut self,
        env: &mut Environment,
        command: Command,
        answer: impl FnOnce(&Result<Reply, Refusal>) -> Option<Answer>,
    ) -> Result<Reply, Refusal> {
        let now = Time::from_millis(env.now);
        let Some(process) = &mut self.process else { return Err(Refusal::RegistryReadOnly) };
        // What is due is decided by itself: no answer waits for its records.
        if process.machine.next_deadline().is_some_and(|due| due <= now) {
            let mut effects = Vec::new();
            let _ = process.machine.decide(now, Command::Wake, &mut effects);
            self.pass(Ticket::default(), effects, None);
        }
        let Some(process) = &mut self.process else { return Err(Refusal::RegistryReadOnly) };
        let mut effects = Vec::new();
        let ticket = process.gate.ask(&command);
        let result = process.machine.decide(now, command, &mut effects);
        self.pass(ticket, effects, answer(&result));
        self.make_offers(now);
        result
    }

    fn make_offers(&mut self, now: Time) {
        let Some(process) = &mut self.process else { return };
        let mut effects = Vec::new();
        process.machine.make_offers(now, &mut effects);
        if let Err(violation) = process.machine.check(now) {
            panic!("an invariant of the core is broken: {violation}");
        }
        self.pass(Ticket::default(), effects, None);
    }

    fn pass(&mut self, ticket: Ticket, mut effects: Vec<Effect>, answer: Option<Answer>) {
        let Some(process) = &mut self.process else { return };
        if let Some(planted) = self.planted {
            let early = effects.extract_if(.., |effect| planted.leaves_early(effect));
            process.leaving.extend(early.map(Leaving::Effect));
        }
        let (early, answer) = match answer {
            Some(accepted @ Answer::Accepted(..))
                if self.planted == Some(Planted::LaunchesAnsweredEarly) =>
            {
                (Some(accepted), None)
            }
            answer => (None, answer),
        };
        process.gate.pass(ticket, &mut effects, answer, &mut process.leaving);
        process.leaving.extend(early.map(Leaving::Answer));
    }

    /// Sends the effects and answers that left the gate, and starts the next write.
    fn deliver(&mut self, env: &mut Environment) {
        let Some(process) = &mut self.process else { return };
        for leaving in std::mem::take(&mut process.leaving) {
            match leaving {
                Leaving::Effect(Effect::Agent(agent, order)) => self.order(env, agent, order),
                Leaving::Effect(Effect::Framework(framework, event)) => {
                    self.tell(env, framework, event);
                }
                Leaving::Effect(Effect::Persist(_) | Effect::Note(_)) => {}
                Leaving::Answer(answer) => self.answer(env, answer),
            }
        }
        let Some(process) = &mut self.process else { return };
        if process.writing.is_none()
            && let Some(records) = process.gate.next_commit()
        {
            self.write(env, records);
        }
        let Some(process) = &mut self.process else { return };
        let deadline = process.machine.next_deadline();
        if let Some(at) = deadline.map(|at| at.as_nanos().div_ceil(1_000_000))
            && process.wakes_at.is_none_or(|wakes_at| at < wakes_at)
        {
            process.wakes_at = Some(at);
            env.plan(at, Happening::Deadline(self.number));
        }
    }

    fn answer(&self, env: &mut Environment, answer: Answer) {
        match answer {
            Answer::Set(setting, value) => env.note(Entry::Answers { setting, value }),
            Answer::Members(agents) => self.tell_members(env, &agents),
            Answer::Joined(node) => _ = env.joined.insert(node),
            Answer::Accepted(connection, tasks) => {
                env.send(connection, Side::Client, Message::Event(Event::Accepted(tasks)));
            }
            Answer::Refuse(connection, event) => {
                if let Some(event) = event {
                    env.send(connection, Side::Client, Message::Event(event));
                }
                env.hang_up(connection);
            }
        }
    }

    /// A deadline of the core has come, unless it was one of an earlier process.
    pub(crate) fn wake(&mut self, env: &mut Environment) {
        let Some(process) = &mut self.process else { return };
        if process.wakes_at.is_some_and(|at| at <= env.now) {
            process.wakes_at = None;
            let _ = self.decide(env, Command::Wake, |_| None);
            self.deliver(env);
        }
    }

    /// Takes a message.
    pub(crate) fn receive(
        &mut self,
        env: &mut Environment,
        connection: ConnectionId,
        message: Message,
    ) {
        if self.process.is_none() {
            // Nobody listens.
            return env.close(connection, Side::Allocator);
        }
        match message {
            Message::Report(Report::Hello(hello)) => self.hello(env, connection, hello),
            Message::Report(report) => self.report(env, connection, &report),
            Message::Call(Call::Subscribe { id, info, is_suppressed }) => {
                let command = translate::subscribe(id, *info, is_suppressed, connection.0);
                self.subscribe(env, connection, command);
            }
            Message::Call(call) => self.call(env, connection, call),
            Message::Order(..) | Message::Event(_) => {}
        }
        self.deliver(env);
    }

    fn hello(&mut self, env: &mut Environment, connection: ConnectionId, mut hello: Hello) {
        let node = hello.node;
        if self.shuts_out(env, connection, &hello) {
            return;
        }
        if self.planted == Some(Planted::DyingTasksHidden) {
            hello
                .tasks
                .retain(|held| held.state != headroom_types::task_status::TaskState::Killing);
        }
        let refused = |result: &Result<Reply, Refusal>| {
            result.is_err().then_some(Answer::Refuse(connection, None))
        };
        if let Ok(Reply::Agent(agent)) = self.decide(env, translate::hello(hello), refused)
            && let Some(process) = &mut self.process
        {
            process.agents.arrives(agent, connection);
            self.nodes.insert(agent, node);
        }
    }

    fn subscribe(&mut self, env: &mut Environment, connection: ConnectionId, command: Command) {
        let refused = |result: &Result<Reply, Refusal>| {
            let refusal = result.as_ref().err()?;
            let is_unknown = matches!(refusal, Refusal::UnknownFramework(_));
            Some(Answer::Refuse(connection, is_unknown.then_some(Event::Refused)))
        };
        if let Ok(Reply::Framework(framework)) = self.decide(env, command, refused)
            && let Some(process) = &mut self.process
        {
            process.frameworks.arrives(framework, connection);
        }
    }

    fn report(&mut self, env: &mut Environment, connection: ConnectionId, report: &Report) {
        let Some(process) = &self.process else { return };
        let Some(agent) = process.agents.client(connection) else { return };
        for command in translate::report(agent, report) {
            let _ = self.decide(env, command, |_| None);
        }
    }

    fn call(&mut self, env: &mut Environment, connection: ConnectionId, call: Call) {
        let Some(process) = &self.process else { return };
        let Some(framework) = process.frameworks.client(connection) else { return };
        let caller = Caller { framework, session: connection.0 };
        if self.planted == Some(Planted::ShortQueue)
            && let Call::Reconcile(tasks) = &call
            && tasks.len() > SHORT
        {
            return env.hang_up(connection);
        }
        let lies = lies::about_tasks(self.planted, &process.machine, framework, &call);
        if !lies.is_empty() {
            let event = |status| Effect::Framework(framework, FrameworkEvent::Update(status));
            self.pass(Ticket::default(), lies.into_iter().map(event).collect(), None);
        }
        let tasks = match &call {
            Call::Accept(accept) if !accept.is_repeated => {
                accept.tasks.iter().map(|(task, _)| task.name.clone()).collect()
            }
            _ => vec![],
        };
        let accepted = |result: &Result<Reply, Refusal>| {
            (result.is_ok() && !tasks.is_empty()).then_some(Answer::Accepted(connection, tasks))
        };
        let _ = self.decide(env, translate::call(caller, call), accepted);
    }

    /// A client's connection has ended.
    pub(crate) fn disconnected(&mut self, env: &mut Environment, connection: ConnectionId) {
        let Some(process) = &mut self.process else { return };
        if let Some(agent) = process.agents.leaves(connection) {
            let _ = self.decide(env, Command::AgentGone(agent), |_| None);
        } else if let Some(framework) = process.frameworks.leaves(connection) {
            let caller = Caller { framework, session: connection.0 };
            let _ = self.decide(env, Command::FrameworkGone(caller), |_| None);
        }
        self.deliver(env);
    }

    /// Sends an order to the agent's stream; without one it is lost, and the next hello repairs that.
    fn order(&mut self, env: &mut Environment, agent: AgentId, order: AgentOrder) {
        let Some(process) = &mut self.process else { return };
        let epoch = process.machine.epoch();
        if matches!(order, AgentOrder::Welcome) {
            let older = process.agents.opens(agent);
            let node = self.nodes.get(&agent).copied().unwrap_or_default();
            env.note(Entry::Linked { node, agent, epoch });
            if process.agents.standing(agent).is_none_or(|connection| !env.stands(connection)) {
                // It broke before the allocator answered.
                env.note(Entry::Unlinked { node });
            }
            older.into_iter().for_each(|older| env.close(older, Side::Allocator));
        }
        let Some(connection) = process.agents.standing(agent) else { return };
        if self.planted == Some(Planted::AcknowledgementsLost)
            && let AgentOrder::Acknowledge { task, .. } = &order
            && task.number().is_multiple_of(5)
        {
            return;
        }
        for order in translate::order(agent, order) {
            let ends = matches!(order, Order::Refused);
            env.send(connection, Side::Client, Message::Order(epoch, order));
            if ends {
                env.hang_up(connection);
            }
        }
    }

    fn tell(&mut self, env: &mut Environment, framework: FrameworkId, event: FrameworkEvent) {
        let Some(process) = &mut self.process else { return };
        if matches!(event, FrameworkEvent::Subscribed { .. })
            && let Some(older) = process.frameworks.opens(framework)
        {
            env.close(older, Side::Allocator);
        }
        let Some(connection) = process.frameworks.standing(framework) else { return };
        if let FrameworkEvent::EndStream { session, .. } = event
            && session != connection.0
        {
            return;
        }
        let knows_partitions = translate::knows_partitions(&process.machine, framework);
        let event = translate::event(framework, event, knows_partitions);
        let Some(mut event) = event else { return };
        if self.planted == Some(Planted::GangHalfPlaced) {
            lies::halve(&process.machine, framework, &mut event);
        }
        let ends = matches!(event, Event::TornDown);
        env.send(connection, Side::Client, Message::Event(event));
        if ends {
            env.hang_up(connection);
        }
    }
}
