//! `headroom events`: what has happened in the cluster.

use std::time::Duration;

use clap::Args;
use headroom_proto::{
    events as kinds, json,
    v1::{EventRecord, ListEventsRequest},
};

use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::render::output::{Output, Tone, note};
use crate::{duration, job_client};

/// Shorter than the timeout of a call.
const WAIT_MS: u64 = 20_000;
const RETRY: Duration = Duration::from_secs(1);

/// Print what has happened: jobs that start, finish or fail, nodes that come and go, preemptions and limits
#[derive(Debug, Args)]
#[command(after_help = "With --json, each event is one line of JSON.")]
pub(crate) struct EventsArgs {
    /// Only the events of this job
    #[arg(value_name = "JOB")]
    job: Option<String>,
    /// Keep printing new events, also across restarts of the allocator
    #[arg(short, long)]
    follow: bool,
    /// Only these kinds, such as job.failed, or job for all of jobs
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    kind: Vec<String>,
    /// Begin with the latest N events
    #[arg(short = 'n', long, value_name = "N", default_value_t = 100)]
    #[arg(value_parser = clap::value_parser!(u32).range(0..=1_000))]
    tail: u32,
}

pub(crate) async fn events(
    args: &EventsArgs,
    client: &Client,
    output: Output,
) -> Result<(), Failure> {
    let mut request = ListEventsRequest {
        kinds: args.kind.clone(),
        page_size: args.tail.max(1),
        ..ListEventsRequest::default()
    };
    if let Some(name) = &args.job {
        request.job_number = job_client::get(client, job_client::named(name)).await?.job.number;
    }
    let mut is_away = false;
    loop {
        let listed = match client.events().list_events(request.clone()).await {
            Ok(listed) => listed.into_inner(),
            Err(status) => {
                let failure = client.failure("cannot list the events", &status, Subject::Nothing);
                if !(args.follow && failure.is_temporary()) {
                    return Err(failure);
                }
                if !std::mem::replace(&mut is_away, true) {
                    note("headroom: the allocator is unreachable, trying again");
                }
                tokio::time::sleep(RETRY).await;
                continue;
            }
        };
        is_away = false;
        if listed.has_gap {
            note("headroom: some events are missing, because they were not read in time");
        }
        let is_wanted = request.after.is_some() || args.tail > 0;
        listed.events.iter().filter(|_| is_wanted).try_for_each(|event| print(event, output))?;
        if !args.follow {
            return Ok(());
        }
        (request.after, request.page_size, request.wait_ms) =
            (Some(listed.next), u32::MAX, WAIT_MS);
    }
}

fn print(event: &EventRecord, output: Output) -> Result<(), Failure> {
    if output.json {
        return output.line(json::to_value(event, true).unwrap_or_default());
    }
    let tone = match event.kind.as_str() {
        kinds::JOB_FAILED | kinds::JOB_FAILING | kinds::NODE_DISCONNECTED => Tone::Bad,
        kinds::TASK_PREEMPTED
        | kinds::TASK_INTERRUPTED
        | kinds::GUARD_LIMITED
        | kinds::NODE_REMOVED => Tone::Attention,
        _ => Tone::Faint,
    };
    let (time, kind) = (duration::local_time(event.time_ms), format!("{:17}", event.kind));
    let second = event.time_ms / 1_000 % 60;
    output.line(format!("{time}:{second:02}  {}  {}", output.paint(kind, tone), event.line()))
}
