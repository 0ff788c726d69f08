//! The bodies of calls: their size, their time, and the memory that they take together.

use axum::{body::Body, http::StatusCode};
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};
use tokio_stream::StreamExt as _;

/// The longest body of a call; updates carry results.
pub const MAX_CALL_BYTES: usize = 8 << 20;
/// Larger bodies take turns, [`LARGE_BODIES`] at a time.
const SMALL_BODY_BYTES: usize = 64 << 10;
const LARGE_BODIES: usize = 4;
/// An incomplete body is refused after this time.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The answer to a refused call.
pub(super) type Refusal = (StatusCode, String);

/// A whole body. It keeps its turn until it is dropped.
#[derive(Debug)]
pub(super) struct WholeBody {
    pub(super) bytes: Vec<u8>,
    _turn: Option<OwnedSemaphorePermit>,
}

/// Reads the bodies of all calls.
#[derive(Clone, Debug)]
pub(super) struct Bodies {
    turns: Arc<Semaphore>,
    max_wait: Duration,
}

impl Default for Bodies {
    fn default() -> Self {
        Self { turns: Arc::new(Semaphore::new(LARGE_BODIES)), max_wait: TIMEOUT }
    }
}

impl Bodies {
    pub(super) async fn read(&self, body: Body) -> Result<WholeBody, Refusal> {
        let late = |_| {
            let seconds = self.max_wait.as_secs();
            (StatusCode::REQUEST_TIMEOUT, format!("the call was not complete after {seconds} s"))
        };
        timeout(self.max_wait, self.collect(body)).await.map_err(late)?
    }

    async fn collect(&self, body: Body) -> Result<WholeBody, Refusal> {
        let (mut pieces, mut bytes, mut turn) = (body.into_data_stream(), Vec::new(), None);
        let mut length = 0;
        while let Some(piece) = pieces.next().await {
            let piece = piece.map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))?;
            length += piece.len();
            if length > MAX_CALL_BYTES {
                // Read to its end: a client that still sends does not hear the answer.
                (bytes, turn) = (Vec::new(), None);
                continue;
            }
            if length > SMALL_BODY_BYTES && turn.is_none() {
                turn = Arc::clone(&self.turns).acquire_owned().await.ok();
            }
            bytes.extend_from_slice(&piece);
        }
        if length > MAX_CALL_BYTES {
            let why = format!("a call has {length} bytes, more than {MAX_CALL_BYTES}");
            return Err((StatusCode::PAYLOAD_TOO_LARGE, why));
        }
        Ok(WholeBody { bytes, _turn: turn })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pieces(count: usize, bytes: usize) -> Body {
        let piece = move |_| Ok::<_, std::convert::Infallible>(vec![0; bytes]);
        Body::from_stream(tokio_stream::iter((0..count).map(piece)))
    }

    #[tokio::test]
    async fn a_body_above_the_bound_is_refused_and_one_below_is_whole() {
        let bodies = Bodies::default();
        let whole = bodies.read(pieces(8, 1 << 20)).await.expect("8 MiB");
        assert_eq!(whole.bytes.len(), MAX_CALL_BYTES);
        let (code, _) = bodies.read(pieces(9, 1 << 20)).await.expect_err("9 MiB");
        assert_eq!(code, StatusCode::PAYLOAD_TOO_LARGE);
    }

    /// F13: 30 bodies of 31 MiB took all memory, for ever.
    #[tokio::test]
    async fn large_bodies_take_turns_and_small_ones_do_not() {
        let mut bodies = Bodies::default();
        let mut held = Vec::new();
        for _ in 0..LARGE_BODIES {
            held.push(bodies.read(pieces(2, 1 << 20)).await.expect("a turn"));
        }
        bodies.max_wait = Duration::from_millis(10);
        let (code, _) = bodies.read(pieces(2, 1 << 20)).await.expect_err("no turn in time");
        bodies.max_wait = TIMEOUT;
        assert_eq!(code, StatusCode::REQUEST_TIMEOUT);
        assert!(bodies.read(pieces(1, SMALL_BODY_BYTES)).await.is_ok());
        held.pop();
        assert!(bodies.read(pieces(2, 1 << 20)).await.is_ok());
    }

    #[tokio::test]
    async fn a_body_that_never_ends_is_refused() {
        let never = Body::from_stream(tokio_stream::pending::<Result<Vec<u8>, std::io::Error>>());
        let bodies = Bodies { max_wait: Duration::from_millis(10), ..Bodies::default() };
        let (code, _) = bodies.read(never).await.expect_err("late");
        assert_eq!(code, StatusCode::REQUEST_TIMEOUT);
    }
}
