//! Users' commands, as the job API carries them out. Both users are operators, so nothing but the resolver keeps them
//! from each other's jobs.

use super::model::Specification;
use crate::{Planted, descriptions, leader::Leader};
use headroom_allocator::{
    job_table::{Cancellation, Selected, Submission, Viewer},
    jobs::{
        changes::{self, Retry},
        describe,
    },
};
use headroom_allocator_core::authorize::Principal;
use headroom_proto::v1::{EarlierJob, JobSelector, JobTask};

pub(super) struct Client<'a> {
    pub(super) leader: &'a mut Leader,
    pub(super) user: &'static str,
}

pub(super) fn viewer(leader: &Leader, user: &str) -> Viewer {
    let name = if leader.planted == Some(Planted::SharedNames) { "root" } else { user };
    Viewer { name: name.to_owned(), proved: String::new(), principal: Principal::Operator }
}

pub(super) fn resolve(leader: &Leader, user: &str, text: &str) -> Option<Selected> {
    let selector = JobSelector { name: text.to_owned(), ..JobSelector::default() };
    leader.jobs.resolve(&viewer(leader, user), &selector).ok()
}

/// Each returns `None` if it is refused.
impl Client<'_> {
    /// `command` tells this job's tasks from all others on the nodes.
    pub(super) fn submit(&mut self, job: &Specification, command: &str) -> Option<()> {
        let (first_index, last_index) = (job.size > 1).then_some((1, job.size)).unzip();
        let task = descriptions::task(job.name, command);
        let task = JobTask { first_index, last_index, retries: job.retries, ..task };
        let mut framework = descriptions::framework(None, vec![task]);
        framework.name = format!("run-{}", job.name);
        if let Some((text, any_result)) = job.after.clone() {
            let number = self.whole_job(&text)?;
            let earlier = EarlierJob { number, name: text, any_result, ..EarlierJob::default() };
            framework.job.get_or_insert_default().earlier.push(earlier);
        }
        let owner = viewer(self.leader, self.user).name;
        let (change, submission) =
            (describe(framework).ok()?, Submission { owner, ..Submission::default() });
        self.leader
            .store(|state, jobs| changes::submit(state, jobs, change, submission))
            .ok()
            .map(drop)
    }

    pub(super) fn kill(&mut self, text: &str) -> Option<()> {
        let selected = resolve(self.leader, self.user, text)?;
        let (leader, number) = (&mut *self.leader, selected.number);
        match leader.jobs.cancel(leader.machine.state(), selected, (self.user, None)).ok()? {
            Cancellation::Commands(commands) => leader.decide_all(commands).ok(),
            Cancellation::WaitingTask(id) => leader
                .store(|state, jobs| changes::cancel_task(state, jobs, number, &id))
                .ok()
                .map(drop),
        }
    }

    pub(super) fn retry_failed(&mut self, text: &str) -> Option<()> {
        let number = self.whole_job(text)?;
        let stored = self
            .leader
            .store(|state, jobs| Ok(changes::retry(state, jobs, number, &Retry::Failed)?.0));
        stored.ok().map(drop)
    }

    fn whole_job(&self, text: &str) -> Option<u64> {
        Some(resolve(self.leader, self.user, text).filter(|it| it.task_id.is_none())?.number)
    }
}
