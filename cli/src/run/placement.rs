//! Finds a node for the task: requests resources, selects an offer, and explains why the task is
//! waiting.

use headroom_client::{self as framework, ClientError};
use headroom_proto::v1::{Offer, Reason, Resources, TaskStatus};
use serde_json::json;

use super::plan::MAX_PLACEMENTS;
use super::task_run::TaskRun;
use crate::failure::Failure;

impl TaskRun<'_> {
    /// Requests the task's resources, or nothing once it has been launched.
    pub(super) async fn request_resources(&self, placed: bool) -> Result<(), ClientError> {
        let wanted = if placed { Vec::new() } else { vec![self.plan.want()] };
        self.framework.request(wanted, None).await
    }

    /// Accepts the first offer that fits and declines the others.
    pub(super) async fn choose(&mut self, offers: Vec<Offer>) -> Result<(), Failure> {
        let mut declined = Vec::new();
        let mut taken = None;
        for offer in offers {
            let free = !self.launched && self.foreground.stops == 0 && taken.is_none();
            let is_right = offer.revocable || !self.plan.framework.only_revocable;
            let taken_here = framework::take(&self.plan.wanted, self.plan.ports, &offer);
            match taken_here.filter(|_| free && is_right) {
                Some(resources) => taken = Some((offer, resources)),
                None => declined.push(offer.offer_id),
            }
        }
        if let Some((offer, resources)) = taken {
            self.launch(offer, resources).await?;
        }
        Ok(self.framework.decline(declined).await?)
    }

    async fn launch(&mut self, offer: Offer, resources: Resources) -> Result<(), Failure> {
        let lent = if offer.revocable { ", on lent resources" } else { "" };
        let text = format!("launching {} on {}{lent}", self.plan.task_id, offer.hostname);
        let fields = json!({
            "agent_id": offer.agent_id, "hostname": offer.hostname, "revocable": offer.revocable,
        });
        self.events.detail("launching", &text, fields);
        self.launched = true;
        self.launch_taken = false;
        self.placements += 1;
        let task = self.plan.task_with(resources, &[]);
        self.framework.accept(offer.offer_id, vec![task]).await?;
        self.launch_taken = true;
        self.request_resources(true).await?;
        Ok(self.framework.suppress().await?)
    }

    /// Tries again if the task can't have run: the offer had expired, or the launch never arrived.
    pub(super) fn may_place_again(&self, status: &TaskStatus) -> bool {
        let reason = Reason::try_from(status.reason).unwrap_or_default();
        let never_ran = reason == Reason::InvalidOffers
            || (reason == Reason::Reconciliation && !self.launch_taken);
        never_ran
            && self.foreground.followers.is_none()
            && self.foreground.stops == 0
            && self.placements < MAX_PLACEMENTS
    }
}
