//! Turns what a user has typed into a job or a task. Every command and API goes through [`Engine::resolve`].

use super::Engine;
use crate::job::{Job, Summary};
use headroom_authorization::{Action, Lineage, Principal};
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

    fn owns(&self, job: &Summary) -> bool {
        self.principal == Principal::Operator || self.has_submitted(job) || self.is_user_of(job)
    }

    /// Whether the caller sees its command line, rows and messages.
    #[must_use]
    pub fn sees_all_of(&self, job: &Job) -> bool {
        self.sees_details(job.summary(), job.lineage())
    }

    /// The same for what remains of a job, such as an event.
    #[must_use]
    pub fn sees_details(&self, job: &Summary, lineage: Lineage) -> bool {
        self.owns(job) && self.principal.reaches(lineage)
    }

    /// Whether the caller sees its name and state. A job sees those of all its owner's, because scripts count them.
    #[must_use]
    pub fn sees(&self, job: &Summary) -> bool {
        let user = if job.user.is_empty() { "root" } else { &job.user };
        let may = |action| self.principal.may(action).is_ok();
        self.owns(job) || may(Action::See) || may(Action::SeeOf(user))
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
    #[error("{name:?} names a job and a task of another one; write {first} or {second}")]
    Ambiguous { name: String, first: String, second: String },
}

/// The job, or its task whose ID has this suffix after the job's name.
fn select(job: &Job, suffix: &str) -> Option<Selected> {
    let task_id = match suffix {
        "" => None,
        _ => Some(job.task(&format!("{}{suffix}", job.summary().name))?.id),
    };
    Some(Selected { number: job.number(), task_id })
}

impl Engine {
    /// Reads NUMBER, #NUMBER, NAME or OWNER/NAME. A task has the name or number of its job, a hyphen and a suffix.
    ///
    /// # Errors
    /// It names nothing that the caller sees, only a job of another user, or two things.
    pub fn resolve(&self, viewer: &Viewer, text: &str) -> Result<Selected, ResolveError> {
        let unknown = || ResolveError::Unknown(format!("{text:?}"));
        // Names have no slashes, but those of principals may.
        if let Some((owner, name)) = text.rsplit_once('/') {
            return self
                .find(name, &|job| job.owner == owner && viewer.sees(job))?
                .ok_or_else(unknown);
        }
        if let Some(own) = self.find(text, &|job| viewer.has_submitted(job))? {
            return Ok(own);
        }
        if let Some(own) = self.find(text, &|job| viewer.is_user_of(job))? {
            return Ok(own);
        }
        if let Some(numbered) = self.find_numbered(viewer, text) {
            return Ok(numbered);
        }
        let other = self.candidates(text, &|job| viewer.sees(job)).pop();
        let owner = other.ok_or_else(unknown)?.0.summary().owner.clone();
        Err(ResolveError::OfOther { name: text.to_owned(), owner })
    }

    fn find_numbered(&self, viewer: &Viewer, text: &str) -> Option<Selected> {
        let text = text.strip_prefix('#').unwrap_or(text);
        let (number, suffix) = text.split_at(text.find('-').unwrap_or(text.len()));
        let job = self.jobs.get(&number.parse().ok()?).filter(|job| viewer.sees(job.summary()))?;
        select(job, suffix)
    }

    fn find(
        &self,
        name: &str,
        is_meant: &dyn Fn(&Summary) -> bool,
    ) -> Result<Option<Selected>, ResolveError> {
        let by_number =
            |job: &Job| format!("{}{}", job.number(), &name[job.summary().name.len()..]);
        match self.candidates(name, is_meant).as_slice() {
            [] => Ok(None),
            [(_, selected)] => Ok(Some(selected.clone())),
            [.., (second, _), (first, _)] => Err(ResolveError::Ambiguous {
                name: name.to_owned(),
                first: by_number(first),
                second: by_number(second),
            }),
        }
    }

    /// The tasks with this ID, and then the job with this name. Of namesakes, the live job counts, or else the newest.
    fn candidates(&self, name: &str, is_meant: &dyn Fn(&Summary) -> bool) -> Vec<(&Job, Selected)> {
        let ends = name.match_indices('-').map(|(end, _)| end).chain([name.len()]);
        let candidate = |end: usize| {
            let job = self.named(&name[..end], is_meant)?;
            Some((job, select(job, &name[end..])?))
        };
        ends.filter_map(candidate).collect()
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
