//! Carries out the copy of one image, with as many nodes as that takes.

use super::{
    Images, Need,
    copies::{Outcome, Trigger},
    lock,
    nodes::Candidate,
    resolver::answer_of,
};
use headroom_proto::{
    images::key_of,
    v1::{self, ResolvedImage},
};
use headroom_server::store::ObjectId;
use headroom_types::report::{ImageKey, ImageState};
use std::{collections::BTreeSet, time::Instant};
use tokio::sync::watch;
use tracing::warn;

/// So many nodes get the order, one after the other.
const MAX_TRIES: usize = 3;

impl Images {
    /// Begins a copy, unless one runs or its outcome still holds. `None`: too many others run.
    pub(super) fn start(
        &self,
        need: &Need,
        trigger: Trigger<'_>,
    ) -> Option<watch::Receiver<Option<Outcome>>> {
        let is_stored = |owner: &str, blobs: &[String]| self.store.keeps_all(owner, blobs);
        let (outcome, order) = lock(&self.copies).request(
            (&need.owner, &need.image),
            trigger,
            Instant::now(),
            is_stored,
        )?;
        if let Some(order) = order {
            let images = self.clone();
            let need = need.clone();
            tokio::spawn(async move {
                let outcome = tokio::select! {
                    outcome = images.copy(&need) => outcome,
                    _ = order.cancelled => return,
                };
                order.outcome.send_replace(Some(outcome));
            });
        }
        Some(outcome)
    }

    async fn copy(&self, need: &Need) -> Outcome {
        let nodes = self.candidates(need).await;
        let Some(first) = nodes.first().cloned() else { return Outcome::NoNode };
        let own = nodes.iter().filter(|node| node.gets_login || !first.gets_login);
        let architectures: BTreeSet<_> = own.map(|node| node.architecture.clone()).collect();
        match self.copy_with(first, nodes, need, &architectures).await {
            Ok(blobs) => Outcome::Stored { blobs: blobs.into(), architectures },
            Err(failure) => {
                warn!(image = need.image.reference, "cannot copy an image: {}", failure.problem);
                Outcome::Failed { failure, login: need.image.login.clone(), at: Instant::now() }
            }
        }
    }

    /// The first node needs no route to the registry if the store has everything.
    async fn copy_with(
        &self,
        mut node: Candidate,
        mut nodes: Vec<Candidate>,
        need: &Need,
        architectures: &BTreeSet<String>,
    ) -> Result<Vec<String>, ResolvedImage> {
        let mut tries = 0;
        loop {
            let failure = match self.order_copy(&node, need, architectures).await {
                Ok(copied) => return Ok(copied.blobs),
                Err(failure) => failure,
            };
            tries += 1;
            nodes.retain(|other| other.agent != node.agent);
            if !failure.is_unreachable || nodes.is_empty() || tries == MAX_TRIES {
                // A node with the login may come.
                let is_temporary = failure.is_temporary || !node.gets_login;
                return Err(ResolvedImage { is_temporary, ..failure });
            }
            let has_other_with_login = nodes[0].gets_login;
            node = match self.find(&need.image, nodes.clone()).await {
                Ok((found, _)) => found,
                Err(other) if has_other_with_login && !other.is_unreachable => return Err(other),
                Err(_) => return Err(failure),
            };
        }
    }

    async fn order_copy(
        &self,
        node: &Candidate,
        need: &Need,
        architectures: &BTreeSet<String>,
    ) -> Result<ResolvedImage, ResolvedImage> {
        lock(&self.copies).set_copier(&need.owner, &need.image, node.agent);
        let ticket = self.store.ticket_for_image(&need.owner);
        let order = v1::CopyImage {
            epoch: self.driver.epoch().into(),
            request_id: 0,
            image: Some(node.view_of(&need.image)),
            architectures: architectures.iter().cloned().collect(),
            ticket: ticket.secret.clone(),
            owner_key: ObjectId::key_of(&need.owner),
            is_lent: need.audience.is_lent,
        };
        answer_of(node, self.directory.copy_image(node.agent, order).await)
    }

    /// By the last report of the node that copies it.
    pub(super) async fn progress(&self, need: &Need) -> v1::PullProgress {
        let copier = lock(&self.copies).copier(&need.owner, &need.image);
        let hash = key_of(&need.image.reference).unwrap_or_default();
        let key = ImageKey { hash, principal: ObjectId::key_of(&need.owner) };
        let reported = self.driver.peek(move |machine, _| {
            machine.state().agents.get(copier?)?.report.images.get(&key).copied()
        });
        match reported.await {
            Ok(Some(ImageState::Pulling { done_bytes, total_bytes })) => {
                v1::PullProgress { done_bytes, total_bytes }
            }
            _ => v1::PullProgress::default(),
        }
    }
}
