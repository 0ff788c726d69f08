//! The end of an event stream that the client must not take for complete.
//!
//! When a Mesos master stops, its connections break in mid-stream, and clients subscribe again at once.
//! Some clients take a complete response for the end of their work, and stay away for minutes
//! (mesos-rxjava).

use axum::body::Bytes;
use std::{
    pin::Pin,
    task::{Context, Poll},
};
use thiserror::Error;
use tokio_stream::Stream;

/// Makes the server close the connection without the end of the response.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("the event stream breaks off; subscribe again")]
pub(crate) struct StreamAborted;

/// Follows the last record of a stream that breaks off.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AbortableStream {
    others_were_sent: bool,
}

impl Stream for AbortableStream {
    type Item = Result<Bytes, StreamAborted>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if std::mem::replace(&mut self.others_were_sent, true) {
            return Poll::Ready(Some(Err(StreamAborted)));
        }
        // The server writes earlier records only when nothing more comes at once.
        context.waker().wake_by_ref();
        Poll::Pending
    }
}
