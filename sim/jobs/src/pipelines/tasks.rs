//! What the tasks find when they start, and how they exit.

use super::{
    Run, STORM,
    model::{Success, USER},
    store::Sandbox,
};
use crate::{Planted, Violation, agent::Task};
use headroom_allocator_service::jobs::{records, results_of};
use headroom_jobs::checkpoint::EXIT_CODE;
use headroom_types::task_status::{Reason, TaskState};
use std::collections::BTreeSet;

impl Run<'_> {
    pub(super) fn run_tasks(&mut self) -> Result<(), Violation> {
        for task in self.world.agents.iter().flat_map(|agent| agent.tasks.values()) {
            if !self.store.sandboxes.contains_key(&task.held.handle) {
                let sandbox = self.start(task)?;
                self.coverage.inputs += usize::from(sandbox.input.is_some());
                self.coverage.resumptions += usize::from(sandbox.done > 0);
                self.store.sandboxes.insert(task.held.handle, sandbox);
            }
        }
        self.work();
        Ok(())
    }

    fn start(&self, task: &Task) -> Result<Sandbox, Violation> {
        let job = self.world.leader.jobs.engine.of_framework(task.held.framework);
        let Some(number) = job.filter(|job| job.is_live()).map(|job| job.number()) else {
            return Ok(Sandbox::default());
        };
        let own = &self.model.jobs[&number];
        let file = task.input.as_deref().and_then(|uri| uri.rsplit(':').next()).unwrap_or_default();
        if let Some(source) = own.source {
            return Ok(Sandbox {
                job: number,
                input: Some(self.read_input(number, source, file)?),
                ..Sandbox::default()
            });
        }
        let name = &task.held.name;
        let found = file.parse().unwrap_or(0);
        let owed = own.owed_work.get(name).copied().unwrap_or(0);
        let has_lost_one = self.store.lost.iter().any(|id| id.starts_with(&format!("{name}:")));
        if found < owed && !has_lost_one {
            return Err(Violation::WorkLost { task: name.clone(), found, owed });
        }
        Ok(Sandbox { job: number, done: found, ..Sandbox::default() })
    }

    /// It must be all that the source had at a time when it had finished.
    fn read_input(&self, job: u64, source: u64, id: &str) -> Result<BTreeSet<String>, Violation> {
        let wrong = |problem| Violation::WrongInput { job, problem };
        let leader = &self.world.leader;
        let parts = id.parse().ok().and_then(|id| results_of::parts(&leader.jobs.engine, &id));
        let parts = parts.ok_or(wrong("the store does not know it"))?;
        let mut files: BTreeSet<_> =
            parts.into_iter().map(|part| part.id).filter(|id| !id.is_empty()).collect();
        if leader.planted == Some(Planted::InputIncomplete) {
            files.pop_last();
        }
        let takes_any = self.model.jobs[&job].takes_any_result;
        let mut versions = self.model.jobs[&source].versions.iter();
        let version = versions.rfind(|it| it.files == files && (it.has_succeeded || takes_any));
        let version = version.ok_or(wrong("it is not what its source has made"))?;
        let record =
            leader.jobs.engine.job(job).map(|job| records::job_out(job, &leader.viewer(USER)));
        if version.has_gaps && record.is_some_and(|record| record.input_warnings.is_empty()) {
            return Err(wrong("it lacks tasks, without a warning"));
        }
        if files.iter().any(|id| !self.store.files.contains(id) && !self.store.lost.contains(id)) {
            return Err(wrong("the store has deleted a part"));
        }
        Ok(files)
    }

    fn work(&mut self) {
        let world = &mut self.world;
        for agent in &mut world.agents {
            let Some(id) = agent.id else { continue };
            for (&handle, task) in agent.tasks.iter_mut().filter(|(_, task)| task.serves()) {
                let Some(sandbox) = self.store.sandboxes.get_mut(&handle) else { continue };
                let Some(job) = self.model.jobs.get_mut(&sandbox.job) else { continue };
                let name = task.held.name.clone();
                sandbox.done += 1;
                sandbox.result = Some(format!("result {handle}"));
                let is_stormy = world.now < STORM;
                match world.seed.below(30) {
                    0..=3 => {
                        if job.source.is_some() || world.seed.per_mille(50) {
                            sandbox.result = None;
                        }
                        task.exit(0);
                        job.owed_work.remove(&name);
                        let success = Success {
                            job: sandbox.job,
                            task: name.clone(),
                            handle,
                            agent: id,
                            kept_since: world.now,
                            is_misdated: false,
                            file: sandbox.result.clone(),
                            input: sandbox.input.clone(),
                        };
                        job.successes.insert(name, success);
                    }
                    4 if is_stormy => {
                        task.exit(1);
                        // The checkpoint that it has started from may be taken for torn.
                        job.owed_work.remove(&name);
                    }
                    choice @ 5..=12 if job.has_checkpoints => {
                        if choice == 5 {
                            task.end(TaskState::Killed, Reason::Preempted);
                        } else {
                            task.exit(EXIT_CODE.cast_unsigned());
                        }
                        job.owed_work.insert(name, sandbox.done);
                    }
                    _ => {}
                }
            }
        }
    }
}
