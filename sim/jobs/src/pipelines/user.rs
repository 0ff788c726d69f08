//! The user's random commands. One that is refused changes nothing in the model.

use super::{
    Run,
    model::{ModelJob, USER},
};
use crate::descriptions;
use headroom_jobs::engine::{Retry, Selected};
use headroom_proto::v1::{Checkpointing, EarlierJob, JobTask};

const OUTPUT: &str = "r";

impl Run<'_> {
    pub(super) fn act_as_user(&mut self) {
        // Jobs have the numbers from 1 on.
        let number = 1 + self.world.seed.below(self.model.jobs.len().max(1)) as u64;
        let job = self.model.jobs.get(&number).filter(|job| !job.is_cron);
        let is_sweep = job.is_some_and(|job| job.source.is_none());
        let is_finished = job.map(|job| job.is_finished);
        let coin = self.world.seed.per_mille(500);
        let is_done = match (self.world.seed.below(300), is_finished) {
            (0..=3, _) => self.submit(ModelJob { has_checkpoints: coin, ..ModelJob::default() }),
            (4, _) => self.submit(ModelJob { is_cron: true, ..ModelJob::default() }),
            (5..=13, _) if is_sweep => self.submit(ModelJob {
                source: Some(number),
                takes_any_result: coin,
                ..ModelJob::default()
            }),
            (14..=29, Some(true)) => {
                self.retry(number, if coin { &Retry::All } else { &Retry::Failed })
            }
            (30..=31, Some(false)) => self.cancel(number),
            (32..=33, Some(true)) => self.delete_job(number),
            (34..=37, Some(true)) => self.delete_result(number),
            _ => true,
        };
        self.coverage.refusals += usize::from(!is_done);
    }

    fn submit(&mut self, job: ModelJob) -> bool {
        let number = self.model.jobs.len() as u64 + 1;
        let name = format!("job{number}");
        let mut task = JobTask { retries: 1, ..descriptions::task(&name, "work") };
        if job.is_cron {
            task.schedule = "* * * * *".into();
        } else {
            task.first_index = Some(1);
            task.last_index = Some(2 + self.world.seed.below(5) as u32);
        }
        if job.has_checkpoints {
            task.checkpoint = Some(Checkpointing { directory: "state".into(), interval_ms: 2_000 });
        }
        let mut framework = descriptions::framework(None, vec![task]);
        framework.name = format!("run-{name}");
        if let Some(source) = job.source {
            let described = framework.job.get_or_insert_default();
            described.inputs_from.push(source);
            described.earlier.push(EarlierJob {
                number: source,
                any_result: job.takes_any_result,
                ..EarlierJob::default()
            });
        } else {
            framework.outputs.push(OUTPUT.into());
            framework.optional_outputs.push(OUTPUT.into());
        }
        let is_accepted = self.world.leader.submit(USER, framework).is_ok();
        if is_accepted {
            self.model.jobs.insert(number, job);
        }
        is_accepted
    }

    fn retry(&mut self, number: u64, which: &Retry) -> bool {
        let retried =
            self.world.leader.change(|jobs, core| jobs.retry(core, (number, which), None));
        let (Ok(task_ids), Some(job)) = (retried, self.model.jobs.get_mut(&number)) else {
            return false;
        };
        job.is_finished = false;
        job.successes.retain(|task_id, _| !task_ids.contains(task_id));
        // The checkpoints of a finished job expire too.
        if self.world.now >= self.model.retention {
            job.owed_work.clear();
        }
        true
    }

    fn cancel(&mut self, number: u64) -> bool {
        let selected = Selected { number, task_id: None };
        self.world
            .leader
            .change(|jobs, core| jobs.cancel(core, &selected, (USER, None, None)))
            .is_ok()
    }

    fn delete_job(&mut self, number: u64) -> bool {
        let is_deleted =
            self.world.leader.change(|jobs, _| Ok(jobs.engine.delete(number)?)).is_ok();
        if is_deleted {
            self.model.owed.retain(|_, success| success.job != number);
        }
        is_deleted
    }

    fn delete_result(&mut self, number: u64) -> bool {
        let Some(success) = self.model.jobs[&number].successes.values().next() else { return true };
        let deleted = self.world.leader.change(|jobs, core| {
            Ok(jobs.engine.delete_result(
                core.now,
                number,
                &success.task,
                Some(success.handle),
                OUTPUT,
            )?)
        });
        if deleted.is_ok() {
            self.model.owed.remove(&success.handle);
        }
        deleted.is_ok()
    }
}
