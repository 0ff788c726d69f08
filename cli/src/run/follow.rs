//! Copies the stdout and stderr of tasks to those of this process, until the tasks have ended and
//! all output has arrived.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::json;
use tokio::sync::mpsc;
use tokio::task::{JoinSet, block_in_place};

use super::event_writer::EventWriter;
use super::outcome::RunOutcome;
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

/// The readers of the tasks' outputs, two for each task.
#[derive(Debug)]
pub(crate) struct Followers {
    readers: JoinSet<Missing>,
    /// Whether all tasks have ended, so that they write nothing more.
    ended: Arc<AtomicBool>,
    /// The first error of a reader that can't write.
    tell: mpsc::Sender<io::Error>,
    unwritable: mpsc::Receiver<io::Error>,
}

impl Followers {
    pub(crate) fn new() -> Self {
        let (tell, unwritable) = mpsc::channel(1);
        Followers { readers: JoinSet::new(), ended: Arc::default(), tell, unwritable }
    }

    /// Follows another task.
    pub(crate) fn add(
        &mut self,
        client: &Client,
        task_id: &str,
        framework_id: &str,
        sink: impl Fn(Stream) -> OutputSink,
    ) {
        for stream in [Stream::Stdout, Stream::Stderr] {
            let reader = LogReader::new(client, task_id, framework_id, stream.name());
            let (ended, tell) = (Arc::clone(&self.ended), self.tell.clone());
            self.readers.spawn(follow(reader, sink(stream), ended, tell));
        }
    }

    /// Waits until the output can't be written, and returns the error.
    pub(crate) async fn unwritable(&mut self) -> io::Error {
        match self.unwritable.recv().await {
            Some(error) => error,
            None => std::future::pending().await,
        }
    }

    /// Waits for the rest of the output after the tasks' end. Returns the missing part, in words.
    async fn drain(mut self) -> io::Result<Option<String>> {
        self.ended.store(true, Ordering::Relaxed);
        let mut missing = Missing::default();
        loop {
            tokio::select! {
                biased;
                Some(error) = self.unwritable.recv() => return Err(error),
                reader = self.readers.join_next() => match reader {
                    Some(Ok(one)) => {
                        missing.lost_bytes += one.lost_bytes;
                        missing.unreadable = missing.unreadable.or(one.unreadable);
                    }
                    Some(Err(_)) => {}
                    None => return Ok(missing.in_words()),
                },
            }
        }
    }
}

/// Waits for the rest of the output after the tasks' end. If some of it is missing, `ending` is no
/// success any more.
///
/// # Errors
/// The output can't be written.
pub(crate) async fn finish(
    followers: Option<Followers>,
    ending: RunOutcome,
    events: &EventWriter,
) -> io::Result<RunOutcome> {
    let Some(followers) = followers else { return Ok(ending) };
    let Some(missing) = followers.drain().await? else { return Ok(ending) };
    events.say("output_incomplete", &missing, json!({ "reason": missing }));
    Ok(ending.without_all_output())
}

impl Missing {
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
        missing.lost_bytes += piece.lost_bytes;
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
