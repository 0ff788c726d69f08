//! The events of the store.

use super::log::EventLog;
use crate::store::Health;
use headroom_proto::{
    events::{STORE_FAILING, STORE_RECOVERED},
    v1::EventRecord,
};

pub(super) struct StoreWatcher {
    is_failing: bool,
}

impl StoreWatcher {
    /// Goes on from the log, because it is often a restart with other settings that fixes the store.
    pub(super) fn new(log: &EventLog) -> Self {
        let events = log.events.borrow();
        let last =
            events.after(0).rfind(|it| it.kind == STORE_FAILING || it.kind == STORE_RECOVERED);
        Self { is_failing: last.is_some_and(|event| event.kind == STORE_FAILING) }
    }

    pub(super) fn observe(&mut self, time_ms: u64, health: Health) -> Option<EventRecord> {
        let (kind, text, detail) = match health {
            Health::Failing(problem) if !self.is_failing => {
                (STORE_FAILING, "the store is failing", problem)
            }
            Health::Working if self.is_failing => {
                (STORE_RECOVERED, "the store works again", String::new())
            }
            _ => return None,
        };
        self.is_failing = !self.is_failing;
        Some(EventRecord {
            time_ms,
            kind: kind.to_owned(),
            text: text.to_owned(),
            detail,
            ..EventRecord::default()
        })
    }
}
