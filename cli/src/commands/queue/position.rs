//! Where one job stands in the queue, for `why` and `inspect`.

use headroom_proto::v1::{Blocker, GetQueueRequest, QueueState, QueuedJob};
use headroom_server::clock::since_1970;
use serde::Serialize;

use super::records::JobRecord;
use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::{amount, duration, render::table};

#[derive(Debug)]
pub(crate) struct Position {
    job: QueuedJob,
    /// Of the whole queue.
    length: u32,
}

#[derive(Serialize)]
pub(crate) struct PositionRecord<'a> {
    length: u32,
    #[serde(flatten)]
    job: JobRecord<'a>,
}

impl Position {
    pub(crate) async fn of_job(number: u64, client: &Client) -> Result<Option<Self>, Failure> {
        Self::find(GetQueueRequest { numbers: vec![number], ..Default::default() }, client).await
    }

    /// By its ID or name.
    pub(crate) async fn of_framework(name: &str, client: &Client) -> Result<Option<Self>, Failure> {
        Self::find(GetQueueRequest { framework: name.to_owned(), ..Default::default() }, client)
            .await
    }

    /// `None`: it requests no resources or can never start.
    async fn find(filter: GetQueueRequest, client: &Client) -> Result<Option<Self>, Failure> {
        let request = GetQueueRequest { page_size: 1, estimates: 1, ..filter };
        let queue = client.operator().get_queue(request).await;
        let mut queue = queue
            .map_err(|status| client.failure("cannot get the queue", &status, Subject::Nothing))?
            .into_inner();
        let job = queue
            .jobs
            .pop()
            .filter(|job| job.position.is_some() && job.state() != QueueState::Impossible);
        Ok(job.map(|job| Self { job, length: queue.length }))
    }

    pub(crate) fn record(&self) -> PositionRecord<'_> {
        PositionRecord { length: self.length, job: (&self.job).into() }
    }

    /// Labels and their texts.
    pub(crate) fn fields(&self) -> Vec<(&'static str, String)> {
        let job = &self.job;
        let nodes = job.nodes.join(", ");
        let plan = match job.state() {
            QueueState::Reserved => format!("; capacity is reserved for it on {nodes}"),
            QueueState::Preempting => format!("; tasks are being preempted for it on {nodes}"),
            _ => String::new(),
        };
        let position = job.position.unwrap_or_default();
        let mut fields = vec![("queue", format!("position {position} of {}{plan}", self.length))];
        if !job.in_the_way.is_empty() {
            let blockers: Vec<_> = job.in_the_way.iter().map(blocker).collect();
            fields.push(("in the way", blockers.join("; ")));
            if !job.reason.is_empty() {
                fields.push(("note", job.reason.clone()));
            }
        }
        let start = match job.estimated_start_ms {
            Some(at_ms) => {
                format!("{} (estimated: {})", time_until(at_ms), duration::local_time(at_ms))
            }
            None => "no estimate".to_owned(),
        };
        fields.push(("start", start));
        fields.into_iter().map(|(label, text)| (label, table::clean(&text))).collect()
    }
}

pub(super) fn time_until(unix_ms: u64) -> String {
    match unix_ms.saturating_sub(duration::millis(since_1970())) {
        ..1_000 => "now".to_owned(),
        wait_ms => format!("in {}", duration::short(wait_ms)),
    }
}

pub(super) fn blocker_name(blocker: &Blocker) -> &str {
    if blocker.user.is_empty() { "other users" } else { &blocker.user }
}

fn blocker(blocker: &Blocker) -> String {
    let tasks = if blocker.tasks == 1 { "task" } else { "tasks" };
    let held = blocker.held.as_ref().map(amount::both).unwrap_or_default();
    format!("{} {tasks} of {} ({held})", blocker.tasks, blocker_name(blocker))
}
