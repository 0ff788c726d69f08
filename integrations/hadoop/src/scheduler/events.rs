//! What the scheduler does with the allocator's events.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use headroom_client::Framework;
use headroom_client::scheduler::{self, Step};
use headroom_proto::v1::event::Event;
use tokio::time::{sleep, sleep_until};

use super::Scheduler;
use crate::error::YarnError;
use crate::form::Form;
use crate::notice::Notice;

/// Pause between two looks at YARN's state. The scheduler handles offers when they arrive.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

impl<F: Form> scheduler::Scheduler for Scheduler<'_, F> {
    type End = Infallible;
    type Error = YarnError;
    type Wake = ();

    fn framework_mut(&mut self) -> &mut Framework {
        &mut self.framework
    }

    fn is_retryable(&self, error: &YarnError) -> bool {
        let is_temporary = matches!(error, YarnError::Client(error) if error.is_temporary());
        is_temporary && !self.framework.id().is_empty()
    }

    async fn subscribed(&mut self) -> Step<Self> {
        (self.offers, self.is_offered, self.poll_at) = (Vec::new(), true, Instant::now());
        let framework_id = self.framework.id().to_owned();
        if self.running.framework_id == framework_id {
            (self.say)(Notice::Reconnected { framework_id });
        } else {
            self.running.framework_id = framework_id;
            self.settings.directory.save(&self.running)?;
        }
        Ok(None)
    }

    async fn hear(&mut self, event: Event) -> Step<Self> {
        match event {
            Event::Offers(offers) => {
                self.offers.extend(offers.offers);
                self.poll().await?;
            }
            Event::Rescind(rescind) => {
                self.offers.retain(|offer| offer.offer_id != rescind.offer_id)
            }
            Event::Update(status) => self.update(&status).await?,
            _ => {}
        }
        Ok(None)
    }

    async fn wake(&mut self) {
        sleep_until(self.poll_at.into()).await;
    }

    async fn woken(&mut self, (): ()) -> Step<Self> {
        self.poll_at = Instant::now() + POLL_INTERVAL;
        self.poll().await.map(|()| None)
    }

    async fn away(&mut self, why: String, pause: Duration) -> Step<Self> {
        (self.say)(Notice::Disconnected { why });
        sleep(pause).await;
        Ok(None)
    }
}
