//! Turns what a user has typed into a job or a task. Every command and API goes through [`JobTable::resolve`].

use super::{JobTable, entry::Entry, tasks::Tasks};
use headroom_allocator_core::{
    authorize::{Action, Principal},
    machine::State,
};
use headroom_proto::v1::{JobKind, JobRecord, JobSelector, ListJobsRequest, ListJobsResponse};
use std::collections::BTreeSet;
use thiserror::Error;

/// Who asks.
#[derive(Clone, Debug)]
pub struct Viewer {
    /// As [`JobRecord::owner`] has it for the caller's jobs.
    pub name: String,
    /// The name that the caller has proved; empty: none.
    pub proved: String,
    pub principal: Principal,
}

impl Viewer {
    fn has_submitted(&self, job: &JobRecord) -> bool {
        job.owner == self.name && job.principal == self.proved
    }

    /// An operator may have submitted it for the caller, with `--user`.
    fn is_user_of(&self, job: &JobRecord) -> bool {
        job.user == self.name && job.principal.is_empty() && self.proved.is_empty()
    }

    /// Whether the caller sees its command line and messages.
    #[must_use]
    pub fn sees_all_of(&self, job: &JobRecord) -> bool {
        self.principal == Principal::Operator || self.has_submitted(job) || self.is_user_of(job)
    }

    pub(crate) fn sees(&self, job: &JobRecord) -> bool {
        let user = if job.user.is_empty() { "root" } else { &job.user };
        let may = |action| self.principal.may(action).is_ok();
        self.sees_all_of(job) || may(Action::See) || may(Action::SeeOf(user))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selected {
    pub number: u64,
    /// `None`: the whole job.
    pub task_id: Option<String>,
}

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum ResolveError {
    #[error("there is no job {0}")]
    Unknown(String),
    #[error("you have no job named {name:?}; for that of {owner}, write {owner}/{name}")]
    OfOther { name: String, owner: String },
}

impl JobTable {
    /// # Errors
    /// The selector names nothing that the caller sees, or only a job of another user.
    pub fn resolve(
        &self,
        viewer: &Viewer,
        selector: &JobSelector,
    ) -> Result<Selected, ResolveError> {
        let JobSelector { name, number, framework_id, task_id, .. } = selector;
        if *number == 0 && framework_id.is_empty() {
            return self.resolve_text(viewer, name);
        }
        let by_framework = || self.of_framework(framework_id.parse().ok()?);
        let found = if *number > 0 { Some(*number) } else { by_framework() };
        let unknown = if *number > 0 { number.to_string() } else { framework_id.clone() };
        let entry = found.and_then(|number| self.jobs.get(&number));
        let entry = entry.filter(|entry| viewer.sees(entry.record()));
        let entry = entry.ok_or_else(|| ResolveError::Unknown(unknown.clone()))?;
        match task_id.is_empty() || has_task(entry, task_id) {
            true => Ok(select(entry, Some(task_id.as_str()).filter(|id| !id.is_empty()))),
            false => Err(ResolveError::Unknown(format!("{unknown} with a task {task_id:?}"))),
        }
    }

    fn resolve_text(&self, viewer: &Viewer, text: &str) -> Result<Selected, ResolveError> {
        let unknown = || ResolveError::Unknown(format!("{text:?}"));
        // Names have no slashes, but those of principals may.
        if let Some((owner, name)) = text.rsplit_once('/') {
            return self
                .find(name, &|job| job.owner == owner && viewer.sees(job))
                .ok_or_else(unknown);
        }
        let own = self.find(text, &|job| viewer.has_submitted(job));
        if let Some(own) = own.or_else(|| self.find(text, &|job| viewer.is_user_of(job))) {
            return Ok(own);
        }
        if let Ok(number) = text.strip_prefix('#').unwrap_or(text).parse() {
            let entry = self.jobs.get(&number).filter(|entry| viewer.sees(entry.record()));
            return entry.map(|entry| select(entry, None)).ok_or_else(unknown);
        }
        let other =
            self.find(text, &|job| viewer.sees(job)).and_then(|it| self.jobs.get(&it.number));
        let owner = other.ok_or_else(unknown)?.record().owner.clone();
        Err(ResolveError::OfOther { name: text.to_owned(), owner })
    }

    /// A job's name, or that name with a suffix, which is one of its tasks. A live job comes first, then the newest.
    fn find(&self, name: &str, is_meant: &dyn Fn(&JobRecord) -> bool) -> Option<Selected> {
        let stems = name.match_indices('-').map(|(end, _)| &name[..end]).chain([name]);
        let candidates = stems.filter_map(|stem| {
            let entry = self.named(stem, is_meant)?;
            let task_id = Some(name).filter(|_| stem != name);
            task_id.is_none_or(|id| has_task(entry, id)).then_some((entry, task_id))
        });
        let best = candidates.max_by_key(|(entry, _)| (entry.holds_name(), entry.stored.sequence));
        best.map(|(entry, task_id)| select(entry, task_id))
    }

    pub(super) fn named(
        &self,
        name: &str,
        is_meant: &dyn Fn(&JobRecord) -> bool,
    ) -> Option<&Entry> {
        let namesakes = self.by_name.get(name)?.iter().rev().filter_map(|it| self.jobs.get(it));
        let mut meant = namesakes.filter(|entry| is_meant(entry.record()));
        meant.clone().find(|entry| entry.holds_name()).or_else(|| meant.next())
    }

    /// At most `most` jobs.
    #[must_use]
    pub fn list(
        &self,
        state: &State,
        viewer: &Viewer,
        request: &ListJobsRequest,
        (most, now_ms): (usize, u64),
    ) -> ListJobsResponse {
        let search = request.search.to_lowercase();
        let below = if request.page == 0 { u64::MAX } else { request.page };
        let preceding =
            |number| self.jobs.range(..=number).next_back().filter(|_| request.or_preceding);
        let named: BTreeSet<_> = request
            .numbers
            .iter()
            .map(|number| *preceding(*number).map_or(number, |(own, _)| own))
            .collect();
        let numbers: Box<dyn DoubleEndedIterator<Item = &u64>> = match request.all {
            _ if !named.is_empty() => Box::new(named.range(..below)),
            true => Box::new(self.jobs.range(..below).map(|(number, _)| number)),
            false => Box::new(self.live.range(..below)),
        };
        let is = |wanted: &str, has: &str| wanted.is_empty() || wanted == has;
        let entries = numbers.rev().filter_map(|number| self.jobs.get(number)).filter(|entry| {
            let job = entry.record();
            is(&request.owner, &job.owner)
                && is(&request.name, &job.name)
                && (request.label.is_empty() || job.labels.contains_key(&request.label))
                && job.finished_ms.is_none_or(|ms| request.all && ms >= request.finished_since_ms)
                && (search.is_empty() || job.name.to_lowercase().contains(&search))
                && (request.kinds.is_empty() || request.kinds.contains(&job.kind))
                && viewer.sees(job)
        });
        let jobs = entries.filter_map(|entry| {
            let is_failing = entry.is_failing(state, now_ms);
            (is_failing || !request.only_failing)
                .then(|| JobRecord { is_failing, ..entry.view(state) })
        });
        let mut jobs =
            jobs.filter(|it| request.states.is_empty() || request.states.contains(&it.state));
        let page: Vec<_> = jobs.by_ref().take(most).collect();
        let next_page = jobs.next().map_or(0, |next| next.number + 1);
        ListJobsResponse { jobs: page, next_page }
    }
}

fn select(entry: &Entry, task_id: Option<&str>) -> Selected {
    Selected { number: entry.record().number, task_id: task_id.map(str::to_owned) }
}

fn has_task(entry: &Entry, task_id: &str) -> bool {
    // The table knows the ranks of a gang in the foreground only once they have exited.
    let is_attended_gang = entry.stored.description.is_empty()
        && entry.record().kind() == JobKind::Gang
        && !entry.is_finished();
    let rank = task_id.strip_prefix(&entry.record().name).and_then(|rest| rest.strip_prefix('-'));
    let is_rank =
        rank.and_then(|rank| rank.parse().ok()).is_some_and(|it: usize| it < entry.active.len());
    is_attended_gang && is_rank || Tasks::of(entry, None).contains(task_id)
}
