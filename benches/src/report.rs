//! The results of one run, printed as one JSON object or as a [`crate::table`].

use crate::{
    agent_cost, agent_restart, allocation, criterion, encryption, failover, lending_off, loopback,
    machine::{self, Machine},
    mesos,
    outcome::Outcome,
    polling, restart, slow_clients, switch_cost, web_ui,
};
use clap::ValueEnum;
use serde::Serialize;
use std::path::PathBuf;

/// One benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Subject {
    /// Time from event to offer inside the core
    Allocation,
    /// Time from status update to offer over gRPC on loopback
    Loopback,
    /// Time from status update to offer while `/state` is polled
    Polling,
    /// Placements a second over plain and over encrypted connections
    Encryption,
    /// Time from status update to offer beside thousands of slow clients
    SlowClients,
    Page,
    /// Time to take back all lent resources of 100 agents
    LendingOff,
    /// Frameworks of Mesos' API: offers, subscriptions, launches of many tasks on one agent
    Mesos,
    /// Restart of an allocator with a large registry; durable commands
    Restart,
    /// Death of the leading allocator of a cluster with 10,000 agents
    Failover,
    /// Restart of an agent with 200 containers
    AgentRestart,
    /// Criterion's benchmarks of single functions
    Criterion,
    /// Cost of the scheduler program per context switch
    Switch,
    /// CPU and memory of the agent
    Agent,
}

/// The choice of benchmarks, and their thoroughness.
#[derive(Clone, Debug)]
pub struct Selection {
    /// The only benchmark to run; all if none.
    pub only: Option<Subject>,
    /// Fewer samples in less time: enough to see that the benchmarks work, not for quotable
    /// metrics.
    pub quick: bool,
    /// Directory of criterion's estimates.
    pub criterion: Option<PathBuf>,
}

/// The results of one run. Benchmarks that were not selected are left out.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The machine, with its load at the start.
    pub machine: Machine,
    /// The run took fewer samples than quotable metrics need.
    pub quick: bool,
    /// Time from event to offer inside the core.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allocation: Option<Outcome<Vec<allocation::Measured>>>,
    /// Time from status update to offer over gRPC.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub loopback: Option<Outcome<Vec<loopback::Measured>>>,
    /// Time from status update to offer while `/state` is polled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub polling: Option<Outcome<polling::Measured>>,
    /// Placements a second, plain and encrypted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Outcome<encryption::Measured>>,
    /// Time from status update to offer beside slow clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slow_clients: Option<Outcome<slow_clients::Measured>>,
    /// The page of a large cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub page: Option<Outcome<web_ui::Measured>>,
    /// Time to take back all lent resources.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lending_off: Option<Outcome<lending_off::Measured>>,
    /// Waiting times of frameworks that use Mesos' API.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mesos: Option<Outcome<mesos::Measured>>,
    /// Restart of an allocator with a large registry, and durable commands.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restart: Option<Outcome<restart::Measured>>,
    /// Death of the leading allocator.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failover: Option<Outcome<failover::Measured>>,
    /// Restart of an agent with many containers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent_restart: Option<Outcome<agent_restart::Measured>>,
    /// Criterion's benchmarks of single functions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub criterion: Option<Outcome<Vec<criterion::Measured>>>,
    /// Cost of the scheduler program per context switch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub switch: Option<Outcome<switch_cost::Measured>>,
    /// CPU and memory of the agent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent: Option<Outcome<agent_cost::Measured>>,
}

impl Report {
    /// Runs the selected benchmarks. `progress` gets the description of each before it starts.
    pub fn take(selection: &Selection, mut progress: impl FnMut(&str)) -> Self {
        let mut is_selected = |subject: Subject, doing: &str| {
            let is_selected = selection.only.is_none_or(|only| only == subject);
            if is_selected {
                progress(doing);
            }
            is_selected
        };
        let machine = machine::read();
        let switch = is_selected(Subject::Switch, "a context switch, timed by the kernel");
        let switch = switch.then(|| switch_cost::measure(selection.quick).into());
        let allocation = is_selected(Subject::Allocation, "event to offer inside the core");
        let allocation = allocation.then(|| allocation::measure(selection.quick).into());
        let loopback = is_selected(Subject::Loopback, "status to offer over loopback");
        let loopback = loopback.then(|| loopback::measure(selection.quick).into());
        let polling = is_selected(Subject::Polling, "status to offer while /state is polled");
        let polling = polling.then(|| polling::measure(selection.quick).into());
        let encryption = is_selected(Subject::Encryption, "placements, plain and encrypted");
        let encryption = encryption.then(|| encryption::measure(selection.quick).into());
        let slow_clients = is_selected(Subject::SlowClients, "offers beside slow clients");
        let slow_clients = slow_clients.then(|| slow_clients::measure(selection.quick).into());
        let page = is_selected(Subject::Page, "the page of 10,000 nodes and 100,000 tasks");
        let page = page.then(|| web_ui::measure(selection.quick).into());
        let lending_off = is_selected(Subject::LendingOff, "lending off on 100 agents");
        let lending_off = lending_off.then(|| lending_off::measure(selection.quick).into());
        let mesos = is_selected(Subject::Mesos, "frameworks of Mesos' API, and 1,000 tasks of one");
        let mesos = mesos.then(|| mesos::measure(selection.quick).into());
        let restart =
            is_selected(Subject::Restart, "allocators with the registry of 10,000 agents");
        let restart = restart.then(|| restart::measure(selection.quick).into());
        let failover = is_selected(Subject::Failover, "20 dead leaders of 10,000 agents");
        let failover = failover.then(|| failover::measure(selection.quick).into());
        let agent_restart = is_selected(Subject::AgentRestart, "an agent with 200 containers");
        let agent_restart = agent_restart.then(|| agent_restart::measure(selection.quick).into());
        let criterion = is_selected(Subject::Criterion, "criterion's estimates");
        let criterion = criterion.then(|| criterion::read(selection.criterion.as_deref()).into());
        // Must be the last: from here on, SIGTERM and SIGINT end only what the benchmark started,
        // not this process.
        let agent = is_selected(Subject::Agent, "the agent with 50 tasks, twice 40 s");
        let agent = agent.then(|| agent_cost::measure(selection.quick).into());
        Self {
            machine,
            quick: selection.quick,
            allocation,
            loopback,
            polling,
            encryption,
            slow_clients,
            page,
            lending_off,
            mesos,
            restart,
            failover,
            agent_restart,
            criterion,
            switch,
            agent,
        }
    }

    /// Whether a benchmark failed though the machine has all it needs.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.allocation.as_ref().is_some_and(Outcome::has_failed)
            || self.loopback.as_ref().is_some_and(Outcome::has_failed)
            || self.polling.as_ref().is_some_and(Outcome::has_failed)
            || self.encryption.as_ref().is_some_and(Outcome::has_failed)
            || self.slow_clients.as_ref().is_some_and(Outcome::has_failed)
            || self.page.as_ref().is_some_and(Outcome::has_failed)
            || self.lending_off.as_ref().is_some_and(Outcome::has_failed)
            || self.mesos.as_ref().is_some_and(Outcome::has_failed)
            || self.restart.as_ref().is_some_and(Outcome::has_failed)
            || self.failover.as_ref().is_some_and(Outcome::has_failed)
            || self.agent_restart.as_ref().is_some_and(Outcome::has_failed)
            || self.criterion.as_ref().is_some_and(Outcome::has_failed)
            || self.switch.as_ref().is_some_and(Outcome::has_failed)
            || self.agent.as_ref().is_some_and(Outcome::has_failed)
    }
}
