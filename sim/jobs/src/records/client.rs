//! Users' commands, as the job API carries them out.

use super::model::Specification;
use crate::{descriptions, leader::Leader};
use headroom_jobs::engine::{Retry, Selected};
use headroom_proto::v1::{EarlierJob, JobTask};

pub(super) struct Client<'a> {
    pub(super) leader: &'a mut Leader,
    pub(super) user: &'static str,
}

pub(super) fn resolve(leader: &Leader, user: &str, text: &str) -> Option<Selected> {
    leader.jobs.engine.resolve(&leader.viewer(user), text).ok()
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
        self.leader.submit(self.user, framework).ok().map(drop)
    }

    pub(super) fn kill(&mut self, text: &str) -> Option<()> {
        let selected = resolve(self.leader, self.user, text)?;
        self.leader.change(|jobs, core| jobs.cancel(core, &selected, (self.user, None, None))).ok()
    }

    pub(super) fn retry_failed(&mut self, text: &str) -> Option<()> {
        let number = self.whole_job(text)?;
        self.leader
            .change(|jobs, core| jobs.retry(core, (number, &Retry::Failed), None))
            .ok()
            .map(drop)
    }

    fn whole_job(&self, text: &str) -> Option<u64> {
        Some(resolve(self.leader, self.user, text).filter(|it| it.task_id.is_none())?.number)
    }
}
