//! Whose tasks and frameworks are.
//!
//! A framework belongs to its user, and a task to the user that it runs as. The user that a Docker
//! task names is one of the image, so such a task belongs to its framework's user.

use super::uid_of;
use crate::{convert::task_metadata, state::history::History};
use headroom_allocator_core::{command::FrameworkInfo, machine::State, tasks::EndedTask};
use headroom_authorization::{Lineage, Named, Principal};
use headroom_jobs::job::{Job, Summary};
use headroom_types::ids::{FrameworkId, TaskHandle};
use std::collections::{BTreeMap, BTreeSet};

/// Whose something is, as its description says.
#[derive(Clone, Debug, Default)]
pub struct Owned {
    /// Empty: the agent's user.
    pub user: String,
    /// The person or framework that made it. Empty: a user of this machine.
    pub principal: String,
    pub lineage: Lineage,
}

impl Owned {
    pub(crate) fn of(id: FrameworkId, info: &FrameworkInfo) -> Self {
        let lineage = lineage(id, info.parent_job);
        Self { user: info.user.clone(), principal: info.principal.clone(), lineage }
    }

    /// The owner of a task whose framework may be gone.
    pub fn of_ended(ended: &EndedTask) -> Self {
        Self {
            user: ended.framework_user.clone(),
            principal: ended.framework_principal.clone(),
            lineage: lineage(ended.task.framework, ended.parent_job),
        }
    }

    pub fn of_job(job: &Job) -> Self {
        let Summary { user, principal, .. } = job.summary();
        Self { user: user.clone(), principal: principal.clone(), lineage: job.lineage() }
    }
}

const fn lineage(framework: FrameworkId, parent_job: Option<u64>) -> Lineage {
    Lineage { job: None, framework: Some(framework), parent_job }
}

/// The owner of an active or ended task. `None`: its framework is forgotten.
pub fn of_task(
    state: &State,
    history: &History,
    (handle, framework): (TaskHandle, FrameworkId),
) -> Option<Owned> {
    let active = state.tasks.by_handle.get(&handle);
    let is_executor = active.is_some_and(|task| task.kind.is_executor());
    let about = history.find_task_history(handle).and_then(|it| it.about.as_deref());
    let own = about.and_then(|about| task_metadata::user(about, is_executor));
    let remembered = || {
        let ended = state.tasks.ended.iter().find(|ended| ended.task.handle == handle);
        ended.map(|ended| Owned::of_ended(ended))
    };
    let framework = of_framework(state, framework).or_else(remembered);
    match own {
        Some(user) => Some(Owned { user, ..framework.unwrap_or_default() }),
        None => framework,
    }
}

/// The owner of an active framework.
pub fn of_framework(state: &State, id: FrameworkId) -> Option<Owned> {
    state.frameworks.get(&id).map(|framework| Owned::of(id, &framework.info))
}

/// The owner of a framework that is active, or known by its ended tasks.
pub fn known_framework(state: &State, id: FrameworkId) -> Option<Owned> {
    let ended = || state.tasks.ended.iter().rev().find(|ended| ended.task.framework == id);
    of_framework(state, id).or_else(|| ended().map(|ended| Owned::of_ended(ended)))
}

/// All frameworks, also those that are known only by their ended tasks, with their owners.
pub(super) fn of_frameworks(
    state: &State,
) -> impl Iterator<Item = (FrameworkId, (&String, &String))> {
    let active = state.frameworks.values();
    let active = active.map(|known| (known.id, (&known.info.user, &known.info.principal)));
    let ended = state.tasks.ended.iter();
    let ended = ended.map(|it| (it.task.framework, (&it.framework_user, &it.framework_principal)));
    active.chain(ended)
}

/// The frameworks of a caller.
pub(super) fn frameworks_of(state: &State, principal: &Principal) -> BTreeSet<FrameworkId> {
    let mut is_own = is_of_owner(principal);
    let active = state.frameworks.values().map(|it| lineage(it.id, it.info.parent_job));
    let ended = state.tasks.ended.iter().map(|it| lineage(it.task.framework, it.parent_job));
    let all = of_frameworks(state).zip(active.chain(ended));
    let own = all.filter(|((_, (user, made_by)), lineage)| {
        principal.reaches(*lineage) && is_own(user, made_by)
    });
    own.map(|((id, _), _)| id).collect()
}

/// Whether the caller owns what this user has, or who has proved this name has made. A job owns none of that.
pub fn owns(principal: &Principal) -> impl FnMut(&str, &str) -> bool {
    let mut is_own = is_of_owner(principal);
    move |user, made_by| principal.scope().is_none() && is_own(user, made_by)
}

fn is_of_owner(principal: &Principal) -> impl FnMut(&str, &str) -> bool {
    // Many frameworks have the same user, and looking one up may be slow.
    let mut known = BTreeMap::new();
    move |user, made_by| match principal {
        Principal::User(caller) => {
            let is_own = || user == caller.name || uid_of(user) == Some(caller.uid);
            let is_launchers = |named: &Named| !named.name.is_empty() && made_by == named.name;
            caller.launcher.as_deref().is_none_or(is_launchers)
                && *known.entry(user.to_owned()).or_insert_with(is_own)
        }
        Principal::Named(named) => !named.name.is_empty() && made_by == named.name,
        _ => false,
    }
}
