//! Copies the stdout and stderr of tasks to those of this process, until the tasks have ended and
//! all output has arrived.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use headroom_proto::v1::TaskAttempt;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet, block_in_place};

use crate::client::Client;
use crate::log_reader::{self, LogReader, OutputSink, POLL, Stream};

/// After the tasks' end, an output that can't be read for this long is given up. The next allocator
/// leads before that.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Pause between attempts to read an unreadable output.
const RETRY: Duration = Duration::from_millis(500);

/// The part of an output that did not arrive here.
#[derive(Debug, Default)]
struct Missing {
    lost_bytes: u64,
    /// Why the rest can't be read.
    unreadable: Option<String>,
}

/// The readers of the tasks' outputs, two for each attempt.
#[derive(Debug)]
pub(super) struct Followers {
    readers: JoinSet<Missing>,
    /// Of the readers that are done.
    missing: Missing,
    /// The first error of a reader that can't write.
    tell: mpsc::Sender<io::Error>,
    unwritable: mpsc::Receiver<io::Error>,
}

/// The readers of one attempt. Once it is dropped, they expect no further output.
#[derive(Debug)]
pub(super) struct Follower {
    ended: Arc<AtomicBool>,
    readers: [AbortHandle; 2],
}

impl Follower {
    /// Nobody needs the rest of this output.
    pub(super) fn abort(&self) {
        self.readers.iter().for_each(AbortHandle::abort);
    }

    pub(super) fn end(&self) {
        self.ended.store(true, Ordering::Relaxed);
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.end();
    }
}

impl Followers {
    pub(super) fn new() -> Self {
        let (tell, unwritable) = mpsc::channel(1);
        Followers { readers: JoinSet::new(), missing: Missing::default(), tell, unwritable }
    }

    pub(super) fn add(
        &mut self,
        client: &Client,
        attempt: &TaskAttempt,
        sink: impl Fn(Stream) -> OutputSink,
    ) -> Follower {
        while let Some(done) = self.readers.try_join_next() {
            self.missing.add(done.unwrap_or_default());
        }
        let (TaskAttempt { task_id, framework_id, start_id, .. }, ended) =
            (attempt, Arc::default());
        let readers = [Stream::Stdout, Stream::Stderr].map(|stream| {
            let reader = LogReader::new(client, task_id, framework_id, stream.name());
            let reader = reader.of_start(start_id).waiting();
            self.readers.spawn(follow(reader, sink(stream), Arc::clone(&ended), self.tell.clone()))
        });
        Follower { ended, readers }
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
            self.missing.add(done.unwrap_or_default());
        }
        self.unwritable.try_recv().map_or(Ok(()), Err)?;
        Ok(std::mem::take(&mut self.missing).in_words())
    }
}

impl Missing {
    fn add(&mut self, other: Self) {
        self.lost_bytes += other.lost_bytes;
        self.unreadable = self.unreadable.take().or(other.unreadable);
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
    mut sink: OutputSink,
    ended: Arc<AtomicBool>,
    tell: mpsc::Sender<io::Error>,
) -> Missing {
    let (mut missing, mut unreadable_since) = (Missing::default(), None);
    loop {
        let has_ended = ended.load(Ordering::Relaxed);
        let piece = match reader.next().await {
            Ok(piece) => piece,
            // The output does not exist yet, or the allocator or the node does not answer.
            Err(status) => {
                if has_ended
                    && unreadable_since.get_or_insert_with(Instant::now).elapsed() > TIMEOUT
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
            sink.write(&piece.data)?;
            if is_last { sink.finish() } else { Ok(()) }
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
