//! Turns what a user has typed into a job or a task. Every command and API goes through [`Engine::resolve`].

use super::Engine;
use crate::job::{Job, Summary};
use headroom_allocator_core::authorize::{Action, Principal};
use thiserror::Error;

/// Who asks.
#[derive(Clone, Debug)]
pub struct Viewer {
    /// As [`Summary::owner`] has it for the caller's jobs.
    pub name: String,
    /// The name that the caller has proved. Empty: none.
    pub proved: String,
    pub principal: Principal,
}

impl Viewer {
    #[must_use]
    pub fn has_submitted(&self, job: &Summary) -> bool {
        job.owner == self.name && job.principal == self.proved
    }

    /// An operator may have submitted it for the caller, with `--user`.
    fn is_user_of(&self, job: &Summary) -> bool {
        job.user == self.name && job.principal.is_empty() && self.proved.is_empty()
    }

    /// Whether the caller sees its command line, rows and messages.
    #[must_use]
    pub fn sees_all_of(&self, job: &Summary) -> bool {
        self.principal == Principal::Operator || self.has_submitted(job) || self.is_user_of(job)
    }

    #[must_use]
    pub fn sees(&self, job: &Summary) -> bool {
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

impl Engine {
    /// Reads NUMBER, #NUMBER, NAME or OWNER/NAME, where NAME is that of a job or of one of its tasks.
    ///
    /// # Errors
    /// It names nothing that the caller sees, or only a job of another user.
    pub fn resolve(&self, viewer: &Viewer, text: &str) -> Result<Selected, ResolveError> {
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
            let job = self.jobs.get(&number).filter(|job| viewer.sees(job.summary()));
            return job.map(|_| Selected { number, task_id: None }).ok_or_else(unknown);
        }
        let other =
            self.find(text, &|job| viewer.sees(job)).and_then(|it| self.jobs.get(&it.number));
        let owner = other.ok_or_else(unknown)?.summary().owner.clone();
        Err(ResolveError::OfOther { name: text.to_owned(), owner })
    }

    /// A job's name, or that name with a suffix, which is one of its tasks. A live job comes first, then the newest.
    fn find(&self, name: &str, is_meant: &dyn Fn(&Summary) -> bool) -> Option<Selected> {
        let stems = name.match_indices('-').map(|(end, _)| &name[..end]).chain([name]);
        let candidates = stems.filter_map(|stem| {
            let job = self.named(stem, is_meant)?;
            let task_id = Some(name).filter(|_| stem != name);
            task_id.is_none_or(|id| job.task(id).is_some()).then_some((job, task_id))
        });
        let (job, task_id) =
            candidates.max_by_key(|(job, _)| (job.is_live(), job.header().sequence))?;
        Some(Selected { number: job.number(), task_id: task_id.map(str::to_owned) })
    }

    pub(super) fn named(&self, name: &str, is_meant: &dyn Fn(&Summary) -> bool) -> Option<&Job> {
        self.namesakes(name)
            .filter(|job| is_meant(job.summary()))
            .max_by_key(|job| (job.is_live(), job.header().sequence))
    }

    /// The newest first.
    pub fn namesakes(&self, name: &str) -> impl Iterator<Item = &Job> + use<'_> {
        self.by_name
            .get(name)
            .into_iter()
            .flatten()
            .rev()
            .filter_map(|number| self.jobs.get(number))
    }
}
