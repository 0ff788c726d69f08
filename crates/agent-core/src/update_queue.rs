//! The status updates of one task that its framework has not acknowledged: in order, one at a time.
//!
//! The caller stores the queue before it sends an update of it. If the agent dies, the next one sends the
//! oldest stored update again. The allocator and the framework know it by its uuid.

use crate::status_update::StatusUpdate;
use headroom_types::time::Time;
use serde::{Deserialize, Serialize};
use std::{collections::VecDeque, time::Duration};
use uuid::Uuid;

/// The updates of one task that wait at most. Beyond that the second oldest goes, unless it is terminal: the
/// oldest may be on its way, and an end always has room.
pub const MAX_UPDATES: usize = 64;
/// The pause before an unacknowledged update is sent again, and the longest after it has doubled each
/// time (Mesos: STATUS_UPDATE_RETRY_INTERVAL_MIN and _MAX in src/slave/constants.hpp).
const FIRST_PAUSE: Duration = Duration::from_secs(10);
const LONGEST_PAUSE: Duration = Duration::from_secs(600);

/// A longer payload is stored in a separate file, because each change writes the queue.
const MAX_INLINE_BYTES: usize = 16 << 10;

/// One update that waits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Queued {
    /// The acknowledgement names it.
    pub uuid: String,
    /// What is reported.
    pub update: StatusUpdate,
    /// The executor's status is in a separate file.
    #[serde(default)]
    pub has_status_file: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Sent {
    at: Time,
    pause: Duration,
}

impl Queued {
    fn has_long_payload(&self) -> bool {
        self.update.executor_status.len() > MAX_INLINE_BYTES
    }

    fn without_long_payload(&self) -> Self {
        if !self.has_long_payload() {
            return self.clone();
        }
        let update = self.update.without_executor_status();
        Self { uuid: self.uuid.clone(), update, has_status_file: true }
    }
}

/// The unacknowledged updates of one task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateQueue {
    waiting: VecDeque<Queued>,
    /// The newest update, acknowledged or not, without what an executor wrote.
    newest: Option<StatusUpdate>,
    /// When the oldest update was sent, if it was.
    #[serde(skip)]
    sent: Option<Sent>,
}

impl UpdateQueue {
    /// The queue of a task whose framework has acknowledged all updates, `newest` as the last one.
    #[must_use]
    pub fn acknowledged(newest: StatusUpdate) -> Self {
        Self { newest: Some(newest), ..Self::default() }
    }

    /// Adds an update; returns the one that had to go for it.
    pub fn push(&mut self, uuid: Uuid, update: StatusUpdate) -> Option<Queued> {
        self.newest = Some(update.without_executor_status());
        let uuid = uuid.to_string();
        self.waiting.push_back(Queued { uuid, update, has_status_file: false });
        if self.waiting.len() <= MAX_UPDATES {
            return None;
        }
        let ends = |queued: &Queued| queued.update.is_terminal();
        let at = self.waiting.iter().skip(1).position(|queued| !ends(queued))?;
        self.waiting.remove(at + 1)
    }

    /// All updates, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &Queued> {
        self.waiting.iter()
    }

    /// The update to send now: the oldest, unless it was sent a short time ago.
    #[must_use]
    pub fn due(&self, now: Time) -> Option<&Queued> {
        let is_due = |sent: Sent| now.since(sent.at) >= sent.pause;
        self.waiting.front().filter(|_| self.sent.is_none_or(is_due))
    }

    /// Notes that the oldest update was sent.
    pub fn note_sent(&mut self, now: Time) {
        let longer = |sent: Sent| (sent.pause * 2).min(LONGEST_PAUSE);
        self.sent = Some(Sent { at: now, pause: self.sent.map_or(FIRST_PAUSE, longer) });
    }

    /// The allocator may not have received the update that was sent last.
    pub fn send_again(&mut self) {
        self.sent = None;
    }

    /// Removes the oldest update if `uuid` names it. The second acknowledgement of an update finds
    /// nothing, which is harmless.
    pub fn acknowledge(&mut self, uuid: Uuid) -> Option<Queued> {
        let uuid = uuid.to_string();
        let acknowledged = self.waiting.pop_front_if(|oldest| oldest.uuid == uuid)?;
        self.sent = None;
        Some(acknowledged)
    }

    /// Whether the end of the task waits.
    #[must_use]
    pub fn has_end(&self) -> bool {
        self.waiting.iter().any(|queued| queued.update.is_terminal())
    }

    /// Whether this update waits.
    #[must_use]
    pub fn has(&self, uuid: Uuid) -> bool {
        let uuid = uuid.to_string();
        self.waiting.iter().any(|queued| queued.uuid == uuid)
    }

    /// The newest update, acknowledged or not.
    #[must_use]
    pub fn newest(&self) -> Option<&StatusUpdate> {
        self.newest.as_ref()
    }

    /// Whether the newest update waits behind an older one.
    #[must_use]
    pub fn hides_newest(&self) -> bool {
        self.waiting.len() > 1
    }

    /// Whether all updates are acknowledged.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// The payloads that need separate files, with the uuids of their updates.
    pub fn long_payloads(&self) -> impl Iterator<Item = (&str, &[u8])> {
        let long = self.waiting.iter().filter(|queued| queued.has_long_payload());
        long.map(|queued| (queued.uuid.as_str(), &*queued.update.executor_status))
    }

    /// The queue as it is stored beside the files of its long payloads.
    #[must_use]
    pub fn without_long_payloads(&self) -> Self {
        let waiting = self.waiting.iter().map(Queued::without_long_payload).collect();
        Self { waiting, newest: self.newest.clone(), sent: None }
    }

    /// The disk has the long payloads: they leave the memory.
    pub(crate) fn drop_long_payloads(&mut self) {
        for queued in self.waiting.iter_mut().filter(|queued| queued.has_long_payload()) {
            *queued = queued.without_long_payload();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_types::task_status::{Reason, TaskState};
    use proptest::prelude::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn uuid(number: u128) -> Uuid {
        Uuid::from_u128(number)
    }

    fn queue(updates: &[StatusUpdate]) -> UpdateQueue {
        let mut queue = UpdateQueue::default();
        for (number, update) in (1..).zip(updates) {
            assert_eq!(queue.push(uuid(number), update.clone()), None);
        }
        queue
    }

    fn due(queue: &UpdateQueue, now: Time) -> Option<TaskState> {
        queue.due(now).map(|queued| queued.update.state)
    }

    /// B16 and G3: an update into a queue whose last one was acknowledged waited for 10 s.
    #[test]
    fn an_update_is_due_at_once_behind_an_acknowledged_one() {
        let now = Time::ZERO;
        let mut queue = queue(&[StatusUpdate::running()]);
        queue.note_sent(now);
        assert!(queue.acknowledge(uuid(1)).is_some());
        queue.push(uuid(2), StatusUpdate::finished());
        assert_eq!(due(&queue, now), Some(TaskState::Finished));
    }

    #[test]
    fn updates_leave_in_order_and_the_next_follows_the_acknowledgement() {
        let now = Time::ZERO;
        let mut queue = queue(&[StatusUpdate::running(), StatusUpdate::finished()]);
        assert_eq!(due(&queue, now), Some(TaskState::Running));
        queue.note_sent(now);
        assert_eq!(due(&queue, now), None);
        assert_eq!(queue.acknowledge(uuid(2)), None, "it was not sent yet");
        assert!(queue.acknowledge(uuid(1)).is_some());
        assert_eq!(queue.acknowledge(uuid(1)), None, "twice");
        assert_eq!(due(&queue, now), Some(TaskState::Finished));
        assert!(queue.acknowledge(uuid(2)).is_some() && queue.is_empty());
        let newest = queue.newest().map(|update| update.state);
        assert_eq!(newest, Some(TaskState::Finished), "the state outlives its acknowledgement");
    }

    #[test]
    fn an_unacknowledged_update_is_sent_again_after_longer_and_longer_pauses() {
        let mut now = Time::ZERO;
        let mut queue = queue(&[StatusUpdate::running()]);
        for pause in [10, 20, 40, 80, 160, 320, 600, 600] {
            queue.note_sent(now);
            assert_eq!(due(&queue, now + SECOND * (pause - 1)), None, "before {pause} s");
            now = now + SECOND * pause;
            assert_eq!(due(&queue, now), Some(TaskState::Running), "after {pause} s");
        }
        queue.note_sent(now);
        queue.send_again();
        assert_eq!(due(&queue, now), Some(TaskState::Running), "the allocator is back");
    }

    /// B4: the end of a task with 64 unacknowledged updates was refused.
    #[test]
    fn an_end_always_has_room() {
        let mut queue = UpdateQueue::default();
        for number in 0..MAX_UPDATES as u128 {
            assert_eq!(queue.push(uuid(number), StatusUpdate::running()), None);
        }
        let gone = queue.push(uuid(1_000), StatusUpdate::finished()).expect("one went for it");
        assert_eq!(gone.uuid, uuid(1).to_string(), "the oldest may be on its way");
        let gone = queue.push(uuid(1_001), StatusUpdate::running()).expect("one went for it");
        assert_eq!(gone.uuid, uuid(2).to_string());
        let ends = queue.waiting.iter().filter(|queued| queued.update.is_terminal()).count();
        assert_eq!((ends, queue.waiting.len()), (1, MAX_UPDATES));
    }

    #[test]
    fn a_stored_queue_comes_back_and_is_sent_at_once() {
        let now = Time::ZERO;
        let failed = StatusUpdate::failed(Reason::LaunchFailed, "no such program");
        let mut queue = queue(&[StatusUpdate::running(), failed]);
        queue.note_sent(now);
        let stored = serde_json::to_string(&queue).expect("stored");
        let mut read: UpdateQueue = serde_json::from_str(&stored).expect("read");
        assert_eq!(due(&read, now), Some(TaskState::Running));
        assert!(read.acknowledge(uuid(1)).is_some());
        assert_eq!(due(&read, now), Some(TaskState::Failed));
    }

    /// What may happen to a queue.
    #[derive(Clone, Debug)]
    enum Step {
        Push {
            is_terminal: bool,
        },
        /// The framework acknowledges the update that it received last, perhaps again.
        Acknowledge,
        Wait(u64),
        /// The agent dies, and the next one reads the stored queue.
        Crash,
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            3 => prop::bool::weighted(0.1).prop_map(|is_terminal| Step::Push { is_terminal }),
            4 => Just(Step::Acknowledge),
            1 => (1..700_u64).prop_map(Step::Wait),
            1 => Just(Step::Crash),
        ]
    }

    proptest! {
        /// Updates arrive in their order, ends always do, and an acknowledgement brings the next one.
        #[test]
        fn updates_arrive_in_order_and_ends_always_do(
            steps in prop::collection::vec(step(), 1..400)
        ) {
            let (mut queue, mut now) = (UpdateQueue::default(), Time::ZERO);
            let (mut made, mut ends, mut received) = (0, Vec::new(), Vec::<u128>::new());
            let drain = steps.iter().cloned().chain(std::iter::repeat_n(Step::Acknowledge, 500));
            for step in drain {
                match step {
                    Step::Push { is_terminal } => {
                        made += 1;
                        let update = if is_terminal {
                            ends.push(made);
                            StatusUpdate::finished()
                        } else {
                            StatusUpdate::running()
                        };
                        queue.push(uuid(made), update);
                    }
                    Step::Acknowledge => {
                        if let Some(last) = received.last() {
                            queue.acknowledge(uuid(*last));
                        }
                    }
                    Step::Wait(seconds) => now = now + SECOND * seconds as u32,
                    Step::Crash => {
                        let stored = serde_json::to_string(&queue).expect("stored");
                        queue = serde_json::from_str(&stored).expect("read");
                    }
                }
                if let Some(queued) = queue.due(now) {
                    let number = queued.uuid.parse::<Uuid>().expect("a uuid").as_u128();
                    if received.last() != Some(&number) {
                        received.push(number);
                    }
                    queue.note_sent(now);
                }
            }
            prop_assert!(received.is_sorted(), "{:?}", received);
            prop_assert!(ends.iter().all(|end| received.contains(end)), "{:?} {:?}", ends, received);
            prop_assert!(queue.is_empty());
        }
    }
}
