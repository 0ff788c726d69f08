//! Tasks: one launch each, on one agent, of one framework.

use crate::{
    collections::lookup::{ById, sorted},
    model::{
        executor::Kind,
        order::AgentOrder,
        peaks::Peaks,
        shared_gpus::GpuNumber,
        slot::{AccountSlot, RoleSlot},
        unconfirmed::Unconfirmed,
    },
};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    report::TaskUsage,
    reservation::Parts,
    resources::{Amounts, Resources},
    task_status::{Reason, TaskState, TaskStatus},
    time::Time,
};
use std::{collections::VecDeque, ops::Deref, sync::Arc, time::Duration};

pub(crate) fn whole_seconds(time: Duration) -> u32 {
    u32::try_from(time.as_secs()).unwrap_or(u32::MAX)
}

/// One launch.
#[derive(Clone, Debug)]
pub struct Task {
    /// The allocator's name for the task.
    pub handle: TaskHandle,
    /// Whose it is.
    pub framework: FrameworkId,
    /// What its framework calls it.
    pub name: Arc<str>,
    /// Where it is.
    pub agent: AgentId,
    /// The role it counts for.
    pub role: RoleSlot,
    pub(crate) account: AccountSlot,
    /// What it holds, until it has ended.
    pub request: Resources,
    /// Of a lent task: the memory for which it wins over later tasks, in thousandths of a MiB.
    pub(crate) promised_memory_milli_mib: u64,
    /// The largest that was reported. An agent forgets it when it restarts.
    pub(crate) peak_memory_milli_mib: u64,
    /// The reserved part of that.
    pub reserved: Parts,
    /// Whether that is lent.
    pub revocable: bool,
    /// The GPU that it holds a share of.
    pub shared_gpu: Option<GpuNumber>,
    /// Whether it is an executor, or runs in one.
    pub kind: Kind,
    /// How far it is.
    pub state: TaskState,
    /// When it was accepted, or relearned.
    pub since: Time,
    /// The step since which its work is in no checkpoint.
    pub(crate) unsaved_since_step: u64,
    /// For how long it had run before `since`.
    pub(crate) earlier_s: u32,
    /// Its run time at its last checkpoint.
    pub(crate) saved_s: u32,
    /// The last report on it.
    pub usage: TaskUsage,
    /// The update its framework has not acknowledged yet (agents send one at a time).
    pub unacknowledged: Option<Arc<TaskStatus>>,
    /// No framework owns the task: its framework has ended, or got TASK_LOST. It is being killed,
    /// and holds its resources until the agent reports its end.
    pub is_orphan: bool,
    /// How it was ordered, until its agent confirms that.
    pub(crate) unconfirmed: Option<Unconfirmed>,
    /// The newest order to kill it, to be repeated if its agent missed it. Few tasks have one.
    pub(crate) kill: Option<Box<Kill>>,
}

/// An order to kill a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Kill {
    /// From SIGTERM to SIGKILL; none: as the task says.
    pub(crate) grace: Option<Duration>,
    pub(crate) reason: Reason,
    pub(crate) at: Time,
    /// Lent tasks have grown, and it has to make room.
    pub(crate) is_for_memory: bool,
}

impl Kill {
    pub(crate) const fn order(self, task: TaskHandle) -> AgentOrder {
        AgentOrder::Kill { task, grace: self.grace, reason: self.reason }
    }
}

impl Task {
    /// A copy without the unacknowledged update.
    pub(crate) fn without_update(&self) -> Self {
        Self {
            name: Arc::clone(&self.name),
            request: self.request.clone(),
            reserved: self.reserved.clone(),
            unacknowledged: None,
            unconfirmed: None,
            kill: self.kill.clone(),
            ..*self
        }
    }

    #[must_use]
    pub fn is_killed_for_memory(&self) -> bool {
        self.kill.as_ref().is_some_and(|kill| kill.is_for_memory)
    }

    /// Whether it was killed because an operator has switched lending off.
    #[must_use]
    pub fn is_killed_by_lending_switch(&self) -> bool {
        self.kill.as_ref().is_some_and(|kill| {
            kill.reason == Reason::Preempted
                && kill.grace == Some(Duration::ZERO)
                && !kill.is_for_memory
        })
    }

    pub(crate) fn run_time(&self, now: Time) -> Duration {
        now.since(self.since) + Duration::from_secs(self.earlier_s.into())
    }

    /// The part of its run time that is in no checkpoint.
    pub(crate) fn unsaved(&self, now: Time) -> Duration {
        self.run_time(now).saturating_sub(Duration::from_secs(self.saved_s.into()))
    }

    /// What it is predicted to use at most.
    #[must_use]
    pub fn peaks(&self) -> Peaks {
        Peaks::of(self.request.amounts, self.usage.forecast)
    }

    /// The predicted peaks of a task on promised resources; zero for others.
    pub(crate) fn guaranteed_peaks(&self) -> Peaks {
        let counts = !self.revocable && !self.state.is_terminal();
        if counts { self.peaks() } else { Peaks::default() }
    }

    /// What it was measured to use.
    #[must_use]
    pub fn used(&self) -> Amounts {
        self.usage.usage.or(Amounts::ZERO)
    }
}

/// A task that has ended.
#[derive(Clone, Debug)]
pub struct EndedTask {
    /// As it was.
    pub task: Arc<Task>,
    /// The framework may be gone by now.
    pub framework_name: String,
    /// The user of the framework.
    pub framework_user: String,
    /// [`crate::model::framework_info::FrameworkInfo::principal`]
    pub framework_principal: String,
    /// As its framework had it.
    pub parent_job: Option<u64>,
    /// The name of the task's role, whose slot another role may have by now.
    pub role: Arc<str>,
    /// The node may be lost by now.
    pub hostname: String,
    /// How it ended.
    pub status: Arc<TaskStatus>,
}

/// One launch ends once.
impl PartialEq for EndedTask {
    fn eq(&self, other: &Self) -> bool {
        self.task.handle == other.task.handle && self.status == other.status
    }
}

impl Eq for EndedTask {}

/// So many ended tasks are remembered.
pub const MAX_ENDED: usize = 1_000;

/// All tasks.
#[derive(Clone, Debug, Default)]
pub struct Tasks {
    /// Those that run, and those ended whose last update is not acknowledged.
    pub by_handle: ByHandle,
    /// The newest [`MAX_ENDED`] ended tasks. The allocator's history keeps more, by
    /// [`crate::model::effect::Fact::Ended`].
    pub ended: VecDeque<Arc<EndedTask>>,
}

/// Tasks by handle. One that somebody still looks at is copied when it changes, so that a look at all
/// of them copies none.
#[derive(Clone, Debug, Default)]
pub struct ByHandle(ById<TaskHandle, Arc<Task>>);

impl Deref for ByHandle {
    type Target = ById<TaskHandle, Arc<Task>>;
    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl ByHandle {
    /// All of them, the oldest first.
    pub fn in_order(&self) -> impl Iterator<Item = &Arc<Task>> {
        sorted(&self.0).map(|(_, task)| task)
    }

    /// A task, to be changed.
    pub(crate) fn get_mut(&mut self, handle: &TaskHandle) -> Option<&mut Task> {
        self.0.get_mut(handle).map(Arc::make_mut)
    }

    pub(crate) fn insert(&mut self, handle: TaskHandle, task: impl Into<Arc<Task>>) {
        self.0.insert(handle, task.into());
    }

    pub(crate) fn remove(&mut self, handle: &TaskHandle) -> Option<Arc<Task>> {
        self.0.remove(handle)
    }
}

impl Tasks {
    /// Remembers an ended task, forgetting the oldest at the bound.
    pub(crate) fn remember(&mut self, ended: Arc<EndedTask>) {
        if self.ended.len() == MAX_ENDED {
            self.ended.pop_front();
        }
        self.ended.push_back(ended);
    }
}
