//! Launches and ends that wait together are carried out together.
//!
//! They share one wait for the disk (`checkpoint/write_ahead`). Threads make and remove their cgroups.

use super::{Message, TaskManager};
use headroom_agent_core::{task::Place, tasks::Input};
use std::{
    mem,
    sync::{Mutex, PoisonError},
    thread,
};

/// The messages that are taken from the inbox at a time.
pub(super) const MAX_BATCH: usize = 64;
/// The threads that carry them out.
const MAX_THREADS: usize = 16;

impl TaskManager {
    /// Handles messages, in their order for each task.
    pub(super) fn handle_all(&mut self, messages: &mut Vec<Message>) {
        let (mut inputs, mut ends) = (Vec::new(), Vec::new());
        for message in messages.drain(..) {
            let is_alone =
                |handle: u64| self.tasks.get(handle).is_some_and(|task| task.place == Place::Alone);
            match message {
                // The end of any other task may end more tasks.
                Message::Ended(handle) if is_alone(handle) => ends.push(handle),
                Message::Input(Input::Started(_))
                | Message::Checked(_)
                | Message::Acknowledge(_) => {
                    inputs.extend(self.input(message));
                }
                Message::Launch(ref launch) if launch.kind.is_none() => {
                    inputs.extend(self.input(message));
                }
                message => {
                    inputs.extend(self.read_ends(&mem::take(&mut ends)));
                    self.apply_all(mem::take(&mut inputs));
                    self.handle(message);
                }
            }
        }
        inputs.extend(self.read_ends(&ends));
        self.apply_all(inputs);
    }
}

/// Does `work` for all items, on several threads where the system allows; the answers are in the order of
/// the items.
pub(super) fn at_once<T: Send, A: Send>(
    items: &mut [T],
    work: impl Fn(&mut T) -> A + Sync,
) -> Vec<A> {
    let helpers = items.len().min(MAX_THREADS).saturating_sub(1);
    let mut answers: Vec<Option<A>> = items.iter().map(|_| None).collect();
    let queue = Mutex::new(items.iter_mut().zip(&mut answers));
    let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).next();
    let run = || {
        while let Some((item, answer)) = next() {
            *answer = Some(work(item));
        }
    };
    thread::scope(|scope| {
        for _ in 0..helpers {
            // Without a helper, the others do its share.
            let _ = thread::Builder::new().spawn_scoped(scope, run);
        }
        run();
    });
    answers.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::at_once;
    use std::process::Command;

    #[test]
    fn answers_come_in_the_order_of_the_items() {
        for count in [0, 1, 2, 15, 16, 17, 100] {
            let mut items: Vec<usize> = (0..count).collect();
            let doubled = at_once(&mut items, |item| *item * 2);
            assert_eq!(doubled, (0..count).map(|item| item * 2).collect::<Vec<_>>());
        }
    }

    /// No thread has room for a stack of this size.
    #[test]
    fn without_threads_the_caller_does_all_the_work() {
        let mut tests = Command::new(std::env::current_exe().expect("the tests"));
        let test = "tasks::batch::tests::answers_come_in_the_order_of_the_items";
        tests.args([test, "--exact", "--test-threads=1"]);
        let done = tests.env("RUST_MIN_STACK", (1_u64 << 60).to_string()).output().expect("run");
        let text = String::from_utf8_lossy(&done.stdout);
        assert!(done.status.success() && text.contains("1 passed"), "{done:?}");
    }
}
