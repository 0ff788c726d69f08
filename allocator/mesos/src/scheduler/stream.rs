//! The stream of events to one framework: an HTTP response with one record for each event.

use super::{
    event::{self, EventEncoder},
    sessions::{Sessions, Stream},
};
use crate::{
    http::Format,
    stream_abort::{AbortableStream, StreamAborted},
};
use axum::body::Bytes;
use headroom_allocator_api::frameworks::subscription::Subscription;
use headroom_allocator_service::driver::Ended;
use headroom_proto::mesos::{recordio, v1::scheduler::Event};
use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

/// The body of the response to SUBSCRIBE. Each HTTP chunk has exactly one record, because some clients
/// rely on that.
pub(super) struct Records {
    pub(super) subscription: Subscription<Event>,
    /// Set at the end, with a break if the client must not take the end for a regular one.
    pub(super) end: Option<Option<AbortableStream>>,
    pub(super) format: Format,
    pub(super) encoder: EventEncoder,
    pub(super) stream: Stream,
    pub(super) sessions: Sessions,
}

/// Encodes an event as a record.
pub(super) fn record(format: Format, event: &Event) -> Bytes {
    recordio::encode(&format.write(event)).into()
}

impl tokio_stream::Stream for Records {
    type Item = Result<Bytes, StreamAborted>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { subscription, end, format, encoder, .. } = &mut *self;
        if end.is_none() {
            let convert = |event| encoder.events(event);
            match ready!(subscription.poll_next(context, convert, event::heartbeat)) {
                Ok(event) => return Poll::Ready(Some(Ok(record(*format, &event)))),
                Err(Some(why @ (Ended::TooSlow(_) | Ended::Replaced))) => {
                    *end = Some(None);
                    return Poll::Ready(Some(Ok(record(*format, &event::error(&why.to_string())))));
                }
                // The core has already sent an error event.
                Err(Some(Ended::Told)) => *end = Some(None),
                Err(Some(Ended::NewTerm(_) | Ended::Stopping) | None) => {
                    *end = Some(Some(AbortableStream::default()));
                }
            }
        }
        end.iter_mut()
            .flatten()
            .next()
            .map_or(Poll::Ready(None), |end| Pin::new(end).poll_next(context))
    }
}

impl Drop for Records {
    fn drop(&mut self) {
        self.sessions.leave(self.stream);
    }
}
