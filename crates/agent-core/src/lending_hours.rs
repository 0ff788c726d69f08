//! The hours of the week in which a node lends.

use jiff::{SignedDuration, Timestamp, civil::Date, tz::TimeZone};
use serde::Deserialize;
use std::{ops::Range, str::FromStr};
use thiserror::Error;

const DAY_S: i64 = 86_400;
const DAYS: [&str; 7] =
    ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];
/// The days around today that are searched. Whatever is open for all of them is always open.
const SEARCHED_DAYS: Range<i64> = -8..9;

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PeriodError {
    #[error(
        "{0:?} is not a day of the week; write a period like \"Mon-Fri 19:00-07:00\" or \"Sat,Sun\""
    )]
    Day(String),
    #[error(
        "{0:?} is not a range of times; write one like \"19:00-07:00\", with hours from 0 to 24"
    )]
    Times(String),
    #[error("{0:?} begins and ends at the same time; for whole days, name only the days")]
    Empty(String),
}

/// An entry of the setting `lending_hours`, such as `Mon-Fri 19:00-07:00`. The days are those on which it begins.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Period {
    /// From Monday on.
    days: [bool; 7],
    /// Seconds on the wall clock since the midnight before its start.
    seconds: Range<i64>,
}

impl FromStr for Period {
    type Err = PeriodError;

    fn from_str(text: &str) -> Result<Self, PeriodError> {
        let text = text.replace('–', "-");
        let first_digit = text.find(|letter: char| letter.is_ascii_digit());
        let (days, times) = text.split_at(first_digit.unwrap_or(text.len()));
        let is_daily = days.trim().is_empty() && !times.is_empty();
        Ok(Self {
            days: if is_daily { [true; 7] } else { parse_days(days)? },
            seconds: if times.is_empty() { 0..DAY_S } else { parse_times(times.trim())? },
        })
    }
}

impl TryFrom<String> for Period {
    type Error = PeriodError;

    fn try_from(text: String) -> Result<Self, PeriodError> {
        text.parse()
    }
}

fn parse_days(text: &str) -> Result<[bool; 7], PeriodError> {
    let number = |name: &str| {
        let lower = name.trim().to_lowercase();
        let found = DAYS.iter().position(|day| lower.len() >= 3 && day.starts_with(&lower));
        found.ok_or_else(|| PeriodError::Day(name.trim().to_owned()))
    };
    let mut days = [false; 7];
    for range in text.split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let first = number(first)?;
        for offset in 0..=(number(last)? + 7 - first) % 7 {
            days[(first + offset) % 7] = true;
        }
    }
    Ok(days)
}

fn parse_times(text: &str) -> Result<Range<i64>, PeriodError> {
    let both = text.split_once('-').and_then(|(start, end)| parse_time(start).zip(parse_time(end)));
    let both = both.filter(|(start, _)| *start < DAY_S);
    match both.ok_or_else(|| PeriodError::Times(text.to_owned()))? {
        (start, end) if start == end => Err(PeriodError::Empty(text.to_owned())),
        (start, end) if end < start => Ok(start..end + DAY_S),
        (start, end) => Ok(start..end),
    }
}

fn parse_time(text: &str) -> Option<i64> {
    let parts: Option<Vec<u8>> = text.trim().split(':').map(|part| part.parse().ok()).collect();
    let [hour, minute, second] = match parts?[..] {
        [hour, minute] => [hour, minute, 0],
        [hour, minute, second] => [hour, minute, second],
        _ => return None,
    }
    .map(i64::from);
    Some(hour * 3_600 + minute * 60 + second)
        .filter(|all| *all <= DAY_S && minute < 60 && second < 60)
}

/// When a node lends, by its wall clock.
#[derive(Clone, Debug)]
pub struct Hours {
    pub periods: Vec<Period>,
    pub zone: TimeZone,
}

impl Hours {
    /// The current stretch of lending, or else the next one. Periods that touch count as one. `None`: the node lends
    /// at all times.
    ///
    /// A time that occurs twice or not at all, because daylight saving time changes, is read in the owner's favour.
    #[must_use]
    pub fn stretch(&self, now: Timestamp) -> Option<Range<Timestamp>> {
        let today = self.zone.to_datetime(now).date();
        let timestamp = |seconds| {
            let civil = today.at(0, 0, 0, 0).checked_add(SignedDuration::from_secs(seconds));
            civil.ok().map(|civil| self.zone.to_ambiguous_timestamp(civil))
        };
        let merged = self.merged(today);
        let is_endless = |seconds: &Range<i64>| seconds.end - seconds.start > 7 * DAY_S;
        merged.iter().filter(|seconds| !is_endless(seconds)).find_map(|seconds| {
            let start = timestamp(seconds.start)?.later().ok()?;
            let end = timestamp(seconds.end)?.earlier().ok()?;
            (start < end && now < end).then_some(start..end)
        })
    }

    /// In seconds on the wall clock since the start of `today`, in order.
    fn merged(&self, today: Date) -> Vec<Range<i64>> {
        let weekday = i64::from(today.weekday().to_monday_zero_offset());
        let mut all = Vec::new();
        for day in SEARCHED_DAYS {
            let begins = |period: &&Period| period.days[(weekday + day).rem_euclid(7) as usize];
            let seconds = self.periods.iter().filter(begins).map(|period| &period.seconds);
            all.extend(seconds.map(|it| day * DAY_S + it.start..day * DAY_S + it.end));
        }
        all.sort_by_key(|seconds| seconds.start);
        all.dedup_by(|next, before| {
            let touches = next.start <= before.end;
            if touches {
                before.end = before.end.max(next.end);
            }
            touches
        });
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn berlin(periods: &[&str]) -> Hours {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        Hours { periods: periods.iter().map(|text| text.parse().unwrap()).collect(), zone }
    }

    fn stretch(periods: &[&str], now: &str) -> String {
        let stretch = berlin(periods).stretch(now.parse().unwrap()).unwrap();
        format!("{} {}", stretch.start.strftime("%a %H:%M"), stretch.end.strftime("%a %H:%M"))
    }

    #[test]
    fn nights_and_a_weekend_are_one_stretch_from_friday_evening() {
        let periods = ["Mon-Fri 19:00-07:00", "Sat,Sun"];
        assert_eq!(stretch(&periods, "2027-01-06T03:00Z"), "Tue 18:00 Wed 06:00");
        assert_eq!(stretch(&periods, "2027-01-06T06:00Z"), "Wed 18:00 Thu 06:00");
        assert_eq!(stretch(&periods, "2027-01-09T12:00Z"), "Fri 18:00 Sun 23:00");
    }

    #[test]
    fn a_change_of_daylight_saving_time_never_costs_the_owner() {
        // 02:30 is skipped on 28 March, and occurs twice on 31 October.
        assert_eq!(stretch(&["22:00-06:00"], "2027-03-27T23:00Z"), "Sat 21:00 Sun 04:00");
        assert_eq!(stretch(&["22:00-02:30"], "2027-03-27T23:00Z"), "Sat 21:00 Sun 00:30");
        assert_eq!(stretch(&["02:30-06:00"], "2027-03-27T23:00Z"), "Sun 01:30 Sun 04:00");
        assert_eq!(stretch(&["22:00-02:30"], "2027-10-30T23:00Z"), "Sat 20:00 Sun 00:30");
        assert_eq!(stretch(&["22:00-02:30"], "2027-10-31T01:15Z"), "Sun 21:00 Mon 01:30");
        assert_eq!(stretch(&["02:30-06:00"], "2027-10-30T23:00Z"), "Sun 01:30 Sun 05:00");
    }

    #[test]
    fn periods_are_read_as_people_type_them() {
        let plain: Period = "Fri,Sat,Sun,Mon 07:00-00:00".parse().unwrap();
        for text in ["friday - MONDAY 7:00 – 24:00", " Fri-Sat, Sun-Mon  07:00:00-0:00 "] {
            assert_eq!(text.parse(), Ok(plain.clone()), "{text}");
        }
        for text in
            ["", "Mo-Fr", "nights", "Mon 19-7", "7pm-7am", "8:60-9:00", "25:00-1:00", "1:00-1:00"]
        {
            assert!(text.parse::<Period>().is_err(), "{text}");
        }
        let always = berlin(&["Mon-Sat", "Sun 00:00-24:00"]);
        assert_eq!(always.stretch(Timestamp::UNIX_EPOCH), None);
    }

    proptest! {
        #[test]
        fn a_node_lends_only_when_its_wall_clock_is_in_a_period(
            day in 0..7_usize,
            start in 0..24_i64,
            length in 1..24_i64,
            minute in 0..525_600_i64,
        ) {
            let hours = berlin(&[&format!("{} {start}:00-{}:00", DAYS[day], (start + length) % 24)]);
            let now = Timestamp::from_second(1_798_761_600 + minute * 60).unwrap();
            let clock = hours.zone.to_datetime(now);
            let hour = i64::from(clock.weekday().to_monday_zero_offset()) * 24 + i64::from(clock.hour());
            let is_inside = (hour - day as i64 * 24 - start).rem_euclid(7 * 24) < length;
            let is_open = hours.stretch(now).unwrap().contains(&now);
            let offset = |hours_later| hours.zone.to_offset(now + SignedDuration::from_hours(hours_later));
            prop_assert!(is_open == is_inside || !is_open && offset(-3) != offset(3));
        }

        #[test]
        fn any_text_is_refused_or_gives_a_usable_period(text in r"[MonFri,:–\- 0-9é]{0,20}") {
            let _ = text.parse::<Period>().map(|period| assert_is_usable(&period));
        }
    }

    fn assert_is_usable(period: &Period) {
        assert!(!period.seconds.is_empty() && period.days.contains(&true));
    }
}
