//! `headroom run --queue`, `--array`, `--cron` and `--after`: the allocator starts the tasks, and this command leaves.

use headroom_jobs::schedule::Schedule;
use headroom_proto::v1::{EarlierJob, IndexRange, JobState, JobTask, TaskState};
use jiff::{SignedDuration, Timestamp, tz::TimeZone};
use serde_json::json;
use std::time::Duration;

use super::args::RunArgs;
use super::plan::Plan;
use crate::client::Client;
use crate::exit;
use crate::failure::Failure;
use crate::job::start::submit;
use crate::job_client::{self, Lookup};
use crate::output::Output;
use crate::task_lookup::{self, Found};

/// `lines`: those of `--each-line`.
pub(super) async fn run(
    mut plan: Plan,
    args: &RunArgs,
    lines: Vec<String>,
    client: &Client,
    output: Output,
) -> Result<u8, Failure> {
    let (mut news, job) = (String::new(), plan.framework.job.get_or_insert_default());
    let after = args.after.iter().map(|name| (name, false));
    for (name, any_result) in after.chain(args.after_any.iter().map(|name| (name, true))) {
        job.earlier.extend(find_earlier(client, name, any_result).await?);
    }
    for one in &mut job.tasks {
        if let Some(count) = plan_array(one, args, lines.len()) {
            news = format!(" runs {count} times");
        }
        if let Some(line) = &args.cron {
            news = format!(" starts at {}", plan_times(one, line, args.time_zone.as_deref())?);
        }
    }
    hand_over(plan, lines, &news, client, output).await
}

/// Has the allocator start the plan's job. `news` follows its name.
pub(crate) async fn hand_over(
    plan: Plan,
    lines: Vec<String>,
    news: &str,
    client: &Client,
    output: Output,
) -> Result<u8, Failure> {
    let job = submit(client, plan.framework, lines).await?;
    let record =
        json!({ "task_id": plan.task_id, "framework_id": job.framework_id, "number": job.number });
    // Alone, the ID is what scripts want to read.
    output.either(&record, || format!("{}{news}", plan.task_id))?;
    Ok(exit::OK)
}

/// Makes the task an array, if the flags ask for one. Returns its size.
fn plan_array(one: &mut JobTask, args: &RunArgs, lines: usize) -> Option<usize> {
    let (ranges, count, limit) = match &args.array {
        Some((indices, limit)) => {
            let ranges = indices.ranges().iter().map(|it| IndexRange {
                first: it.first,
                last: it.last,
                step: it.step,
            });
            (ranges.collect(), indices.count(), *limit)
        }
        None if lines > 0 => {
            (vec![IndexRange { first: 1, last: lines as u32, step: 1 }], lines, None)
        }
        None => return None,
    };
    (one.first_index, one.last_index) = (Some(ranges.first()?.first), Some(ranges.last()?.last));
    one.index_ranges = ranges;
    one.max_running = limit.into_iter().chain(args.max_running).min().unwrap_or_default();
    one.max_failures = args.max_failures;
    Some(count)
}

/// The job to wait for. `None`: there is nothing left to wait for.
async fn find_earlier(
    client: &Client,
    name: &str,
    any_result: bool,
) -> Result<Option<EarlierJob>, Failure> {
    let has_succeeded = match job_client::lookup(client, name).await? {
        Lookup::OfOther(failure) => return Err(failure),
        Lookup::Found(target) if target.state().is_final() => target.state() == JobState::Succeeded,
        Lookup::Found(target) if target.is_task => {
            let job = target.job.name;
            return Err(Failure::Usage(format!(
                "{name} is a task that has not finished; name its job, {job}"
            )));
        }
        Lookup::Found(target) => {
            return Ok(Some(EarlierJob {
                number: target.job.number,
                any_result,
                ..EarlierJob::default()
            }));
        }
        Lookup::Unknown => {
            match task_lookup::find(client, name, "", Duration::ZERO).await?.and_then(Found::end) {
                Some(end) => end.state() == TaskState::Finished,
                None => return Err(task_lookup::unknown(client, "job", name).await),
            }
        }
    };
    let failed = || {
        Failure::Usage(format!("{name} has failed or was cancelled, so nothing starts after it"))
    };
    if has_succeeded || any_result { Ok(None) } else { Err(failed()) }
}

/// Gives the task its times. Returns the first.
fn plan_times(one: &mut JobTask, line: &str, zone: Option<&str>) -> Result<String, Failure> {
    let own = TimeZone::system();
    let offsets = [0, 180]
        .map(|days| own.to_offset(Timestamp::now() + SignedDuration::from_hours(24 * days)));
    let utc = offsets.iter().all(|offset| offset.is_zero()).then_some("");
    let unnamed = "this machine's time zone has no name that the allocator knows; add one such as --time-zone Asia/Tokyo";
    let zone = zone.or(own.iana_name()).or(utc).ok_or(Failure::Usage(unnamed.to_owned()))?;
    let schedule = Schedule::new(line, zone).map_err(|error| Failure::Usage(error.to_string()))?;
    (one.schedule, one.time_zone) = (line.to_owned(), zone.to_owned());
    let now = Timestamp::now().as_millisecond().unsigned_abs();
    let next = schedule.next_ms(now).and_then(|ms| Timestamp::from_millisecond(ms as i64).ok());
    let next = next.map(|next| next.to_zoned_datetime(own));
    Ok(next.map(|next| next.strftime("%Y-%m-%d %H:%M %Z").to_string()).unwrap_or_default())
}
