//! The finished attempts of a job's tasks, in the order of their exits.

use crate::convert::task::{container_status, reason_out, state_out, status_time_ms};
use headroom_allocator_core::{ids::FrameworkId, tasks::TaskStatus};
use headroom_proto::v1::TaskAttempt;
use prost::{DecodeError, Message as _};
use std::collections::{BTreeMap, VecDeque};

/// Attempts in one record. The last record is written again for each exit.
const SEGMENT: usize = 32;
const MAX_MESSAGE_BYTES: usize = 512;

/// They stay encoded: a large array has 100,000.
#[derive(Debug, Default)]
pub(super) struct Attempts {
    /// The number of the first one that is kept, which begins a segment.
    first: usize,
    encoded: VecDeque<Box<[u8]>>,
    by_task: BTreeMap<Box<str>, Vec<usize>>,
}

impl Attempts {
    pub(super) fn count(&self) -> usize {
        self.encoded.len()
    }

    /// Returns its segment. `None`: this launch is known already.
    pub(super) fn add(&mut self, attempt: &TaskAttempt) -> Option<usize> {
        let is_same = |known: TaskAttempt| known.start_id == attempt.start_id;
        if !attempt.start_id.is_empty() && self.of_task(&attempt.task_id).rev().any(is_same) {
            return None;
        }
        Some(self.push(attempt) / SEGMENT)
    }

    fn push(&mut self, attempt: &TaskAttempt) -> usize {
        let number = self.first + self.encoded.len();
        self.encoded.push_back(attempt.encode_length_delimited_to_vec().into());
        self.by_task.entry(attempt.task_id.as_str().into()).or_default().push(number);
        number
    }

    fn get(&self, number: usize) -> Option<TaskAttempt> {
        let encoded = self.encoded.get(number.checked_sub(self.first)?)?;
        TaskAttempt::decode_length_delimited(&**encoded).ok()
    }

    /// The oldest first.
    pub(super) fn of_task(&self, task_id: &str) -> impl DoubleEndedIterator<Item = TaskAttempt> {
        self.by_task.get(task_id).into_iter().flatten().filter_map(|number| self.get(*number))
    }

    pub(super) fn last(&self) -> Option<TaskAttempt> {
        self.newest_first().next()
    }

    pub(super) fn newest_first(&self) -> impl Iterator<Item = TaskAttempt> {
        (self.first..self.first + self.encoded.len()).rev().filter_map(|number| self.get(number))
    }

    pub(super) fn task_ids(&self) -> impl Iterator<Item = &str> {
        self.by_task.keys().map(|id| &**id)
    }

    /// What is stored of a segment. Empty: nothing.
    pub(super) fn segment(&self, segment: usize) -> Vec<u8> {
        let Some(skipped) = (segment * SEGMENT).checked_sub(self.first) else { return Vec::new() };
        let attempts = self.encoded.iter().skip(skipped).take(SEGMENT);
        attempts.map(|encoded| &**encoded).collect::<Vec<_>>().concat()
    }

    /// Segments must come in their order.
    pub(super) fn restore(&mut self, segment: usize, mut bytes: &[u8]) -> Result<(), DecodeError> {
        if self.encoded.is_empty() {
            self.first = segment * SEGMENT;
        }
        while !bytes.is_empty() {
            self.push(&TaskAttempt::decode_length_delimited(&mut bytes)?);
        }
        Ok(())
    }

    /// Forgets the oldest segment, and returns it.
    pub(super) fn drop_oldest(&mut self) -> Option<usize> {
        let (segment, end) = (self.first / SEGMENT, self.first + SEGMENT);
        self.encoded.front()?;
        for attempt in (self.first..end).filter_map(|number| self.get(number)).collect::<Vec<_>>() {
            let numbers = self.by_task.entry(attempt.task_id.as_str().into()).or_default();
            numbers.retain(|number| *number >= end);
            if numbers.is_empty() {
                self.by_task.remove(&*attempt.task_id);
            }
        }
        self.encoded.drain(..SEGMENT.min(self.encoded.len()));
        self.first = end;
        Some(segment)
    }
}

/// The attempt that has ended with this update.
pub(super) fn finished(framework: FrameworkId, status: &TaskStatus, now_ms: u64) -> TaskAttempt {
    let container = container_status(status.container.as_deref()).unwrap_or_default();
    TaskAttempt {
        task_id: status.name.clone(),
        framework_id: framework.to_string(),
        agent_id: status.agent.map(|agent| agent.to_string()).unwrap_or_default(),
        container_id: container.container_id,
        finished_ms: Some(status_time_ms(status, now_ms)),
        state: state_out(status.state).into(),
        reason: reason_out(status.reason).into(),
        message: status.message[..status.message.floor_char_boundary(MAX_MESSAGE_BYTES)].to_owned(),
        exit_code: status.exit_code,
        signal: status.signal,
        cpu_seconds: container.cpu_seconds,
        peak_memory_mib: container.peak_memory_mib,
        memory_kills: container.memory_kills,
        results_expire_ms: container.results_kept_s.map(|kept_s| {
            status_time_ms(status, now_ms).saturating_add(kept_s.saturating_mul(1_000))
        }),
        ..TaskAttempt::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_come_back_and_the_oldest_go_first() {
        let attempt = |number: usize| TaskAttempt {
            task_id: format!("t{}", number % 40),
            start_id: format!("T1-{number}"),
            ..TaskAttempt::default()
        };
        let mut attempts = Attempts::default();
        (0..70).for_each(|number| assert_eq!(attempts.add(&attempt(number)), Some(number / 32)));
        assert_eq!(attempts.add(&attempt(3)), None, "an agent has repeated it");
        assert_eq!((attempts.drop_oldest(), attempts.segment(0).len()), (Some(0), 0));
        let mut restored = Attempts::default();
        (1..3).for_each(|at| restored.restore(at, &attempts.segment(at)).expect("a segment"));
        assert!(
            restored.of_task("t3").eq([attempt(43)]) && restored.of_task("t31").next().is_none()
        );
        assert_eq!((restored.count(), restored.add(&attempt(70))), (38, Some(2)));
    }
}
