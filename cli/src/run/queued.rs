//! `headroom run --queue`, `--array`, `--cron` and `--after`: the allocator starts the tasks, and this command leaves.

use headroom_jobs::schedule::Schedule;
use headroom_proto::v1::{EarlierJob, JobTask, TaskState};
use jiff::{Timestamp, tz::TimeZone};
use serde_json::json;
use std::time::Duration;

use super::args::RunArgs;
use super::plan::Plan;
use crate::client::Client;
use crate::exit;
use crate::failure::Failure;
use crate::job::listing;
use crate::job::start::submit;
use crate::naming::{self, Found};
use crate::output::Output;

pub(super) async fn run(
    mut plan: Plan,
    args: &RunArgs,
    client: &Client,
    output: Output,
) -> Result<u8, Failure> {
    let (mut news, mut earlier) = (String::new(), Vec::new());
    for name in &args.after {
        earlier.extend(find_earlier(client, name).await?);
    }
    let job = plan.framework.job.iter_mut();
    for one in job.flat_map(|job| {
        job.earlier = std::mem::take(&mut earlier);
        &mut job.tasks
    }) {
        if let Some((first, last)) = args.array {
            (one.first_index, one.last_index) = (Some(first), Some(last));
            news = format!(" runs {} times", last - first + 1);
        }
        if let Some(line) = &args.cron {
            news = format!(" starts at {}", plan_times(one, line, args.time_zone.as_deref())?);
        }
    }
    hand_over(plan, &news, client, output).await
}

/// Has the allocator start the plan's job. `news` follows its name.
pub(crate) async fn hand_over(
    mut plan: Plan,
    news: &str,
    client: &Client,
    output: Output,
) -> Result<u8, Failure> {
    plan.framework.job.iter_mut().for_each(|job| job.starts_at_once = true);
    let framework_id = submit(client, plan.framework).await?;
    let record = json!({ "task_id": plan.task_id, "framework_id": framework_id });
    // Alone, the ID is what scripts want to read.
    output.either(&record, || format!("{}{news}", plan.task_id))?;
    Ok(exit::OK)
}

/// The job to wait for. `None`: it has ended well.
async fn find_earlier(client: &Client, name: &str) -> Result<Option<EarlierJob>, Failure> {
    let known = match listing::one(client, name).await {
        Ok(known) => known,
        Err(unknown @ Failure::NotFound { .. }) => {
            let ended = naming::find(client, name, "", Duration::ZERO).await?.and_then(Found::end);
            return match ended.map(|end| end.state()) {
                None => Err(unknown),
                Some(TaskState::Finished) => Ok(None),
                Some(_) => {
                    Err(Failure::Usage(format!("{name} has failed, so nothing starts after it")))
                }
            };
        }
        Err(failure) => return Err(failure),
    };
    Ok(Some(EarlierJob { framework_id: known.framework_id, name: name.to_owned() }))
}

/// Gives the task its times. Returns the first.
fn plan_times(one: &mut JobTask, line: &str, zone: Option<&str>) -> Result<String, Failure> {
    let own = TimeZone::system();
    let zone = zone.or(own.iana_name()).unwrap_or_default();
    let schedule = Schedule::new(line, zone).map_err(|error| Failure::Usage(error.to_string()))?;
    (one.schedule, one.time_zone) = (line.to_owned(), zone.to_owned());
    let now = Timestamp::now().as_millisecond().unsigned_abs();
    let next = schedule.next_ms(now).and_then(|ms| Timestamp::from_millisecond(ms as i64).ok());
    let next = next.map(|next| next.to_zoned_datetime(own));
    Ok(next.map(|next| next.strftime("%Y-%m-%d %H:%M %Z").to_string()).unwrap_or_default())
}
