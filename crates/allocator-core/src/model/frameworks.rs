//! Frameworks: who they are and which tasks are theirs. What they are offered and hold is counted by
//! role: see [`crate::model::seat`].

use crate::{
    collections::{lookup::ByName, table::Table},
    model::{
        executor::ExecutorKey,
        feedback::Told,
        framework_info::FrameworkInfo,
        hello::HeldTask,
        slot::SeatSlot,
        tasks::{Task, Tasks},
    },
};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    task_status::TaskState,
    time::Time,
};
use smallvec::SmallVec;
use std::{collections::BTreeMap, sync::Arc};

pub use crate::model::slot::FrameworkSlot;

/// The bound on frameworks. A further one is refused.
pub const MAX_FRAMEWORKS: usize = 20_000;
/// The bound on active tasks of a framework.
pub const MAX_TASKS: usize = 200_000;

/// One framework.
// In this order in memory: each call looks at the first fields.
#[repr(C)]
#[derive(Clone, Debug)]
pub struct Framework {
    /// Kept over all subscriptions.
    pub id: FrameworkId,
    /// The newest subscription.
    pub session: u64,
    /// Whether that stands.
    pub connected: bool,
    /// When it broke.
    pub gone_since: Option<Time>,
    /// One seat for each role, in the order of the roles' slots.
    pub seats: SmallVec<[SeatSlot; 4]>,
    /// Tasks by name, including ended ones with an unacknowledged update. They may be of roles that
    /// the framework has left.
    pub tasks: ByName<TaskHandle>,
    /// Executors by agent and id.
    pub executors: BTreeMap<ExecutorKey, TaskHandle>,
    /// What it said of itself.
    pub info: FrameworkInfo,
    /// Operations whose end it has not acknowledged, by its names for them.
    pub operations: BTreeMap<String, Told>,
    /// Tasks that it has given up and that ran on then. Some may be forgotten by now.
    pub handed_over: Vec<TaskHandle>,
    /// Whether a deadline stands to tell of them again.
    pub(crate) tells_again: bool,
}

impl Framework {
    pub(crate) fn new(id: FrameworkId, info: FrameworkInfo, session: u64) -> Self {
        Self {
            id,
            info,
            session,
            connected: true,
            gone_since: None,
            seats: SmallVec::new(),
            tasks: ByName::new(),
            executors: BTreeMap::new(),
            operations: BTreeMap::new(),
            handed_over: Vec::new(),
            tells_again: false,
        }
    }

    /// Whether nobody waits for its updates.
    #[must_use]
    pub const fn is_unattended(&self) -> bool {
        self.info.detached && !self.connected
    }

    /// Its other task, or executor there, of the same name.
    pub(crate) fn namesake(&self, agent: AgentId, held: &HeldTask) -> Option<TaskHandle> {
        if held.kind.is_executor() {
            let key: ExecutorKey = (agent, held.revocable, held.name.as_str().into());
            return self.executors.get(&key).copied();
        }
        self.tasks.get(&held.name).copied()
    }

    /// The ids of its executors on an agent that take further tasks.
    pub(crate) fn executors_on(
        &self,
        agent: AgentId,
        revocable: bool,
        tasks: &Tasks,
    ) -> Vec<Arc<str>> {
        if self.executors.is_empty() {
            return Vec::new();
        }
        let from: ExecutorKey = (agent, revocable, "".into());
        let there = self.executors.range(from..);
        let there = there.take_while(|((at, lent, _), _)| (*at, *lent) == (agent, revocable));
        let takes_tasks = there.filter(|(_, handle)| {
            tasks.by_handle.get(handle).is_some_and(|task| task.state != TaskState::Killing)
        });
        takes_tasks.map(|((.., id), _)| Arc::clone(id)).collect()
    }

    /// Executors come first: their tasks end with them.
    pub(crate) fn launches(&self) -> impl Iterator<Item = &TaskHandle> {
        self.executors.values().chain(self.tasks.values())
    }

    /// The handle that this task's name stands for.
    pub(crate) fn knows_as(&self, task: &Task) -> Option<TaskHandle> {
        if task.kind.is_executor() {
            let key = (task.agent, task.revocable, Arc::clone(&task.name));
            return self.executors.get(&key).copied();
        }
        self.tasks.get(&task.name).copied()
    }

    /// Whether it may get resources of this kind.
    #[must_use]
    pub const fn takes(&self, revocable: bool, role_is_opportunistic: bool) -> bool {
        if revocable {
            self.info.accepts_revocable || self.info.only_revocable || role_is_opportunistic
        } else {
            !self.info.only_revocable
        }
    }
}

/// All frameworks, one slot each.
#[derive(Clone, Debug, Default)]
pub struct Frameworks {
    table: Table<FrameworkId, Box<Framework>>,
}

impl Frameworks {
    /// Takes one in; `None` at [`MAX_FRAMEWORKS`].
    pub(crate) fn insert(&mut self, framework: Framework) -> Option<FrameworkSlot> {
        if self.len() >= MAX_FRAMEWORKS {
            return None;
        }
        let slot = self.table.insert(framework.id, Box::new(framework));
        Some(FrameworkSlot(slot as u32))
    }

    pub(crate) fn remove(&mut self, id: FrameworkId) -> Option<Framework> {
        self.table.remove(id).map(|(_, framework)| *framework)
    }

    /// The slot of a framework.
    #[must_use]
    pub fn slot(&self, id: FrameworkId) -> Option<FrameworkSlot> {
        self.table.slot(id).map(|slot| FrameworkSlot(slot as u32))
    }

    /// A framework by slot.
    #[must_use]
    #[inline]
    pub fn at(&self, slot: FrameworkSlot) -> Option<&Framework> {
        self.table.at(slot.at()).map(|framework| &**framework)
    }

    #[inline]
    pub(crate) fn at_mut(&mut self, slot: FrameworkSlot) -> Option<&mut Framework> {
        self.table.at_mut(slot.at()).map(|framework| &mut **framework)
    }

    /// A framework by id.
    #[must_use]
    pub fn get(&self, id: &FrameworkId) -> Option<&Framework> {
        self.table.get(*id).map(|framework| &**framework)
    }

    pub(crate) fn get_mut(&mut self, id: &FrameworkId) -> Option<&mut Framework> {
        self.table.at_mut(self.table.slot(*id)?).map(|framework| &mut **framework)
    }

    /// Whether there is one of that id.
    #[must_use]
    pub fn contains_key(&self, id: &FrameworkId) -> bool {
        self.table.slot(*id).is_some()
    }

    /// The framework of that id, be it ours or one that it gave itself.
    #[must_use]
    pub fn find(&self, id: &str) -> Option<FrameworkId> {
        if let Ok(id) = id.parse() {
            return self.contains_key(&id).then_some(id);
        }
        if id.is_empty() {
            return None;
        }
        self.values().find(|framework| framework.info.given_id == id).map(|framework| framework.id)
    }

    /// All, in the order of their ids.
    pub fn values(&self) -> impl Iterator<Item = &Framework> {
        self.table.values().map(|framework| &**framework)
    }

    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.table.len()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
