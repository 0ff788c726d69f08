//! A job whose tasks get their places together.

use super::JobController;
use crate::{
    convert::{Wrong, event::offer_out},
    jobs::placement,
};
use headroom_allocator_core::effect::OfferMade;
use headroom_client::{layout::Layout, with_resources};
use headroom_jobs::gang::{self, Step};
use headroom_proto::v1::{JobTaskEnd, TaskInfo, Wanted};
use std::sync::Arc;

impl JobController {
    fn gang_step(&self) -> Step {
        let Some(gang) = &self.job.gang else { return Step::Wait };
        let stages = (0..self.job.tasks.len()).map(|at| self.progress.stage(self.now, at));
        gang::next(&stages.collect::<Vec<_>>(), gang.is_launched, gang.restarts < gang.max_restarts)
    }

    pub(super) fn starts_gang(&self) -> bool {
        self.gang_step() == Step::Start
    }

    /// Ends all tasks when one has not ended well, and has them begin anew.
    pub(super) fn keep_gang(&mut self) -> Result<(), Wrong> {
        match (self.gang_step(), &mut self.job.gang) {
            (Step::Wait | Step::Start, _) | (_, None) => return Ok(()),
            (Step::EndAll, _) => {
                let ending: Vec<_> =
                    (0..self.job.tasks.len()).filter(|at| self.progress.end(*at)).collect();
                ending.into_iter().for_each(|at| self.kill(at, "another task of its gang has"));
                return Ok(());
            }
            (Step::Again { has_failed }, Some(gang)) => {
                (gang.is_launched, gang.restarts) = (false, gang.restarts + u32::from(has_failed));
                for one in &mut self.job.tasks {
                    // An agent may still repeat its last end, which must not count for the next one.
                    (one.end, one.outdated) = (JobTaskEnd::Unspecified.into(), true);
                    one.never_launched = false;
                }
            }
            (Step::GiveUp, _) => {
                let left =
                    self.job.tasks.iter_mut().filter(|one| one.end() == JobTaskEnd::Unspecified);
                left.for_each(|one| one.set_end(JobTaskEnd::Stopped));
            }
        }
        self.has_changed = true;
        self.store()?;
        self.begin();
        Ok(())
    }

    /// The tasks for each offer: all of the gang, or none.
    pub(super) fn place_gang(
        &mut self,
        made: &[Arc<OfferMade>],
        due: &[usize],
    ) -> Vec<Vec<TaskInfo>> {
        let mut launches = vec![Vec::new(); made.len()];
        let offers: Vec<_> = made.iter().map(|made| offer_out(made)).collect();
        let wanted = due.first().and_then(|at| placement::wanted(&self.job.tasks[*at]));
        let Wanted { resources, ports, .. } = wanted.unwrap_or_default();
        let terms = self.job.gang.as_ref().and_then(|gang| gang.terms.as_ref());
        let ports = ports.saturating_add(terms.map_or(0, |terms| terms.ports));
        let (name, resources) = (self.info.name.clone(), resources.unwrap_or_default());
        let layout = Layout::of(&name, &offers, &resources, ports, due.len());
        if due.is_empty() || layout.members.len() < due.len() {
            return launches;
        }
        for (rank, member) in layout.members.iter().enumerate() {
            let task = self.job.tasks[rank].task.clone().unwrap_or_default();
            let mut task = with_resources(task, member.resources.clone());
            task.command
                .iter_mut()
                .for_each(|it| it.environment.extend(layout.environment(&name, rank)));
            let at = offers.iter().position(|offer| offer.offer_id == member.offer_id);
            let at = at.unwrap_or_default();
            launches[at].push(task);
            self.place(rank, &made[at]);
        }
        self.job.gang.iter_mut().for_each(|gang| gang.is_launched = true);
        self.has_changed = true;
        launches
    }
}
