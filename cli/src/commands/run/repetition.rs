//! The indices of an array, and the times of `--cron`.

use headroom_jobs::schedule::Schedule;
use headroom_proto::v1::{IndexRange, JobTask};
use jiff::{SignedDuration, Timestamp, tz::TimeZone};

use super::args::RunArgs;
use crate::failure::Failure;

/// Gives the task the indices or times that the flags ask for. Returns them in words.
pub(super) fn plan(
    one: &mut JobTask,
    args: &RunArgs,
    lines: usize,
) -> Result<Option<String>, Failure> {
    if let Some(line) = &args.cron {
        return Ok(Some(format!(
            "starts at {}",
            plan_times(one, line, args.time_zone.as_deref())?
        )));
    }
    Ok(plan_array(one, args, lines).map(|count| format!("runs {count} times")))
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
