//! A view of the cluster, in the terms of Mesos' API.

use super::framework_id::{id_of, shown_id};
use headroom_allocator_core::{
    agent_status::Standing,
    agents::{Agent, Node},
    allocations::Kept,
    command::FrameworkInfo,
    effect::OfferMade,
    feedback::Told,
    inverse::Answer,
    machine::State,
    maintenance::{MachineId, Maintenance},
    quota::Quota,
    tasks::Task,
};
use headroom_allocator_service::state::{
    history::{
        Counts, Ended, EndedFramework, History, Known, Offers, TaskHistory, Times, role_name,
    },
    view::View,
};
use headroom_proto::mesos::v1::{DrainConfig, DrainInfo, DrainState, DurationInfo};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    resources::{Amounts, Resources},
    task_status::TaskStatus,
    time::Time,
};
use std::{
    collections::{BTreeSet, HashMap},
    ops::Deref,
    sync::Arc,
    time::Duration,
};

/// An agent.
pub(super) struct AgentView {
    pub(super) id: AgentId,
    pub(super) times: Times,
    pub(super) node: Arc<Node>,
    pub(super) connected: bool,
    pub(super) total: Resources,
    pub(super) kept: Kept,
    pub(super) held: Resources,
    pub(super) offered: Resources,
    pub(super) lent: Amounts,
    pub(super) lent_offered: Amounts,
    pub(super) lendable: Amounts,
    pub(super) standing: Standing,
}

pub(super) struct FrameworkView {
    pub(super) id: FrameworkId,
    pub(super) info: Arc<FrameworkInfo>,
    pub(super) connected: bool,
    pub(super) times: Times,
    /// Completed operations that the framework has not acknowledged.
    pub(super) operations: Vec<Told>,
    /// Counts of the framework's offers by outcome.
    pub(super) offers: Offers,
}

pub(super) struct OfferView {
    pub(super) made: Arc<OfferMade>,
    pub(super) framework: FrameworkId,
    pub(super) framework_id: Arc<str>,
    /// Whether the resources are lent, even if the framework does not know it.
    pub(super) revocable: bool,
}

/// A task or an executor.
pub(super) struct TaskView {
    pub(super) task: Arc<Task>,
    pub(super) framework_id: Arc<str>,
    pub(super) role: Arc<str>,
    pub(super) task_history: Option<Arc<TaskHistory>>,
}

impl Deref for TaskView {
    type Target = Task;
    fn deref(&self) -> &Task {
        &self.task
    }
}

pub(super) struct RoleView {
    pub(super) name: Arc<str>,
    pub(super) weight_milli: u64,
    pub(super) quota: Quota,
    pub(super) promised: Amounts,
    pub(super) frameworks: Vec<Arc<str>>,
}

impl RoleView {
    pub(super) fn weight(&self) -> f64 {
        self.weight_milli as f64 / 1_000.0
    }
}

/// The state at one moment between two batches of commands.
pub(super) struct Snapshot {
    pub(super) agents: Vec<AgentView>,
    pub(super) frameworks: Vec<FrameworkView>,
    /// Ended frameworks, oldest first.
    pub(super) gone: Vec<FrameworkView>,
    /// Active tasks, and ended ones with unacknowledged updates.
    pub(super) tasks: Vec<TaskView>,
    /// Ended tasks that the allocator still remembers.
    pub(super) ended: Vec<TaskView>,
    pub(super) offers: Vec<OfferView>,
    pub(super) roles: Vec<RoleView>,
    pub(super) maintenance: Maintenance,
    /// Answers to inverse offers.
    pub(super) answers: Vec<InverseAnswer>,
    pub(super) counts: Counts,
    /// The frameworks that the caller may not see.
    pub(super) hidden: BTreeSet<Arc<str>>,
}

impl TaskView {
    fn over(ended: &Ended, history: &History) -> Self {
        let Ended { task, role, task_history } = ended.clone();
        let framework_id = shown_id(history, task.framework);
        Self { task, framework_id, role, task_history: Some(task_history) }
    }

    /// The newest known update.
    pub(super) fn status(&self) -> Option<&TaskStatus> {
        let newest =
            self.task_history.as_ref().and_then(|task_history| task_history.statuses.last());
        self.task.unacknowledged.as_deref().or(newest)
    }

    /// The description from the framework, encoded by [`headroom_allocator_service::convert::task_metadata`].
    pub(super) fn about(&self) -> Option<&[u8]> {
        self.task_history.as_ref()?.about.as_deref()
    }

    /// Finds a task by its handle, active or ended.
    pub(super) fn find(state: &State, history: &History, handle: TaskHandle) -> Option<Self> {
        let Some(task) = state.tasks.by_handle.get(&handle) else {
            return history.find_ended(handle).map(|ended| Self::over(ended, history));
        };
        let role = role_name(state, task.role);
        let task_history = history.task_histories().get(&handle).cloned();
        let framework_id = shown_id(history, task.framework);
        Some(Self { task: Arc::clone(task), framework_id, role, task_history })
    }
}

impl AgentView {
    /// Whether the agent is connected and receives new tasks.
    pub(super) const fn is_active(&self) -> bool {
        self.connected && self.standing.is_active()
    }

    /// Set while the agent is draining or drained.
    pub(super) fn drain_info(&self) -> Option<DrainInfo> {
        let drain = self.standing.drain()?;
        let is_over = matches!(self.standing, Standing::Drained(_));
        let state = if is_over { DrainState::Drained } else { DrainState::Draining };
        let nanoseconds = |grace: Duration| i64::try_from(grace.as_nanos()).unwrap_or(i64::MAX);
        let max_grace_period = drain.max_grace.map(nanoseconds);
        Some(DrainInfo {
            state: state.into(),
            config: DrainConfig {
                max_grace_period: max_grace_period.map(|nanoseconds| DurationInfo { nanoseconds }),
                mark_gone: Some(drain.mark_gone),
            },
        })
    }

    pub(super) fn of(agent: &Agent, history: &History) -> Self {
        Self {
            id: agent.id,
            times: history.agent(agent.id),
            node: Arc::clone(&agent.node),
            connected: agent.connected,
            total: agent.total.clone(),
            kept: agent.kept.clone(),
            held: agent.held.clone(),
            offered: agent.offered.clone(),
            lent: agent.lent,
            lent_offered: agent.lent_offered,
            lendable: agent.lendable,
            standing: agent.standing,
        }
    }
}

impl FrameworkView {
    pub(super) fn of(
        framework: &headroom_allocator_core::frameworks::Framework,
        history: &History,
    ) -> Self {
        let (info, times) = match history.framework(framework.id) {
            Some(Known { info, times }) => (Arc::clone(info), *times),
            None => (Arc::new(framework.info.clone()), Times::default()),
        };
        let operations = framework.operations.values().cloned().collect();
        Self {
            id: framework.id,
            info,
            connected: framework.connected,
            times,
            operations,
            offers: history.offers(framework.id),
        }
    }

    pub(super) fn shown_id(&self) -> Arc<str> {
        id_of(self.id, &self.info)
    }

    /// Whether the framework was registered with an earlier allocator and has not reconnected yet.
    pub(super) fn is_recovered(&self) -> bool {
        self.times.registered_ms.is_none()
    }

    fn over(EndedFramework { id, known }: &EndedFramework) -> Self {
        Self {
            id: *id,
            info: Arc::clone(&known.info),
            connected: false,
            times: known.times,
            operations: Vec::new(),
            offers: Offers::default(),
        }
    }
}

impl Snapshot {
    /// The framework of this id, which it may have given itself; nobody's id if there is none.
    pub(super) fn framework_named(&self, id: &str) -> FrameworkId {
        let mut all = self.frameworks.iter().chain(&self.gone);
        let given = || all.find(|framework| framework.info.given_id == id).map(|it| it.id);
        id.parse().ok().or_else(given).unwrap_or(FrameworkId::from_number(0))
    }

    pub(super) fn of(view: &View) -> Self {
        let View { state, history, now, .. } = view;
        // A task in the history can run again if its agent has returned.
        let runs = |task: &Task| state.tasks.by_handle.contains_key(&task.handle);
        let roles = state.roles.iter().map(|(_, role)| RoleView {
            name: Arc::clone(&role.name),
            weight_milli: role.weight_milli,
            quota: role.quota,
            promised: role.promised,
            frameworks: role.frameworks.iter().map(|id| shown_id(history, *id)).collect(),
        });
        let offers = state.offers.iter().map(|offer| OfferView {
            made: Arc::clone(&offer.made),
            framework: offer.framework,
            framework_id: shown_id(history, offer.framework),
            revocable: offer.revocable,
        });
        Self {
            agents: state.agents.iter().map(|agent| AgentView::of(agent, history)).collect(),
            frameworks: state.frameworks.values().map(|f| FrameworkView::of(f, history)).collect(),
            gone: history.ended_frameworks().map(FrameworkView::over).collect(),
            tasks: running(state, history),
            ended: history
                .ended_tasks()
                .filter(|ended| !runs(&ended.task))
                .map(|ended| TaskView::over(ended, history))
                .collect(),
            offers: offers.collect(),
            roles: roles.collect(),
            maintenance: state.maintenance.clone(),
            answers: InverseAnswer::all(state, history, *now),
            counts: history.counts,
            hidden: BTreeSet::new(),
        }
    }

    /// All executors by handle.
    pub(super) fn executors(&self) -> HashMap<TaskHandle, &TaskView> {
        let executors = self.tasks.iter().chain(&self.ended).filter(|t| t.kind.is_executor());
        executors.map(|executor| (executor.handle, executor)).collect()
    }
}

/// Joins tasks with their histories. Both are sorted by handle.
fn running(state: &State, history: &History) -> Vec<TaskView> {
    let tasks = &state.tasks.by_handle;
    let (mut view, mut ids) = (Vec::with_capacity(tasks.len()), HashMap::new());
    let mut task_histories = history.task_histories().iter().peekable();
    for task in tasks.in_order() {
        let handle = &task.handle;
        while task_histories.next_if(|(of, _)| *of < handle).is_some() {}
        let task_history = task_histories
            .next_if(|(of, _)| *of == handle)
            .map(|(_, task_history)| Arc::clone(task_history));
        view.push(TaskView {
            task: Arc::clone(task),
            framework_id: Arc::clone(
                ids.entry(task.framework).or_insert_with(|| shown_id(history, task.framework)),
            ),
            role: role_name(state, task.role),
            task_history,
        });
    }
    view
}

/// A framework's answer to an inverse offer.
pub(super) struct InverseAnswer {
    pub(super) machine: MachineId,
    pub(super) framework_id: Arc<str>,
    pub(super) answer: Answer,
    pub(super) age: Duration,
}

impl InverseAnswer {
    pub(super) fn all(state: &State, history: &History, now: Time) -> Vec<Self> {
        let of = |agent: &Agent| {
            let machine = state.maintenance.machine(&agent.node)?.clone();
            Some((agent.id, machine))
        };
        let answers = state.agents.iter().filter_map(of).flat_map(|(id, machine)| {
            state.inverse.of(id).filter_map(move |(framework, inverse_offer)| {
                let (answer, at) = inverse_offer.answer?;
                let (machine, framework_id) = (machine.clone(), shown_id(history, framework));
                Some(Self { machine, framework_id, answer, age: now.since(at) })
            })
        });
        answers.collect()
    }
}
