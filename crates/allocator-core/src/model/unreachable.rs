//! Tasks of partition-aware frameworks on agents that do not answer.

use headroom_types::ids::{AgentId, FrameworkId};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The bound on unreachable tasks. Beyond it the first is forgotten, and its framework gets
/// TASK_UNKNOWN when it asks.
pub(crate) const MAX_UNREACHABLE: usize = 200_000;

/// Where an unreachable task is.
#[derive(Clone, Copy, Debug)]
struct Place {
    agent: AgentId,
    /// The framework has killed it: the order goes out when the agent returns.
    is_killed: bool,
}

/// All unreachable tasks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unreachable {
    tasks: BTreeMap<(FrameworkId, Arc<str>), Place>,
    by_agent: BTreeSet<(AgentId, FrameworkId, Arc<str>)>,
}

impl Unreachable {
    pub(crate) fn insert(
        &mut self,
        framework: FrameworkId,
        name: &Arc<str>,
        agent: AgentId,
        is_killed: bool,
    ) {
        if self.tasks.len() >= MAX_UNREACHABLE
            && let Some(((framework, name), place)) = self.tasks.pop_first()
        {
            self.by_agent.remove(&(place.agent, framework, name));
        }
        self.tasks.insert((framework, Arc::clone(name)), Place { agent, is_killed });
        self.by_agent.insert((agent, framework, Arc::clone(name)));
    }

    /// Forgets a task: it is reachable again, or another one has its name. Says whether its framework
    /// has killed it.
    pub(crate) fn remove(&mut self, framework: FrameworkId, name: &Arc<str>) -> bool {
        let place = self.tasks.remove(&(framework, Arc::clone(name)));
        place.is_some_and(|place| {
            self.by_agent.remove(&(place.agent, framework, Arc::clone(name)));
            place.is_killed
        })
    }

    pub(crate) fn contains(&self, framework: FrameworkId, name: &str) -> bool {
        self.tasks.contains_key(&(framework, name.into()))
    }

    /// Where a task is, if it is unreachable; with `kills` it is killed when its agent returns.
    pub(crate) fn find(
        &mut self,
        framework: FrameworkId,
        name: &str,
        kills: bool,
    ) -> Option<AgentId> {
        let place = self.tasks.get_mut(&(framework, name.into()))?;
        place.is_killed |= kills;
        Some(place.agent)
    }

    pub(crate) fn any_on(&self, agent: AgentId) -> bool {
        let first = (agent, FrameworkId::from_number(0), Arc::from(""));
        self.by_agent.range(first..).next().is_some_and(|(of, ..)| *of == agent)
    }

    pub(crate) fn take_first_of(&mut self, agent: AgentId) -> Option<(FrameworkId, Arc<str>)> {
        let first = (agent, FrameworkId::from_number(0), Arc::from(""));
        let (of, framework, name) = self.by_agent.range(first..).next()?.clone();
        if of != agent {
            return None;
        }
        self.remove(framework, &name);
        Some((framework, name))
    }

    pub(crate) fn forget_framework(&mut self, id: FrameworkId) {
        let first = (id, Arc::from(""));
        let of = self.tasks.range(first..).take_while(|((framework, _), _)| *framework == id);
        let names: Vec<_> = of.map(|((_, name), _)| Arc::clone(name)).collect();
        names.iter().for_each(|name| _ = self.remove(id, name));
    }
}
