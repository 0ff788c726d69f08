//! The latest events, in memory and in the file `events` of the state directory: protobuf messages, each behind its
//! length.

use headroom_allocator_service::state::{history::now_ms, state_file};
use headroom_proto::{events::KINDS, v1::EventRecord};
use prost::Message as _;
use std::{
    collections::{BTreeMap, VecDeque},
    fs::{self, OpenOptions},
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::{sync::watch, task::spawn_blocking};
use tracing::warn;

/// The oldest ones are forgotten. The file has up to twice as many.
const MAX_EVENTS: usize = 10_000;

#[derive(Debug, Default)]
pub(super) struct Events {
    kept: VecDeque<EventRecord>,
    /// The ID of the last one that was forgotten.
    pub(super) forgotten_id: u64,
    /// Since the allocator started, by kind. A merged event counts for each of its tasks.
    counts: BTreeMap<&'static str, u64>,
    /// `None`: the file has to be written anew, because its end may be torn.
    in_file: Option<usize>,
    is_failing: bool,
}

impl Events {
    pub(super) fn after(&self, id: u64) -> impl DoubleEndedIterator<Item = &EventRecord> {
        self.kept.range(self.kept.partition_point(|event| event.id <= id)..)
    }

    pub(super) fn last_id(&self) -> u64 {
        self.kept.back().map_or(0, |event| event.id)
    }

    fn push(&mut self, event: EventRecord) {
        if self.kept.len() == MAX_EVENTS {
            self.forgotten_id = self.kept.pop_front().map_or(0, |oldest| oldest.id);
        }
        self.kept.push_back(event);
    }
}

/// Cheap to clone. Only the publisher appends.
#[derive(Clone, Debug)]
pub struct EventLog {
    path: Arc<PathBuf>,
    pub(super) events: watch::Sender<Events>,
}

impl EventLog {
    pub fn open(state_dir: &Path) -> Self {
        let path = state_dir.join("events");
        let mut events = Events { counts: KINDS.map(|kind| (kind, 0)).into(), ..Events::default() };
        let stored = fs::read(&path).unwrap_or_default();
        let mut rest = &stored[..];
        // After a power loss, the end of the file may be zeros, which read as events without an ID.
        while let Ok(event) = EventRecord::decode_length_delimited(&mut rest)
            && event.id > events.last_id()
        {
            events.push(event);
        }
        Self { path: path.into(), events: watch::Sender::new(events) }
    }

    pub fn counts(&self) -> BTreeMap<&'static str, u64> {
        self.events.borrow().counts.clone()
    }

    /// The time of the latest event of a job.
    pub(super) fn latest_job_ms(&self) -> Option<u64> {
        let events = self.events.borrow();
        events.kept.iter().filter(|event| event.job > 0).map(|event| event.time_ms).max()
    }

    /// Gives the events their IDs. Readers get them once they are written.
    pub(super) async fn append(&self, mut new: Vec<EventRecord>) {
        if new.is_empty() {
            return;
        }
        let first_id = (self.events.borrow().last_id() + 1).max(now_ms() * 1_000);
        for (id, event) in (first_id..).zip(&mut new) {
            event.id = id;
            for text in [&mut event.text, &mut event.detail] {
                *text = text.trim().replace(char::is_control, " ");
            }
        }
        let written = self.write(&new).await;
        self.events.send_modify(|events| {
            if let (Err(error), false) = (&written, events.is_failing) {
                warn!("cannot write {}, and will try again: {error}", self.path.display());
            }
            (events.is_failing, events.in_file) = (written.is_err(), written.ok());
            for event in new {
                let count = events.counts.get_mut(event.kind.as_str());
                count.into_iter().for_each(|count| *count += 1 + u64::from(event.more_tasks));
                events.push(event);
            }
        });
    }

    /// Returns how many events the file has now.
    async fn write(&self, new: &[EventRecord]) -> io::Result<usize> {
        let (in_file, count, bytes) = {
            let events = self.events.borrow();
            let in_file = events.in_file.filter(|count| count + new.len() <= 2 * MAX_EVENTS);
            let all = events.kept.iter().take_while(|_| in_file.is_none()).chain(new);
            let all: Vec<_> = all.map(EventRecord::encode_length_delimited_to_vec).collect();
            (in_file, in_file.unwrap_or(0) + all.len(), all.concat())
        };
        let path = Arc::clone(&self.path);
        let written = spawn_blocking(move || match in_file {
            Some(_) => OpenOptions::new().append(true).open(&*path)?.write_all(&bytes),
            None => state_file::replace(&path, &bytes),
        });
        written.await?.map(|()| count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn events(count: usize) -> Vec<EventRecord> {
        vec![EventRecord { text: "a\x1b[2J\nb".into(), ..EventRecord::default() }; count]
    }

    #[tokio::test]
    async fn the_latest_events_survive_a_torn_end_and_the_file_is_bounded() {
        let dir = tempfile::tempdir().unwrap();
        let (log, path) = (EventLog::open(dir.path()), dir.path().join("events"));
        for _ in 0..7 {
            log.append(events(MAX_EVENTS / 2)).await;
        }
        assert!(log.events.borrow().in_file.is_some_and(|count| count <= 2 * MAX_EVENTS));
        for torn in [&[0_u8; 9][..], &[90, 8, 1]] {
            OpenOptions::new().append(true).open(&path).unwrap().write_all(torn).unwrap();
            let reopened = EventLog::open(dir.path());
            reopened.append(events(1)).await;
            assert_eq!(
                EventLog::open(dir.path()).events.borrow().kept,
                reopened.events.borrow().kept
            );
        }
        let reopened = EventLog::open(dir.path());
        let (before, now) = (log.events.borrow(), reopened.events.borrow());
        assert_eq!((now.kept.len(), now.after(before.last_id()).count()), (MAX_EVENTS, 2));
        assert_eq!(now.kept[0].text, "a [2J b");
    }
}
