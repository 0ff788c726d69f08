//! The thread that owns the report's file, so that nobody else waits for the disk.

use super::{
    counter::{Phase, Reading},
    store::Store,
    user_hours::Sample,
};
use crate::clock::since_1970;
use headroom_types::time::millis;
use std::{
    io,
    path::Path,
    sync::{
        Arc,
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    thread,
    time::Duration,
};
use tokio::sync::{Mutex, oneshot};
use tracing::warn;

/// Messages that wait for the thread, and ends of tasks that wait for a disk that has failed.
const MAX_WAITING: usize = 20_000;
/// Tasks that finish meanwhile share one commit.
const PAUSE: Duration = Duration::from_millis(200);

/// Gets the store with all earlier readings in it, or the reason why it lacks them.
type Reader = Box<dyn FnOnce(Result<&Store, &str>) + Send>;

enum Message {
    Readings(Vec<Reading>),
    Samples(Vec<Sample>),
    Read(Reader),
}

/// A handle to the thread, which runs until the last one is dropped.
#[derive(Clone, Debug)]
pub struct Recorder {
    messages: SyncSender<Message>,
    /// Readers take turns, so that they cannot fill the queue.
    turn: Arc<Mutex<()>>,
    /// Other allocators of the cluster have files of their own.
    pub is_one_of_several: bool,
}

impl Recorder {
    pub fn start(state_dir: &Path, is_one_of_several: bool) -> io::Result<Self> {
        let store = Store::new(state_dir, millis(since_1970()));
        let (messages, inbox) = sync_channel(MAX_WAITING);
        let thread = thread::Builder::new().name("headroom-lent".to_owned());
        thread.spawn(move || run(store, &inbox))?;
        Ok(Self { messages, turn: Arc::default(), is_one_of_several })
    }

    /// Never waits.
    pub fn add(&self, readings: Vec<Reading>) {
        if self.messages.try_send(Message::Readings(readings)).is_err() {
            warn!("`headroom lending report` may miss a task: its file is not written fast enough");
        }
    }

    /// Never waits.
    pub fn add_samples(&self, samples: Vec<Sample>) {
        if self.messages.try_send(Message::Samples(samples)).is_err() {
            warn!("`headroom usage` misses a sample: its file is not written fast enough");
        }
    }

    /// Reads the store when it has all that was added before.
    pub async fn read<R: Send + 'static>(
        &self,
        read: impl FnOnce(&Store) -> Result<R, redb::Error> + Send + 'static,
    ) -> Result<R, String> {
        let turn = Arc::clone(&self.turn).lock_owned().await;
        let (answer, answered) = oneshot::channel();
        let reader: Reader = Box::new(move |store| {
            let read = |store| read(store).map_err(|error| describe(store, &error));
            // The caller may have stopped waiting.
            let _ = answer.send(store.map_err(str::to_owned).and_then(read));
            drop(turn);
        });
        let _ = self.messages.try_send(Message::Read(reader));
        answered.await.unwrap_or_else(|_| Err("the log has the reason".to_owned()))
    }
}

fn describe(store: &Store, error: &redb::Error) -> String {
    format!("{}: {error}", store.path.display())
}

fn run(mut store: Store, inbox: &Receiver<Message>) {
    let (mut readings, mut has_failed) = (Vec::new(), false);
    let mut samples = Vec::new();
    while let Ok(first) = inbox.recv() {
        let mut readers = Vec::new();
        for message in std::iter::once(first).chain(inbox.try_iter().take(MAX_WAITING)) {
            match message {
                Message::Readings(more) => readings.extend(more),
                Message::Samples(more) => samples.extend(more),
                Message::Read(reader) => readers.push(reader),
            }
        }
        let written = store.write(millis(since_1970()), &readings, &samples);
        let problem = written.err().map(|error| describe(&store, &error));
        if let Some(problem) = problem.as_ref().filter(|_| !has_failed) {
            warn!("cannot write the lending report, and will try again: {problem}");
        }
        has_failed = problem.is_some();
        // Counters that still grow are read again.
        readings.retain(|reading| has_failed && reading.phase != Phase::Running);
        readings.truncate(MAX_WAITING);
        samples.truncate(if has_failed { MAX_WAITING } else { 0 });
        for reader in readers {
            reader(problem.as_deref().map_or(Ok(&store), Err));
        }
        thread::sleep(PAUSE);
    }
}
