//! A task as a row of a list: one that runs, waits for a place or has ended.

use super::{metric::Metric, owners::wait_ms};
use headroom_allocator_core::{
    frameworks::Framework,
    machine::State,
    roles::RoleSlot,
    tasks::{EndedTask, Task},
    wants::{Wanted, Wants},
};
use headroom_allocator_service::{
    convert::{millis, task::state_seen, task_metadata},
    state::{history::now_ms, view::View},
};
use headroom_jobs::kinds::batch::first_task;
use headroom_types::{
    ids::{AgentId, FrameworkId},
    report::TaskUsage,
    resources::Amounts,
    task_status::TaskState,
};
use serde::Serialize;
use std::sync::Arc;

#[derive(Clone, Debug, Serialize)]
pub(super) struct Row {
    /// The framework's name for it, by which commands know it.
    id: String,
    /// Its display name, if that is another.
    name: Option<String>,
    framework: String,
    framework_name: String,
    role: String,
    node: Option<String>,
    host: String,
    state: String,
    is_lent: bool,
    is_executor: bool,
    age_ms: u64,
    /// CPUs, MiB of memory, MiB of disk, GPUs.
    asked: [f64; 4],
    used_cpus: Metric,
    used_memory_mib: Metric,
    forecast_cpus: Metric,
    forecast_memory_mib: Metric,
    /// 99th percentile of its single waits for a CPU.
    wait_ms: Metric,
    /// Time stopped by its own limit in the last step.
    throttled_ms: Metric,
}

/// A request whose task has no place.
#[derive(Clone, Copy, Debug)]
pub(super) struct WantedTask<'a> {
    framework: &'a Framework,
    role: RoleSlot,
    name: &'a Arc<str>,
    pub(super) want: &'a Wanted,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Entry<'a> {
    Placed(&'a Task),
    Wanted(WantedTask<'a>),
    Ended(&'a EndedTask),
}

/// Also those that are being offered a place.
pub(super) fn all_wanted(state: &State) -> impl Iterator<Item = WantedTask<'_>> {
    let connected = state.frameworks.values().filter(|framework| framework.connected);
    connected.flat_map(move |framework| {
        state.seats.of(framework).flat_map(move |seat| {
            let wants = seat.wanted.iter().flat_map(Wants::all);
            wants.map(move |(name, want)| WantedTask { framework, role: seat.role, name, want })
        })
    })
}

impl<'a> Entry<'a> {
    pub(super) fn task(&self) -> Option<&'a Task> {
        match self {
            Self::Placed(task) => Some(task),
            Self::Wanted(_) => None,
            Self::Ended(ended) => Some(&ended.task),
        }
    }

    pub(super) fn id(&self) -> &'a str {
        match self {
            Self::Wanted(wanted) => wanted.name,
            Self::Placed(task) => &task.name,
            Self::Ended(ended) => &ended.task.name,
        }
    }

    /// Of a batch: that of its current task.
    pub(super) fn task_id(&self, view: &View) -> String {
        self.task().map_or_else(|| self.id().to_owned(), |task| view.history.task_id(task))
    }

    pub(super) fn framework(&self) -> FrameworkId {
        match self {
            Self::Wanted(wanted) => wanted.framework.id,
            Self::Placed(Task { framework, .. }) => *framework,
            Self::Ended(ended) => ended.task.framework,
        }
    }

    pub(super) fn agent(&self) -> Option<AgentId> {
        self.task().map(|task| task.agent)
    }

    pub(super) fn asked(&self) -> Amounts {
        match self {
            Self::Wanted(wanted) => wanted.want.request.amounts,
            _ => self.task().map_or(Amounts::ZERO, |task| task.request.amounts),
        }
    }

    /// What was measured in the last step.
    pub(super) fn live(&self) -> TaskUsage {
        match self {
            Self::Placed(task) => task.usage,
            _ => TaskUsage::default(),
        }
    }

    pub(super) fn age_ms(&self, view: &View) -> u64 {
        let since = match self {
            Self::Wanted(wanted) => wanted.want.since,
            _ => self.task().map_or(view.now, |task| task.since),
        };
        let known = millis(view.now.since(since));
        // This allocator may have heard of the task only when its agent returned.
        let real =
            self.task().and_then(|task| view.history.task_histories().get(&task.handle)?.since_ms);
        real.map_or(known, |since| known.max(now_ms().saturating_sub(since)))
    }

    pub(super) fn framework_name(&self, view: &'a View) -> &'a str {
        match self {
            Self::Wanted(wanted) => &wanted.framework.info.name,
            Self::Ended(ended) => &ended.framework_name,
            Self::Placed(task) => {
                view.state.frameworks.get(&task.framework).map_or("", |known| &known.info.name)
            }
        }
    }

    pub(super) fn host(&self, view: &'a View) -> &'a str {
        let agent = self.agent().and_then(|id| view.state.agents.get(id));
        agent.map_or("", |agent| &agent.node.hostname)
    }

    /// Its display name, if that is not its id.
    pub(super) fn name(&self, view: &View) -> Option<String> {
        let handle = self.task()?.handle;
        let known = view.history.task_histories().get(&handle)?;
        task_metadata::name(known.about.as_deref())
            .filter(|name| name != self.id() && first_task(self.id()).is_none())
    }

    fn role(&self, view: &View) -> String {
        match self {
            Self::Wanted(WantedTask { role, .. }) | Self::Placed(Task { role, .. }) => {
                view.state.roles.get(*role).name.to_string()
            }
            Self::Ended(ended) => ended.role.to_string(),
        }
    }

    fn state(&self, view: &View) -> String {
        match self {
            Self::Wanted(_) => "waiting".to_owned(),
            Self::Placed(task) => format!("{:?}", state_seen(&view.state, task)).to_lowercase(),
            Self::Ended(ended) => format!("{:?}", ended.status.state).to_lowercase(),
        }
    }

    /// Why there are no measurements.
    fn unmeasured(&self) -> &'static str {
        match self {
            Self::Wanted(_) => "pending",
            Self::Ended(_) => "has ended",
            Self::Placed(task) if task.state == TaskState::Staging => "is starting",
            Self::Placed(_) => "not measured",
        }
    }

    pub(super) fn row(&self, view: &View) -> Row {
        let why = self.unmeasured();
        let (live, task) = (self.live(), self.task());
        let unforeseen = match task {
            Some(task) if task.revocable => "lent work has no forecast",
            _ if task.is_some() && why == "not measured" => "not yet known",
            _ => why,
        };
        Row {
            id: self.task_id(view),
            name: self.name(view),
            framework: self.framework().to_string(),
            framework_name: self.framework_name(view).to_owned(),
            role: self.role(view),
            node: self.agent().map(|id| id.to_string()),
            host: self.host(view).to_owned(),
            state: self.state(view),
            is_lent: task.is_some_and(|task| task.revocable),
            is_executor: task.is_some_and(|task| task.kind.is_executor()),
            age_ms: self.age_ms(view),
            asked: self.asked().units(),
            used_cpus: Metric::milli(live.usage.cpus_milli, why),
            used_memory_mib: Metric::milli(live.usage.memory_milli_mib, why),
            forecast_cpus: Metric::milli(live.forecast.cpus_milli, unforeseen),
            forecast_memory_mib: Metric::milli(live.forecast.memory_milli_mib, unforeseen),
            wait_ms: Metric::of(wait_ms(&live), why),
            throttled_ms: Metric::of(live.throttled_ms, why),
        }
    }
}
