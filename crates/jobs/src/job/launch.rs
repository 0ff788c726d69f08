//! A launch that the core has: one task, or a batch of them.

use super::{Job, pool};
use crate::{
    context::Context,
    sizing::{Size, growth::Growth},
    starvation::Progress,
    task::{Outcome, Phase, Stop},
};
use headroom_allocator_core::{
    command::{Caller, Command, ExpectedAgent, FrameworkInfo},
    node::Node,
};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    time::Time,
};
use std::sync::Arc;

#[derive(Debug)]
pub struct Launch {
    /// As the core knows it.
    pub name: Arc<str>,
    /// The task that it runs. Until a batch has reported, that is its first one.
    pub task_id: String,
    pub agent: AgentId,
    pub node: Arc<Node>,
    pub started_ms: Option<u64>,
    /// From the launch to that start. `None`: this leader has not seen both, or it is a batch.
    pub(crate) fetching_ms: Option<u64>,
    /// The tasks that it runs, or may still. Empty: it counts for none.
    pub(crate) positions: Vec<usize>,
    pub(crate) is_batch: bool,
    /// `None`: an earlier leader has launched it.
    pub(crate) since: Option<Time>,
    pub(crate) runs: bool,
    pub(crate) kill: Option<Kill>,
    /// Whether its last check has succeeded.
    pub(crate) check: Option<bool>,
    /// When this leader last saw `runs` or `check` change.
    pub(crate) changed_at: Time,
    /// `None`: its agent gives no such verdicts.
    pub(crate) is_unhealthy: Option<bool>,
    pub(crate) can_overlap: bool,
    pub(crate) endpoint: Option<(String, u32)>,
    /// Of CPUs and memory.
    pub(crate) sizes: [Size; 2],
    pub(crate) sizes_saved: Time,
    /// Of one that runs on lent resources.
    pub(crate) growth: Option<Growth>,
    pub(crate) handover: Option<Handover>,
    /// Of one that runs on lent resources.
    pub(crate) progress: Option<Progress>,
    pub(crate) saving: Saving,
}

/// The checkpoints of a running launch.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Saving {
    /// When the next one is due.
    pub(crate) next: Option<Time>,
    /// What its node has called the state of the directory that was saved last. 0: none.
    pub(crate) version: u64,
}

/// A launch has given up its task, and serves until the next one does.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Handover {
    pub(crate) position: usize,
    pub(crate) leaves_drained_node: bool,
    /// Since when its successor is healthy.
    pub(crate) relieved_at: Option<Time>,
}

/// A kill that was ordered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kill {
    /// The launch may run on for many minutes to save its work.
    ForMove,
    /// Only its grace period is left.
    Final,
}

impl Launch {
    pub(crate) const fn is_killed(&self) -> bool {
        self.kill.is_some()
    }

    pub(crate) fn is_moving(&self) -> bool {
        self.kill == Some(Kill::ForMove)
    }

    pub(crate) fn is_healthy(&self, has_check: bool) -> bool {
        self.check.unwrap_or(!has_check && self.is_unhealthy.is_none())
    }
}

impl Job {
    /// The engine, as the job's framework.
    pub(crate) fn caller(&self, cx: &Context<'_>) -> Caller {
        Caller {
            framework: self.framework.unwrap_or(FrameworkId::from_number(0)),
            session: cx.session,
        }
    }

    /// The job's framework, if it takes only lent resources.
    pub(crate) fn borrower<'a>(&self, cx: &Context<'a>) -> Option<&'a FrameworkInfo> {
        let info = &cx.state().frameworks.get(&self.framework?)?.info;
        info.only_revocable.then_some(info)
    }

    /// Notes that a task is in the launch of this name, which is about to be ordered.
    pub(crate) fn expect(&mut self, cx: &Context<'_>, position: usize, launch: &str) {
        pool::note_start(self, position);
        let min_handle = cx.machine.next_handle().number();
        self.tasks.update(position, |task| {
            task.phase = Phase::Expected { launch: launch.to_owned(), min_handle }
        });
        self.controller.waits.entry(position).and_modify(|wait| wait.due_since = None);
    }

    /// Has a task wait again whose launch says nothing about it.
    pub(crate) fn requeue(&mut self, position: usize) {
        let stop = self.tasks.get(position).stop;
        if stop == Some(Stop::Cancel) || !self.is_live() {
            return self.finish_task(position, Outcome::Cancelled);
        }
        self.tasks.update(position, |task| {
            task.phase = Phase::Waiting;
            task.stop = None;
        });
        if stop.is_some() {
            self.controller.waits.remove(&position);
        }
    }

    /// Kills a launch, unless that is under way.
    pub(crate) fn kill(&mut self, cx: &mut Context<'_>, handle: TaskHandle) {
        let caller = self.caller(cx);
        let Some(launch) = self.launches.get_mut(&handle).filter(|it| it.kill != Some(Kill::Final))
        else {
            return;
        };
        launch.kill = Some(Kill::Final);
        let framework = cx.state().frameworks.get(&caller.framework);
        cx.command(match framework.is_some_and(|it| it.tasks.get(&launch.name) == Some(&handle)) {
            true => Command::Kill {
                caller,
                task: launch.name.to_string(),
                agent: ExpectedAgent::Any,
                grace: None,
            },
            // Its name may be its successor's by now.
            false => Command::OperatorKill(handle, None),
        });
    }

    /// Keeps a task on the node that it has started on, if it has data there.
    pub(crate) fn remember_home(&mut self, position: usize, hostname: &str) {
        if self.spec.on_one_node && self.header.hostname.is_empty() {
            hostname.clone_into(&mut self.header_mut().hostname);
        }
        let data = self.data(position).filter(|data| !self.header.homes.contains_key(*data));
        if let Some(data) = data.map(str::to_owned) {
            self.header_mut().homes.insert(data, hostname.to_owned());
        }
    }
}
