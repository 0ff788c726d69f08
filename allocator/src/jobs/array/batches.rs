//! Which tasks of an array are in a batch (`keeper/batches`).

use super::Array;
use crate::jobs::batch;
use headroom_proto::v1::ArrayBatch;
use std::collections::BTreeSet;

/// They are stored with the job's description, whose size is limited.
const MAX_BATCHES: usize = 512;
const MAX_BATCHED_TASKS: usize = 4_096;

impl Array {
    fn batch_name(&self, batch: &ArrayBatch) -> String {
        batch::name(&self.task_id(batch.first as usize), batch.number)
    }

    fn find_batch(&self, name: &str) -> Option<usize> {
        let (_, number) = batch::parse(name)?;
        self.batches.iter().position(|it| it.number == number && self.batch_name(it) == name)
    }

    pub(in crate::jobs) fn batch_names(&self) -> impl Iterator<Item = String> {
        self.batches.iter().map(|batch| self.batch_name(batch))
    }

    pub(in crate::jobs) fn batched(&self) -> impl Iterator<Item = usize> {
        self.batches.iter().flat_map(|batch| &batch.positions).map(|position| *position as usize)
    }

    pub(in crate::jobs) fn has_batches(&self) -> bool {
        !self.batches.is_empty()
    }

    /// How many tasks the next batch may have.
    pub(in crate::jobs) fn batch_room(&self) -> usize {
        let batched = self.batches.iter().map(|batch| batch.positions.len()).sum();
        if self.batches.len() < MAX_BATCHES { MAX_BATCHED_TASKS.saturating_sub(batched) } else { 0 }
    }

    /// Returns its name. `None`: it has no task.
    pub(in crate::jobs) fn add_batch(&mut self, positions: &[usize]) -> Option<String> {
        let first = *positions.first()? as u32;
        positions.iter().for_each(|position| self.states[*position] = 0);
        self.template.last_batch += 1;
        let positions = positions.iter().map(|position| *position as u32).collect();
        let batch = ArrayBatch { number: self.template.last_batch, first, positions };
        let name = self.batch_name(&batch);
        self.batches.push(batch);
        Some(name)
    }

    /// The tasks that the batch of this name still has.
    pub(in crate::jobs) fn batch(&self, name: &str) -> Option<BTreeSet<usize>> {
        Some(self.batches[self.find_batch(name)?].positions.iter().map(|it| *it as usize).collect())
    }

    /// Leaves a batch only the task that is `running`, or forgets it.
    pub(in crate::jobs) fn set_batch(
        &mut self,
        name: &str,
        running: Option<usize>,
        has_exited: bool,
    ) {
        match self.find_batch(name) {
            Some(at) if has_exited => _ = self.batches.remove(at),
            Some(at) => {
                self.batches[at].positions = running.map(|it| it as u32).into_iter().collect()
            }
            None => {}
        }
    }

    /// For a job that has lost its framework, and with that all launches.
    pub(in crate::jobs) fn forget_batches(&mut self) {
        self.batches.clear();
    }

    pub(super) fn leave_batch(&mut self, position: usize) {
        for batch in &mut self.batches {
            batch.positions.retain(|other| *other as usize != position);
        }
    }
}
