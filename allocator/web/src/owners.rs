//! Whether guaranteed tasks and the services of nodes wait for a CPU, and what lent work does meanwhile.

use super::{bars::Sums, metric::Metric, strip::LentUse, top_k::Top};
use headroom_allocator_core::{agents::Agent, tasks::Task};
use headroom_allocator_service::{
    convert::owners::{NOTICED_WAIT_MS, longest_wait_ms},
    state::view::View,
};
use headroom_types::{
    report::{OwnerWaits, TaskUsage},
    task_status::TaskState,
};
use serde::Serialize;

/// Tasks that are named: at most.
const MAX_NAMED: usize = 3;

/// The owners of the last step.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Owners {
    /// The longest wait for a CPU, but for one in a hundred of each task.
    wait_ms: Metric,
    /// Tasks that waited so long that somebody could notice.
    waited: usize,
    noticed_ms: f64,
    measured: usize,
    /// The longest waits.
    pub(super) longest: Vec<Wait>,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct Wait {
    /// A task's ID, or a service's name.
    id: String,
    /// Empty for a service.
    framework: String,
    agent_id: String,
    host: String,
    wait_ms: f64,
}

pub(super) fn wait_ms(usage: &TaskUsage) -> Option<f64> {
    longest_wait_ms(usage.wait_p99_ms, usage.wait_ms)
}

#[derive(Clone, Copy, Debug)]
enum Owner<'a> {
    Task(&'a Task),
    /// The service of this node that waited longest.
    Service(&'a Agent, &'a OwnerWaits),
}

/// All active tasks, counted in one pass.
#[derive(Debug)]
pub(super) struct Work<'a> {
    pub(super) running: usize,
    pub(super) lent: usize,
    measured: usize,
    waited: usize,
    waits: Top<f64, Owner<'a>>,
    pub(super) lent_use: LentUse,
}

impl<'a> Work<'a> {
    pub(super) fn of(view: &'a View, sums: &mut Sums) -> Self {
        let waits = Top::new(MAX_NAMED);
        let (running, lent, measured, waited) = Default::default();
        let mut work =
            Self { running, lent, measured, waited, waits, lent_use: LentUse::default() };
        for task in view.state.tasks.by_handle.in_order().filter(|task| !task.state.is_terminal()) {
            sums.add_task(task);
            if task.revocable {
                let used = task.usage.usage.cpus_milli.unwrap_or_default();
                *work.lent_use.entry(task.agent).or_default() += used;
            }
            if task.kind.is_executor() {
                continue;
            }
            work.running += 1;
            work.lent += usize::from(task.revocable);
            work.add_wait(task);
        }
        for agent in view.state.agents.iter().filter(|agent| agent.connected) {
            if let Some(services) = agent.report.owner_waits.as_deref() {
                work.measured += services.measured;
                work.waited += services.waited;
                work.waits.offer(services.longest_ms, Owner::Service(agent, services));
            }
        }
        work
    }

    fn add_wait(&mut self, task: &'a Task) {
        let is_owner = !task.revocable && task.state == TaskState::Running;
        let Some(wait_ms) = wait_ms(&task.usage).filter(|_| is_owner) else { return };
        self.measured += 1;
        self.waited += usize::from(wait_ms >= NOTICED_WAIT_MS);
        self.waits.offer(wait_ms, Owner::Task(task));
    }

    pub(super) fn owners(&self, view: &View) -> Owners {
        let why_not = match self.running - self.lent {
            0 => "no service or guaranteed task was measured",
            _ => "not measured",
        };
        let host = |task: &Task| {
            let agent = view.state.agents.get(task.agent);
            agent.map(|agent| agent.node.hostname.clone()).unwrap_or_default()
        };
        let longest = self.waits.rows().map(|owner| match *owner {
            Owner::Task(task) => Wait {
                id: view.history.task_id(task),
                framework: task.framework.to_string(),
                agent_id: task.agent.to_string(),
                host: host(task),
                wait_ms: wait_ms(&task.usage).unwrap_or_default(),
            },
            Owner::Service(agent, services) => Wait {
                id: services.longest_owner.clone(),
                framework: String::new(),
                agent_id: agent.id.to_string(),
                host: agent.node.hostname.clone(),
                wait_ms: services.longest_ms,
            },
        });
        Owners {
            wait_ms: Metric::of(self.waits.largest().copied(), why_not),
            waited: self.waited,
            noticed_ms: NOTICED_WAIT_MS,
            measured: self.measured,
            longest: longest.collect(),
        }
    }
}
