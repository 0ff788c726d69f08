//! Copies the stdout and stderr of tasks to those of this process, until the tasks have ended and
//! all output has arrived.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use headroom_proto::v1::TaskAttempt;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet, block_in_place};

use super::shared_output::SharedOutput;
use crate::client::Client;
use crate::log_reader::{self, LogReader, OutputSink, POLL, Stream};

/// After the tasks' end, an output that can't be read for this long is given up. The next allocator
/// leads before that.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The same for a task that has succeeded, because its command would then fail.
const TIMEOUT_AFTER_SUCCESS: Duration = Duration::from_secs(300);
/// Pause between attempts to read an unreadable output.
const RETRY: Duration = Duration::from_millis(500);

const MIXED: &str = "standard output begins with that of an interrupted attempt, which differs from the last one's; \
                     `headroom logs` has the right one";

/// The part of an output that did not arrive here.
#[derive(Debug, Default)]
struct Missing {
    lost_bytes: u64,
    /// Why the rest can't be read.
    unreadable: Option<String>,
}

/// What becomes of the bytes that an attempt repeats on its standard output after an interruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Repeats {
    Written,
    Skipped,
}

enum Destination {
    Own(OutputSink),
    /// With the attempt's number.
    Shared(SharedOutput, usize),
}

impl Destination {
    fn write(&mut self, data: &[u8]) -> io::Result<()> {
        match self {
            Self::Own(sink) => sink.write(data),
            Self::Shared(output, attempt) => output.write(*attempt, data),
        }
    }

    fn finish(&mut self) -> io::Result<()> {
        match self {
            Self::Own(sink) => sink.finish(),
            Self::Shared(..) => Ok(()),
        }
    }
}

/// The readers of the tasks' outputs, two for each attempt.
#[derive(Debug)]
pub(super) struct Followers {
    readers: JoinSet<(Arc<Exit>, Missing)>,
    /// Of the readers that are done, and have missed something.
    gaps: Vec<(Arc<Exit>, Missing)>,
    attempts: usize,
    repeats: Repeats,
    /// Each task's standard output, by the task's ID and the number of failures before its attempts.
    shared: BTreeMap<(u32, String), SharedOutput>,
    failures: u32,
    /// The first error of a reader that can't write.
    tell: mpsc::Sender<io::Error>,
    unwritable: mpsc::Receiver<io::Error>,
}

/// What the readers of an attempt know of its exit.
#[derive(Debug, Default)]
struct Exit {
    has_ended: AtomicBool,
    has_succeeded: AtomicBool,
    /// A later attempt does its work again, so a gap in its output is none in the result.
    is_repeated: AtomicBool,
}

/// The readers of one attempt. Once it is dropped, they expect no further output.
#[derive(Debug)]
pub(super) struct Follower {
    exit: Arc<Exit>,
    readers: [AbortHandle; 2],
}

impl Follower {
    /// Nobody needs the rest of this output.
    pub(super) fn abort(&self) {
        self.readers.iter().for_each(AbortHandle::abort);
    }

    pub(super) fn end(&self) {
        self.exit.has_ended.store(true, Ordering::Relaxed);
    }

    pub(super) fn note_repeat(&self) {
        self.exit.is_repeated.store(true, Ordering::Relaxed);
    }

    pub(super) fn note_success(&self) {
        self.exit.has_succeeded.store(true, Ordering::Relaxed);
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.end();
    }
}

impl Followers {
    pub(super) fn new(repeats: Repeats) -> Self {
        let (tell, unwritable) = mpsc::channel(1);
        Followers {
            readers: JoinSet::new(),
            gaps: Vec::new(),
            attempts: 0,
            repeats,
            shared: BTreeMap::new(),
            failures: 0,
            tell,
            unwritable,
        }
    }

    /// The output of a retry follows that of the failure, as in `command || command`.
    pub(super) const fn note_failure(&mut self) {
        self.failures += 1;
    }

    pub(super) fn add(
        &mut self,
        client: &Client,
        attempt: &TaskAttempt,
        sink: impl Fn(Stream) -> OutputSink,
    ) -> Follower {
        self.attempts += 1;
        while let Some(done) = self.readers.try_join_next() {
            self.note_done(done.ok());
        }
        let (TaskAttempt { task_id, framework_id, start_id, .. }, exit) =
            (attempt, Arc::<Exit>::default());
        let readers = [Stream::Stdout, Stream::Stderr].map(|stream| {
            let reader = LogReader::new(client, task_id, framework_id, stream.name());
            let reader = reader.of_start(start_id).waiting();
            let destination = match (stream, self.repeats) {
                (Stream::Stdout, Repeats::Skipped) => {
                    let output = self.shared.entry((self.failures, task_id.clone()));
                    let output = output.or_insert_with(|| SharedOutput::new(sink(stream)));
                    Destination::Shared(output.clone(), self.attempts)
                }
                _ => Destination::Own(sink(stream)),
            };
            let exit = Arc::clone(&exit);
            let followed = follow(reader, destination, Arc::clone(&exit), self.tell.clone());
            self.readers.spawn(async move { (exit, followed.await) })
        });
        Follower { exit, readers }
    }

    fn note_done(&mut self, done: Option<(Arc<Exit>, Missing)>) {
        self.gaps.extend(done.filter(|(_, it)| it.lost_bytes > 0 || it.unreadable.is_some()));
    }

    /// Waits until the output can't be written, and returns the error.
    pub(super) async fn unwritable(&mut self) -> io::Error {
        match self.unwritable.recv().await {
            Some(error) => error,
            None => std::future::pending().await,
        }
    }

    /// Waits for the rest of the output after the tasks' end. Returns the missing part, in words.
    pub(super) async fn drain(&mut self) -> io::Result<Option<String>> {
        while let Some(done) = self.readers.join_next().await {
            self.note_done(done.ok());
        }
        self.unwritable.try_recv().map_or(Ok(()), Err)?;
        block_in_place(|| self.shared.values().try_for_each(SharedOutput::finish))?;
        let mut latest = self.shared.range((self.failures, String::new())..);
        let is_mixed = latest.any(|(_, output)| output.is_mixed());
        let missing = Missing::of_results(std::mem::take(&mut self.gaps));
        Ok(missing.in_words().or_else(|| is_mixed.then(|| MIXED.to_owned())))
    }
}

impl Missing {
    fn of_results(gaps: Vec<(Arc<Exit>, Self)>) -> Self {
        let mut all = Self::default();
        for (exit, gap) in gaps {
            if !exit.is_repeated.load(Ordering::Relaxed) {
                all.lost_bytes += gap.lost_bytes;
                all.unreadable = all.unreadable.or(gap.unreadable);
            }
        }
        all
    }

    fn in_words(self) -> Option<String> {
        let rest =
            self.unreadable.map(|why| format!("the rest of the output cannot be read: {why}"));
        rest.or_else(|| (self.lost_bytes > 0).then(|| log_reader::lost(self.lost_bytes)))
    }
}

/// Copies one output to its end.
async fn follow(
    mut reader: LogReader,
    mut destination: Destination,
    exit: Arc<Exit>,
    tell: mpsc::Sender<io::Error>,
) -> Missing {
    let mut missing = Missing::default();
    let mut unreadable_since = None;
    loop {
        let has_ended = exit.has_ended.load(Ordering::Relaxed);
        let has_succeeded = exit.has_succeeded.load(Ordering::Relaxed);
        let timeout = if has_succeeded { TIMEOUT_AFTER_SUCCESS } else { TIMEOUT };
        let piece = match reader.next().await {
            Ok(piece) => piece,
            // The output does not exist yet, or the allocator or the node does not answer.
            Err(status) => {
                if has_ended
                    && unreadable_since.get_or_insert_with(Instant::now).elapsed() > timeout
                {
                    return Missing { unreadable: Some(status.message().into()), ..missing };
                }
                tokio::time::sleep(RETRY).await;
                continue;
            }
        };
        unreadable_since = None;
        missing.lost_bytes += piece.gap.bytes();
        let is_last = piece.ended || (has_ended && piece.data.is_empty());
        // A pager can block this write for hours. Other tasks must continue.
        let written = block_in_place(|| {
            destination.write(&piece.data)?;
            if is_last { destination.finish() } else { Ok(()) }
        });
        if let Err(error) = written {
            let _ = tell.try_send(error);
            return missing;
        }
        if is_last {
            return missing;
        }
        if piece.data.is_empty() {
            tokio::time::sleep(POLL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_counts_unless_a_later_attempt_has_done_the_work_again() {
        let gap = |is_repeated: bool, lost_bytes| {
            let exit = Exit { is_repeated: is_repeated.into(), ..Exit::default() };
            (Arc::new(exit), Missing { lost_bytes, unreadable: Some(lost_bytes.to_string()) })
        };
        let missing = Missing::of_results(vec![gap(true, 1), gap(false, 2)]);
        assert_eq!((missing.lost_bytes, missing.unreadable), (2, Some("2".to_owned())));
    }
}
