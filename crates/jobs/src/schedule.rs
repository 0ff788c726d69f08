//! When a scheduled task starts: by a line as in crontab(5), in a time zone.

use croner::{
    Cron,
    parser::{CronParser, FixedTimeRule, Seconds, Year},
};
use jiff::{Timestamp, tz::TimeZone};
use thiserror::Error;

/// A line that says no time, or a time zone that nobody knows.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum ScheduleError {
    #[error(
        "{line:?} is no schedule: {problem}; write minute, hour, day, month and weekday, as in `0 3 * * 1-5`"
    )]
    Line { line: String, problem: String },
    #[error("{line:?} never comes")]
    Never { line: String },
    #[error("{0:?} is no time zone known here; write it as Europe/Berlin, or UTC")]
    Zone(String),
}

/// The times of a task.
#[derive(Clone, Debug)]
pub struct Schedule {
    cron: Cron,
    zone: TimeZone,
}

impl Schedule {
    /// `zone`: a name of the tz database; empty: UTC.
    ///
    /// # Errors
    /// One of them says nothing.
    pub fn new(line: &str, zone: &str) -> Result<Self, ScheduleError> {
        let parser = CronParser::builder().seconds(Seconds::Disallowed).year(Year::Disallowed);
        // As Vixie cron: both day fields must match if one of them begins with a star.
        let days = line.split_whitespace().skip(2).step_by(2).take(2);
        let needs_both = days.into_iter().any(|field| field.starts_with('*'));
        let parser = parser.dom_and_dow(needs_both).fixed_time_rule(FixedTimeRule::NoWildcard);
        let cron = parser.build().parse(line).map_err(|problem| ScheduleError::Line {
            line: line.to_owned(),
            problem: problem.to_string(),
        })?;
        let zone = match zone {
            "" => TimeZone::UTC,
            zone => TimeZone::get(zone).map_err(|_| ScheduleError::Zone(zone.to_owned()))?,
        };
        let schedule = Self { cron, zone };
        let comes = schedule.next_ms(0).is_some();
        comes.then_some(schedule).ok_or_else(|| ScheduleError::Never { line: line.to_owned() })
    }

    /// The first start after a time, both in milliseconds since 1970 (UTC). A time that the clock leaps over
    /// comes right after the leap, and one that it shows twice comes once.
    #[must_use]
    pub fn next_ms(&self, after_ms: u64) -> Option<u64> {
        let after = Timestamp::from_millisecond(i64::try_from(after_ms).ok()?).ok()?;
        let next = self
            .cron
            .find_next_occurrence(&after.to_zoned_datetime(self.zone.clone()), false)
            .ok()?;
        u64::try_from(next.timestamp().as_millisecond()).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(line: &str, zone: &str, after: &str, count: usize) -> Vec<String> {
        let schedule = Schedule::new(line, zone).expect("a schedule");
        let mut after: Timestamp = after.parse().expect("a time");
        let next = |_| {
            let ms = schedule.next_ms(after.as_millisecond().unsigned_abs()).expect("a next one");
            after = Timestamp::from_millisecond(ms as i64).expect("a time");
            after.to_string()
        };
        (0..count).map(next).collect()
    }

    #[test]
    fn lines_mean_what_cron_makes_of_them() {
        // A Monday. With a day and a weekday, either will do.
        let after = "2026-12-21T10:00:00Z";
        assert_eq!(
            times("*/20 * * * *", "", after, 2),
            ["2026-12-21T10:20:00Z", "2026-12-21T10:40:00Z"]
        );
        assert_eq!(
            times("0 3 1 * 3", "UTC", after, 3),
            ["2026-12-23T03:00:00Z", "2026-12-30T03:00:00Z", "2027-01-01T03:00:00Z",]
        );
        assert_eq!(times("0 3 */2 * 1", "", after, 1), ["2027-01-11T03:00:00Z"], "an odd Monday");
        assert_eq!(times("0 3 * * 0", "", after, 1), times("0 3 * * 7", "", after, 1));
        assert_eq!(times("@daily", "", after, 1), ["2026-12-22T00:00:00Z"]);
    }

    #[test]
    fn no_run_is_lost_or_doubled_when_the_clocks_change() {
        headroom_test_support::needs!(TimeZones);
        let berlin = "Europe/Berlin";
        // 02:30 does not exist on March 28, and is there twice on October 31.
        let spring = times("30 2 * * *", berlin, "2027-03-27T12:00:00Z", 2);
        assert_eq!(spring, ["2027-03-28T01:00:00Z", "2027-03-29T00:30:00Z"]);
        let twice_a_day = |after| times("30 2,14 * * *", berlin, after, 2);
        assert_eq!(twice_a_day("2027-03-27T20:00:00Z")[0], "2027-03-28T01:00:00Z");
        assert_eq!(twice_a_day("2027-10-30T20:00:00Z")[1], "2027-10-31T13:30:00Z");
        let autumn = times("30 2 * * *", berlin, "2027-10-30T12:00:00Z", 2);
        assert_eq!(autumn, ["2027-10-31T00:30:00Z", "2027-11-01T01:30:00Z"]);
    }

    #[test]
    fn wrong_lines_are_named() {
        for line in ["", "0 3 * *", "0 0 3 * * *", "61 * * * *", "0 3 * * root", "0 0 31 2 *"] {
            let error = Schedule::new(line, "").expect_err(line).to_string();
            assert!(error.contains(line), "{error}");
        }
        assert!(Schedule::new("@daily", "Mars/Olympus").is_err());
    }
}
