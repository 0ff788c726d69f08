//! The open event streams of frameworks. Each call must name the stream of its framework.

use axum::{
    http::{HeaderMap, StatusCode},
    response::Response,
};
use headroom_allocator_core::command::Caller;
use headroom_allocator_service::convert::{mesos::traits::Traits, refusal::refuse};
use headroom_types::ids::FrameworkId;
use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::sync::watch;
use uuid::Uuid;

/// The HTTP header with the id of the stream.
pub(super) const STREAM_ID: &str = "mesos-stream-id";
/// Mesos' error message for a call that names a stream other than the framework's newest.
pub(super) const WRONG_STREAM: &str = "The stream ID included in this request didn't match the stream \
    ID currently associated with this framework";

/// Identifies an open stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stream {
    pub(super) id: Uuid,
    pub(super) caller: Caller,
}

/// An open stream with the traits of its framework.
#[derive(Debug)]
struct OpenStream {
    stream: Stream,
    traits: watch::Sender<Traits>,
}

/// All open streams. A framework that subscribes again briefly has two. The core knows the newest.
#[derive(Clone, Debug, Default)]
pub(super) struct Sessions(Arc<Mutex<HashMap<FrameworkId, Vec<OpenStream>>>>);

impl Sessions {
    /// Adds a stream. The returned receiver always has the framework's current traits.
    pub(super) fn enter(&self, stream: Stream, traits: Traits) -> watch::Receiver<Traits> {
        let (traits, follows) = watch::channel(traits);
        let open = OpenStream { stream, traits };
        self.lock().entry(stream.caller.framework).or_default().push(open);
        follows
    }

    pub(super) fn leave(&self, stream: Stream) {
        let mut all = self.lock();
        let Some(own) = all.get_mut(&stream.caller.framework) else { return };
        own.retain(|open| open.stream != stream);
        if own.is_empty() {
            all.remove(&stream.caller.framework);
        }
    }

    /// Sets the traits after the framework has updated its description.
    pub(super) fn update(&self, caller: Caller, traits: Traits) {
        let all = self.lock();
        let own = all.get(&caller.framework).into_iter().flatten();
        for open in own.filter(|open| open.stream.caller == caller) {
            open.traits.send_replace(traits);
        }
    }

    /// The caller of a request whose headers name an open stream of the framework.
    pub(super) fn caller(
        &self,
        framework: FrameworkId,
        headers: &HeaderMap,
    ) -> Result<Caller, Box<Response>> {
        let all = self.lock();
        let Some(own) = all.get(&framework) else {
            return Err(refuse(StatusCode::FORBIDDEN, "Framework is not subscribed"));
        };
        let named = headers.get(STREAM_ID).and_then(|id| id.to_str().ok());
        let Some(named) = named else {
            let why = "All non-subscribe calls should include the 'Mesos-Stream-Id' header";
            return Err(refuse(StatusCode::BAD_REQUEST, why));
        };
        let named = Uuid::parse_str(named).ok();
        let open = own.iter().find(|open| Some(open.stream.id) == named);
        let wrong = || refuse(StatusCode::BAD_REQUEST, WRONG_STREAM);
        open.map(|open| open.stream.caller).ok_or_else(wrong)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<FrameworkId, Vec<OpenStream>>> {
        // Each change of the map is a single call, so the map is consistent even after a panic.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
