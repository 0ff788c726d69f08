//! The record of changes has the refused ones, too.

use crate::convert::refusal::Why;
use axum::{http::StatusCode, response::Response};
use headroom_server::log::AUDIT;
use std::{
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};
use tonic::{Code, Status};
use tracing::info;

/// Refusals that are recorded in a minute. So nobody fills the record.
const MAX_RECORDED: u32 = 100;
const MINUTE: Duration = Duration::from_secs(60);

/// Counts the refusals of this minute.
#[derive(Debug, Default)]
pub(super) struct Refusals(Mutex<Option<(Instant, u32)>>);

impl Refusals {
    /// Records an answer if it refuses something for lack of a right.
    pub(super) fn record(&self, call: &str, answer: &Response) {
        let status = Status::from_header_map(answer.headers());
        let denied = status.filter(|status| status.code() == Code::PermissionDenied);
        let denied = denied.map(|status| status.message().to_owned());
        let is_refusal =
            [StatusCode::FORBIDDEN, StatusCode::UNAUTHORIZED].contains(&answer.status());
        let why = || answer.extensions().get::<Why>().map(|why| why.0.trim().to_owned());
        let Some(why) = denied.or_else(|| is_refusal.then(why).flatten()) else { return };
        match self.count() {
            MAX_RECORDED => {
                info!(target: AUDIT, "further refusals of this minute are not recorded")
            }
            count if count < MAX_RECORDED => info!(target: AUDIT, call, why, "refused"),
            _ => {}
        }
    }

    /// How many there were before in this minute.
    fn count(&self) -> u32 {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (since, count) =
            state.filter(|(since, _)| since.elapsed() < MINUTE).unwrap_or((Instant::now(), 0));
        *state = Some((since, count.saturating_add(1)));
        count
    }
}
