//! `ListEvents`.

use super::{EventLog, log::Events};
use headroom_allocator_service::{
    access::rights::Rights,
    convert::{page_size, wrong},
    driver::Driver,
};
use headroom_authorization::{Action, Lineage};
use headroom_jobs::{engine::Viewer, job::Summary};
use headroom_proto::{events::check_filters, v1};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};
use tonic::{Request, Response, Status};

const MAX_EVENTS_PER_PAGE: usize = 1_000;
const MAX_WAIT_MS: u64 = 60_000;

#[derive(Clone, Debug)]
pub struct EventService {
    pub driver: Driver,
    pub log: EventLog,
}

/// As much of it as the caller may see.
fn visible(viewer: &Viewer, event: &v1::EventRecord) -> Option<v1::EventRecord> {
    let (owner, user, principal) =
        (event.owner.clone(), event.user.clone(), event.principal.clone());
    let job = Summary { owner, user, principal, ..Default::default() };
    let lineage = Lineage { job: Some(event.job), ..Lineage::default() };
    let (sees, sees_detail) = match event
        .matches(&["job", "task", "result", "checkpoint", "node.set_aside"].map(String::from))
    {
        true => (viewer.sees(&job), viewer.sees_details(&job, lineage)),
        false => (true, viewer.principal.may(Action::See).is_ok()),
    };
    let detail = if sees_detail { event.detail.clone() } else { String::new() };
    sees.then(|| v1::EventRecord { detail, ..event.clone() })
}

fn list(all: &Events, viewer: &Viewer, request: &v1::ListEventsRequest) -> v1::ListEventsResponse {
    let most = page_size(request.page_size, MAX_EVENTS_PER_PAGE);
    let wanted = all.after(request.after.unwrap_or(0)).filter(|event| {
        event.matches(&request.kinds) && [0, event.job].contains(&request.job_number)
    });
    let wanted = wanted.filter_map(|event| visible(viewer, event));
    let mut events: Vec<_> = match request.after {
        Some(_) => wanted.take(most).collect(),
        None => wanted.rev().take(most).collect(),
    };
    events.sort_by_key(|event| event.id);
    let end = all.last_id().max(request.after.unwrap_or(0));
    v1::ListEventsResponse {
        next: events.last().filter(|_| events.len() == most).map_or(end, |last| last.id),
        has_gap: request.after.is_some_and(|after| after < all.forgotten_id),
        events,
    }
}

#[tonic::async_trait]
impl v1::events_server::Events for EventService {
    async fn list_events(
        &self,
        request: Request<v1::ListEventsRequest>,
    ) -> Result<Response<v1::ListEventsResponse>, Status> {
        let (viewer, mut request) = (Rights::of(&request)?.viewer(""), request.into_inner());
        check_filters(&request.kinds).map_err(|problem| wrong("kinds", problem))?;
        let until = Instant::now() + Duration::from_millis(request.wait_ms.min(MAX_WAIT_MS));
        let mut events = self.log.events.subscribe();
        loop {
            let listed = list(&events.borrow_and_update(), &viewer, &request);
            request.after = Some(listed.next);
            let may_wait = listed.events.is_empty() && !listed.has_gap;
            tokio::select! {
                biased;
                () = self.driver.stopped(), if may_wait => {}
                () = sleep_until(until), if may_wait => {}
                Ok(()) = events.changed(), if may_wait => continue,
                else => {}
            }
            return Ok(Response::new(listed));
        }
    }
}
