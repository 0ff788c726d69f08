//! The loop of all our frameworks: subscribe, follow the events, and subscribe again when the allocator was away.

use std::fmt::Display;
use std::time::{Duration, Instant};

use headroom_proto::v1::event::Event;

use crate::backoff::Backoff;
use crate::error::ClientError;
use crate::session::Framework;

/// `None`: the loop goes on.
pub type Step<S> = Result<Option<<S as Scheduler>::End>, <S as Scheduler>::Error>;

/// What a framework does with its events.
pub trait Scheduler {
    type End;
    type Error: From<ClientError> + Display;
    /// What it waits for besides events.
    type Wake;

    fn framework_mut(&mut self) -> &mut Framework;

    /// Whether it subscribes again after this error.
    fn is_retryable(&self, error: &Self::Error) -> bool;

    /// A subscription has begun. After a break, the allocator may know other things than the framework.
    fn subscribed(&mut self) -> impl Future<Output = Step<Self>>;

    fn hear(&mut self, event: Event) -> impl Future<Output = Step<Self>>;

    /// It is dropped whenever an event comes first, so it must not change anything.
    fn wake(&mut self) -> impl Future<Output = Self::Wake>;

    fn woken(&mut self, wake: Self::Wake) -> impl Future<Output = Step<Self>>;

    /// The allocator is away. The next attempt follows when this returns, which should be after `pause`.
    fn away(&mut self, why: String, pause: Duration) -> impl Future<Output = Step<Self>>;
}

/// Runs a scheduler to its end, across restarts of the allocator.
///
/// # Errors
/// One that it does not outlast.
pub async fn run<S: Scheduler>(scheduler: &mut S) -> Result<S::End, S::Error> {
    let mut backoff = Backoff::default();
    loop {
        let began = Instant::now();
        let why = match session(scheduler).await {
            Ok(Some(end)) => return Ok(end),
            Ok(None) => "its stream broke".to_owned(),
            Err(error) if scheduler.is_retryable(&error) => error.to_string(),
            Err(error) => return Err(error),
        };
        if let Some(end) = scheduler.away(why, backoff.after(began.elapsed())).await? {
            return Ok(end);
        }
    }
}

/// One subscription. `None`: its stream has broken.
async fn session<S: Scheduler>(scheduler: &mut S) -> Step<S> {
    let mut events = scheduler.framework_mut().subscribe().await?;
    let mut end = scheduler.subscribed().await?;
    while end.is_none() {
        end = tokio::select! {
            event = events.next() => match event {
                Some(Event::Error(error)) => return Err(ClientError::Ended(error.message).into()),
                Some(event) => scheduler.hear(event).await?,
                None => return Ok(None),
            },
            wake = scheduler.wake() => scheduler.woken(wake).await?,
        };
    }
    Ok(end)
}
