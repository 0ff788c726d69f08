//! Requests about tasks that this allocator does not know, until their agents have returned.

use headroom_types::ids::{AgentId, FrameworkId};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// The bound on stored requests. Beyond it, the framework has to ask again. As many lost tasks are
/// remembered.
pub(crate) const MAX_PENDING: usize = 200_000;

/// What a framework wants of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    /// To know its state.
    State,
    /// To kill it, within this grace.
    Kill(Option<Duration>),
}

/// A task, by its name, and the agent that its framework expects it on.
pub(crate) type Subject = (Option<AgentId>, FrameworkId, String);

/// All requests that wait for agents.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingReconciliation {
    /// Agents of a former allocator that have not returned to this one.
    pub(crate) missing_agents: BTreeSet<AgentId>,
    /// A registry that was lost may have known more agents. They have had no time to return yet.
    pub(crate) awaits_unknown_agents: bool,
    pub(crate) requests: BTreeMap<Subject, Request>,
    /// Tasks that were reported as lost, and may still be on an agent that only a lost registry knew.
    lost: BTreeSet<(FrameworkId, Arc<str>)>,
}

impl PendingReconciliation {
    pub(crate) fn remember(&mut self, subject: Subject, request: Request) {
        if self.requests.len() < MAX_PENDING {
            let pending = self.requests.entry(subject).or_insert(request);
            // A later question about its state does not take a kill back.
            if matches!(request, Request::Kill(_)) {
                *pending = request;
            }
        }
    }

    pub(crate) fn note_lost(&mut self, framework: FrameworkId, name: &str) {
        if self.lost.len() >= MAX_PENDING {
            self.lost.pop_first();
        }
        self.lost.insert((framework, name.into()));
    }

    /// Whether a framework was told that this task of its is lost; asked once.
    pub(crate) fn was_lost(&mut self, framework: FrameworkId, name: &str) -> bool {
        self.lost.remove(&(framework, name.into()))
    }

    pub(crate) fn take_all_of(&mut self, agent: AgentId) -> Vec<(Subject, Request)> {
        let first = (Some(agent), FrameworkId::from_number(0), String::new());
        let of = self.requests.range(first..).take_while(|((of, ..), _)| *of == Some(agent));
        let subjects: Vec<_> = of.map(|(subject, _)| subject.clone()).collect();
        subjects.iter().filter_map(|subject| self.requests.remove_entry(subject)).collect()
    }
}
