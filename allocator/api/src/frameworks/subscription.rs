//! The stream of events to one framework, in either API.

use headroom_allocator_core::{
    command::{Caller, Command},
    effect::FrameworkEvent,
};
use headroom_allocator_service::{
    convert::event::heartbeats,
    driver::{Driver, Ended, Feed},
};
use std::{
    collections::VecDeque,
    task::{Context, Poll, ready},
};
use tokio::time::Interval;

/// Events of type `E`, with heartbeats. Dropping it tells the core that the stream has ended.
#[derive(Debug)]
pub struct Subscription<E> {
    feed: Feed<FrameworkEvent>,
    waiting: VecDeque<E>,
    heartbeats: Interval,
    pub(crate) caller: Caller,
    driver: Driver,
}

impl<E> Subscription<E> {
    pub fn new(feed: Feed<FrameworkEvent>, caller: Caller, driver: Driver) -> Self {
        let (waiting, heartbeats) = (VecDeque::new(), heartbeats());
        Self { feed, waiting, heartbeats, caller, driver }
    }

    /// The next event, or why there are no more.
    pub fn poll_next(
        &mut self,
        context: &mut Context<'_>,
        convert: impl Fn(FrameworkEvent) -> Vec<E>,
        heartbeat: impl FnOnce() -> E,
    ) -> Poll<Result<E, Option<Ended>>> {
        loop {
            if let Some(event) = self.waiting.pop_front() {
                return Poll::Ready(Ok(event));
            }
            match self.feed.poll_next(context) {
                Poll::Ready(Some(event)) => self.waiting.extend(convert(event)),
                Poll::Ready(None) => return Poll::Ready(Err(self.feed.ended())),
                Poll::Pending => {
                    ready!(self.heartbeats.poll_tick(context));
                    return Poll::Ready(Ok(heartbeat()));
                }
            }
        }
    }
}

impl<E> Drop for Subscription<E> {
    fn drop(&mut self) {
        let (driver, caller) = (self.driver.clone(), self.caller);
        // Without a runtime, the whole allocator is shutting down.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                driver.tell(Command::FrameworkGone(caller)).await;
            });
        }
    }
}
