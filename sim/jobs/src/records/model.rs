//! What users may expect of jobs, without nodes, time or faults.

use headroom_proto::v1::JobState;
use headroom_types::ids::TaskHandle;

#[derive(Clone, Debug)]
pub(super) struct Specification {
    pub(super) name: &'static str,
    /// 1: it is no array.
    pub(super) size: u32,
    pub(super) retries: u32,
    /// What the user has typed, and whether any result of that job will do.
    pub(super) after: Option<(String, bool)>,
}

#[derive(Clone, Debug)]
pub(super) struct Task {
    pub(super) id: String,
    /// `None`: it waits or runs.
    pub(super) end: Option<JobState>,
    /// Its last launch, as its node saw it.
    pub(super) launch: Option<TaskHandle>,
    failures: u32,
}

#[derive(Clone, Debug)]
pub(super) struct Job {
    pub(super) owner: &'static str,
    pub(super) name: &'static str,
    pub(super) tasks: Vec<Task>,
    retries: u32,
    after: Option<(usize, bool)>,
    is_cancelled: bool,
    /// The exit codes of its failed tasks, in the order of their exits.
    failed: Vec<u32>,
    started_as: usize,
}

/// The positions of a job, and of one of its tasks.
pub(super) type Target = (usize, Option<usize>);

/// A job's number is its position plus one.
#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    pub(super) jobs: Vec<Job>,
    starts: usize,
}

impl Job {
    pub(super) fn count(&self, end: JobState) -> usize {
        self.tasks.iter().filter(|task| task.end == Some(end)).count()
    }

    /// `None`: it is live.
    pub(super) fn result(&self) -> Option<JobState> {
        match () {
            () if self.tasks.iter().any(|task| task.end.is_none()) => None,
            () if self.count(JobState::Succeeded) == self.tasks.len() => Some(JobState::Succeeded),
            () if self.is_cancelled || self.failed.is_empty() => Some(JobState::Cancelled),
            () => Some(JobState::Failed),
        }
    }

    /// Whether `wait` may return this code for the finished job.
    pub(super) fn allows(&self, exit_code: u32) -> bool {
        match self.result() {
            Some(JobState::Succeeded) => exit_code == 0,
            Some(JobState::Failed) => exit_code == self.failed[0],
            _ => exit_code != 0,
        }
    }

    pub(super) fn runs(&self, task: &Task) -> bool {
        self.after.is_none() && task.end.is_none()
    }
}

impl Model {
    pub(super) fn resolve(&self, user: &str, text: &str) -> Option<Target> {
        if let Ok(number) = text.parse::<usize>() {
            return (1..=self.jobs.len()).contains(&number).then(|| (number - 1, None));
        }
        let (owner, text) = text.split_once('/').unwrap_or((user, text));
        let name = text.split('-').next()?;
        let named =
            self.jobs.iter().zip(0..).filter(|(it, _)| (it.owner, it.name) == (owner, name));
        let (job, at) = named.max_by_key(|(job, _)| (job.result().is_none(), job.started_as))?;
        match text == name {
            true => Some((at, None)),
            false => Some((at, Some(job.tasks.iter().position(|task| task.id == text)?))),
        }
    }

    fn is_free(&self, owner: &str, name: &str) -> bool {
        !self.jobs.iter().any(|it| (it.owner, it.name) == (owner, name) && it.result().is_none())
    }

    /// As the next ones: `None` if it must be refused. Then nothing has changed.
    pub(super) fn submit(&mut self, owner: &'static str, job: &Specification) -> Option<()> {
        let Specification { name, size, retries, .. } = *job;
        let after = match &job.after {
            Some((text, any)) => {
                Some((self.resolve(owner, text).filter(|it| it.1.is_none())?.0, *any))
            }
            None => None,
        };
        self.is_free(owner, name).then_some(())?;
        let id = |index| if size == 1 { name.to_owned() } else { format!("{name}-{index}") };
        let task = |index| Task { id: id(index), end: None, launch: None, failures: 0 };
        let (tasks, failed, started_as) = ((1..=size).map(task).collect(), Vec::new(), self.starts);
        self.jobs.push(Job {
            owner,
            name,
            tasks,
            retries,
            after,
            is_cancelled: false,
            failed,
            started_as,
        });
        self.starts += 1;
        Some(())
    }

    pub(super) fn kill(&mut self, user: &str, text: &str) -> Option<()> {
        let (job, task) = self.resolve(user, text)?;
        let job = &mut self.jobs[job];
        let tasks = task.map_or(0..job.tasks.len(), |at| at..at + 1);
        job.tasks[tasks.clone()].iter().find(|task| task.end.is_none())?;
        job.tasks[tasks].iter_mut().for_each(|it| _ = it.end.get_or_insert(JobState::Cancelled));
        job.is_cancelled = task.is_none();
        Some(())
    }

    pub(super) fn retry_failed(&mut self, user: &str, text: &str) -> Option<()> {
        let (at, _) = self.resolve(user, text).filter(|(_, task)| task.is_none())?;
        let is_bad = |task: &Task| task.end.is_some_and(|end| end != JobState::Succeeded);
        let job = &self.jobs[at];
        job.tasks.iter().find(|task| is_bad(task))?;
        if job.result().is_some() {
            self.is_free(job.owner, job.name).then_some(())?;
            self.jobs[at].started_as = self.starts;
            self.starts += 1;
        }
        let job = &mut self.jobs[at];
        job.tasks
            .iter_mut()
            .filter(|it| is_bad(it))
            .for_each(|it| (it.end, it.failures) = (None, 0));
        (job.failed, job.is_cancelled) = (Vec::new(), false);
        Some(())
    }

    pub(super) fn exit(&mut self, (job, at): (usize, usize), exit_code: u32) {
        let job = &mut self.jobs[job];
        let task = &mut job.tasks[at];
        task.failures += u32::from(exit_code != 0);
        if exit_code == 0 {
            task.end = Some(JobState::Succeeded);
        } else if task.failures > job.retries {
            task.end = Some(JobState::Failed);
            job.failed.push(exit_code);
        }
    }

    /// Starts the jobs whose wait is over.
    pub(super) fn release(&mut self) {
        let results: Vec<_> = self.jobs.iter().map(Job::result).collect();
        for job in self.jobs.iter_mut().filter(|job| job.result().is_none()) {
            job.after.take_if(|(at, any)| {
                results[*at].is_some_and(|it| *any || it == JobState::Succeeded)
            });
        }
    }
}
