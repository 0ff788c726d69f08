//! The open streams of agents and frameworks. Passes effects to them.

use super::{
    event_bus::EventBus,
    feed::{Ended, Outlet},
};
use crate::driver::metrics::DriverMetrics;
use headroom_allocator_core::{
    command::{Caller, Command},
    effect::{AgentOrder, Dismissal, Effect, FrameworkEvent, StreamEnd},
};
use headroom_types::ids::{AgentId, FrameworkId};
use std::{
    collections::{BTreeMap, VecDeque, btree_map::Entry},
    sync::Arc,
};
use tracing::{debug, warn};

struct AgentStream {
    number: u64,
    outlet: Outlet<AgentOrder>,
}

struct FrameworkStream {
    session: u64,
    outlet: Outlet<FrameworkEvent>,
}

/// All streams. A stream is arriving from the decision that accepts it until the gate releases the
/// effect that opens it.
pub(super) struct Streams {
    agents: BTreeMap<AgentId, AgentStream>,
    /// The arriving streams of each agent, oldest first.
    arriving_agents: BTreeMap<AgentId, VecDeque<AgentStream>>,
    /// The number of each agent's newest stream, including arriving ones. Messages from older streams
    /// are ignored.
    newest: BTreeMap<AgentId, u64>,
    frameworks: BTreeMap<FrameworkId, FrameworkStream>,
    /// The arriving streams of frameworks, by framework and session.
    arriving_frameworks: BTreeMap<(FrameworkId, u64), Outlet<FrameworkEvent>>,
    numbers: u64,
    /// Commands for the core about streams that were dropped here.
    gone: Vec<Command>,
    metrics: Arc<DriverMetrics>,
    event_bus: EventBus,
}

impl Streams {
    pub(super) const fn new(metrics: Arc<DriverMetrics>, event_bus: EventBus) -> Self {
        Self {
            agents: BTreeMap::new(),
            arriving_agents: BTreeMap::new(),
            newest: BTreeMap::new(),
            frameworks: BTreeMap::new(),
            arriving_frameworks: BTreeMap::new(),
            numbers: 0,
            gone: Vec::new(),
            metrics,
            event_bus,
        }
    }

    pub(super) fn agent_arrives(&mut self, agent: AgentId, outlet: Outlet<AgentOrder>) -> u64 {
        self.numbers += 1;
        let number = self.numbers;
        self.newest.insert(agent, number);
        super::cluster_size::observe(self.newest.len());
        self.arriving_agents.entry(agent).or_default().push_back(AgentStream { number, outlet });
        number
    }

    pub(super) fn is_newest(&self, agent: AgentId, number: u64) -> bool {
        self.newest.get(&agent) == Some(&number)
    }

    pub(super) fn agent_left(&mut self, agent: AgentId, number: u64) {
        if self.newest.get(&agent) == Some(&number) {
            self.newest.remove(&agent);
        }
        if self.agents.get(&agent).is_some_and(|stream| stream.number == number) {
            self.agents.remove(&agent);
        }
    }

    pub(super) fn framework_arrives(
        &mut self,
        id: FrameworkId,
        session: u64,
        outlet: Outlet<FrameworkEvent>,
    ) {
        self.arriving_frameworks.insert((id, session), outlet);
    }

    pub(super) fn framework_left(&mut self, caller: Caller) {
        if self.frameworks.get(&caller.framework).is_some_and(|s| s.session == caller.session) {
            self.frameworks.remove(&caller.framework);
        }
    }

    /// Commands for the core about streams dropped since the last call.
    pub(super) fn take_gone(&mut self) -> Vec<Command> {
        std::mem::take(&mut self.gone)
    }

    /// Drops the streams whose readers have gone. Called once a step, because otherwise only a new
    /// message reveals that.
    pub(super) fn sweep(&mut self) {
        let agents = self.agents.iter().filter(|(_, stream)| stream.outlet.is_unread());
        for agent in agents.map(|(agent, _)| *agent).collect::<Vec<_>>() {
            self.drop_agent(agent);
        }
        let frameworks = self.frameworks.iter().filter(|(_, stream)| stream.outlet.is_unread());
        for framework in frameworks.map(|(framework, _)| *framework).collect::<Vec<_>>() {
            self.drop_framework(framework);
        }
    }

    /// Ends all streams. Later messages from them are ignored.
    pub(super) fn end_all(&mut self, why: &Ended) {
        self.newest.clear();
        let arriving = std::mem::take(&mut self.arriving_agents).into_values().flatten();
        for stream in std::mem::take(&mut self.agents).into_values().chain(arriving) {
            stream.outlet.end(why.clone());
        }
        let arriving = std::mem::take(&mut self.arriving_frameworks).into_values();
        let standing = std::mem::take(&mut self.frameworks).into_values();
        for outlet in standing.map(|stream| stream.outlet).chain(arriving) {
            outlet.end(why.clone());
        }
    }

    /// Passes an effect to the stream of its receiver. It is dropped if the receiver is not connected:
    /// when it reconnects, the core repeats what it needs.
    pub(super) fn dispatch(&mut self, effect: Effect) {
        self.metrics.count(&effect);
        self.event_bus.tell(&effect);
        match effect {
            Effect::Persist(_) | Effect::Note(_) => {}
            Effect::Agent(agent, AgentOrder::Dismiss(reason)) => self.dismiss(agent, reason),
            Effect::Agent(agent, order) => self.order(agent, order),
            Effect::Framework(framework, FrameworkEvent::EndStream { session, reason }) => {
                self.end_framework(framework, session, reason);
            }
            Effect::Framework(framework, event) => self.tell(framework, event),
        }
    }

    fn order(&mut self, agent: AgentId, order: AgentOrder) {
        if order == AgentOrder::Welcome {
            self.open_agent(agent);
        }
        let Some(stream) = self.agents.get(&agent) else {
            return debug!(%agent, "dropped an order, because the agent is not connected");
        };
        let droppable_bytes = match &order {
            AgentOrder::ToExecutor { data, .. } => Some(data.len()),
            _ => None,
        };
        if !stream.outlet.push(order, droppable_bytes) {
            self.drop_agent(agent);
        }
    }

    fn open_agent(&mut self, agent: AgentId) {
        let Entry::Occupied(mut arriving) = self.arriving_agents.entry(agent) else { return };
        let stream = arriving.get_mut().pop_front();
        if arriving.get().is_empty() {
            arriving.remove();
        }
        let older = stream.and_then(|stream| self.agents.insert(agent, stream));
        older.into_iter().for_each(|older| older.outlet.end(Ended::Replaced));
    }

    /// Sends an agent the reason for its dismissal and ends its stream.
    fn dismiss(&mut self, agent: AgentId, reason: Dismissal) {
        self.newest.remove(&agent);
        if let Some(stream) = self.agents.remove(&agent) {
            stream.outlet.push(AgentOrder::Dismiss(reason), None);
            stream.outlet.end(Ended::Told);
        }
    }

    fn drop_agent(&mut self, agent: AgentId) {
        let Some(stream) = self.agents.remove(&agent) else { return };
        warn!(%agent, "closed the stream of an agent that does not read");
        self.metrics.streams_dropped.inc();
        if self.is_newest(agent, stream.number) {
            self.newest.remove(&agent);
            self.gone.push(Command::AgentGone(agent));
        }
    }

    fn tell(&mut self, framework: FrameworkId, event: FrameworkEvent) {
        if let FrameworkEvent::Subscribed { session } = event
            && let Some(outlet) = self.arriving_frameworks.remove(&(framework, session))
            && let Some(older) =
                self.frameworks.insert(framework, FrameworkStream { session, outlet })
        {
            older.outlet.end(Ended::Replaced);
        }
        let Some(stream) = self.frameworks.get(&framework) else {
            return debug!(%framework, "dropped an event, because the framework is not connected");
        };
        let droppable_bytes = match &event {
            FrameworkEvent::FromExecutor { data, .. } => Some(data.len()),
            _ => None,
        };
        if !stream.outlet.push(event, droppable_bytes) {
            self.drop_framework(framework);
        }
    }

    fn drop_framework(&mut self, framework: FrameworkId) {
        let Some(stream) = self.frameworks.remove(&framework) else { return };
        if !stream.outlet.is_unread() {
            warn!(%framework, "closed the stream of a framework that does not read");
            self.metrics.streams_dropped.inc();
        }
        let session = stream.session;
        self.gone.push(Command::FrameworkGone(Caller { framework, session }));
    }

    fn end_framework(&mut self, framework: FrameworkId, session: u64, reason: StreamEnd) {
        if self.frameworks.get(&framework).is_some_and(|stream| stream.session == session)
            && let Some(stream) = self.frameworks.remove(&framework)
        {
            stream.outlet.push(FrameworkEvent::EndStream { session, reason }, None);
            stream.outlet.end(Ended::Told);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        config::history::Bounds,
        driver::{Driver, InitialConfig},
        state::{history::History, registry::Embedded},
    };
    use headroom_allocator_core::{
        command::AgentHello,
        machine::{Machine, Settings},
    };
    use std::time::Duration;

    #[tokio::test]
    async fn the_end_of_an_agents_stream_is_not_that_of_its_next() {
        let directory = tempfile::tempdir().unwrap();
        let step = Duration::from_millis(10);
        let machine = Machine::new(Settings { step, ..Settings::default() }, 1);
        let history = History::new(Bounds { frameworks: 1, tasks_a_framework: 1 });
        let store = Box::new(Embedded::open(directory.path()).unwrap());
        let metrics = Arc::new(DriverMetrics::default());
        let started = Driver::start(
            machine,
            InitialConfig::default(),
            (history, crate::jobs::Jobs::empty()),
            store,
            Arc::clone(&metrics),
        );
        let (driver, _core_thread, _requests) = started.unwrap();
        let hello = AgentHello { hostname: "n".to_owned(), ..AgentHello::default() };
        let (link, feed) = driver.connect_agent(hello.clone(), Vec::new()).await.unwrap();
        drop(feed);
        while metrics.streams_dropped.get() == 0 {
            tokio::time::sleep(step).await;
        }
        let again = AgentHello { agent: Some(link.agent), ..hello };
        let (_, _feed) = driver.connect_agent(again, Vec::new()).await.unwrap();
        let is_connected = driver
            .peek(move |machine, _| machine.state().agents.get(link.agent).unwrap().connected);
        assert!(is_connected.await.unwrap());
    }
}
