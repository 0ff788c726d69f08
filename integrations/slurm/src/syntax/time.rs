//! Time limits, durations and points in time.

use jiff::{SignedDuration, Timestamp, civil, tz::TimeZone};
use std::sync::LazyLock;

static ZONE: LazyLock<TimeZone> = LazyLock::new(TimeZone::system);

pub(crate) fn now_ms() -> u64 {
    Timestamp::now().as_millisecond().unsigned_abs()
}

/// `--time`, rounded up to minutes as Slurm does. 0: no limit.
pub(crate) fn parse_limit_min(text: &str) -> Option<u32> {
    if ["infinite", "unlimited", "-1"].iter().any(|word| text.eq_ignore_ascii_case(word)) {
        return Some(0);
    }
    let (days, clock) =
        text.split_once('-').map_or((None, text), |(days, clock)| (Some(days), clock));
    let parts: Vec<u64> =
        clock.split(':').map(|it| it.parse::<u32>().ok().map(u64::from)).collect::<Option<_>>()?;
    let units: &[u64] = match (days, parts.len()) {
        (_, 4..) => return None,
        (None, 1 | 2) => &[60, 1],
        _ => &[3_600, 60, 1],
    };
    let days: u32 = days.map_or(Some(0), |days| days.parse().ok())?;
    let seconds: u64 = parts.iter().zip(units).map(|(part, unit)| part * unit).sum();
    (u64::from(days) * 1_440 + seconds.div_ceil(60)).try_into().ok()
}

/// As `sacct` and `scontrol` print it: `1-02:03:04`, `00:00:07`.
pub(crate) fn long(seconds: u64) -> String {
    let clock = format!("{:02}:{:02}:{:02}", seconds / 3_600 % 24, seconds / 60 % 60, seconds % 60);
    if seconds < 86_400 { clock } else { format!("{}-{clock}", seconds / 86_400) }
}

/// As `squeue` prints it: `1-02:03:04`, `2:03:04`, `0:07`.
pub(crate) fn short(seconds: u64) -> String {
    match seconds {
        ..3_600 => format!("{}:{:02}", seconds / 60, seconds % 60),
        3_600..86_400 => {
            format!("{}:{:02}:{:02}", seconds / 3_600, seconds / 60 % 60, seconds % 60)
        }
        _ => long(seconds),
    }
}

pub(crate) fn limit(minutes: u32, print: fn(u64) -> String) -> String {
    if minutes == 0 { "UNLIMITED".into() } else { print(u64::from(minutes) * 60) }
}

/// In local time, or else the word for an unknown one.
pub(crate) fn point(unix_ms: Option<u64>, unknown: &str) -> String {
    let at = unix_ms.and_then(|ms| Timestamp::from_millisecond(ms.try_into().ok()?).ok());
    at.map_or(unknown.to_owned(), |at| {
        ZONE.to_datetime(at).strftime("%Y-%m-%dT%H:%M:%S").to_string()
    })
}

/// The present time, as the first line of `sinfo --long`.
pub(crate) fn heading() -> String {
    ZONE.to_datetime(Timestamp::now()).strftime("%a %b %d %H:%M:%S %Y").to_string()
}

/// `sacct --starttime`: `2026-12-24`, `2026-12-24T18:00`, `12/24/26`, `18:00`, `today` or `now-2days`.
pub(crate) fn parse_point_ms(text: &str, now_ms: u64) -> Option<u64> {
    let now = Timestamp::from_millisecond(now_ms.try_into().ok()?).ok()?;
    let (lower, today) = (text.to_ascii_lowercase(), ZONE.to_datetime(now).date());
    let at = match lower.strip_prefix("now") {
        Some("") => now,
        Some(offset) => {
            let (count, unit) =
                offset.split_at(offset.find(char::is_alphabetic).unwrap_or(offset.len()));
            let units = [
                ("seconds", 1),
                ("minutes", 60),
                ("hours", 3_600),
                ("days", 86_400),
                ("weeks", 604_800),
            ];
            let (_, seconds) = units.into_iter().find(|(name, _)| name.starts_with(unit))?;
            now.checked_add(SignedDuration::from_secs(
                count.parse::<i64>().ok()?.checked_mul(seconds)?,
            ))
            .ok()?
        }
        None => {
            let local = match lower.as_str() {
                "today" | "midnight" => today.into(),
                _ if text.contains('/') => civil::Date::strptime("%m/%d/%y", text).ok()?.into(),
                _ if text.contains('-') => text.parse().ok()?,
                _ => today.to_datetime(civil::Time::strptime("%H:%M", text.get(..5)?).ok()?),
            };
            ZONE.to_timestamp(local).ok()?
        }
    };
    Some(at.as_millisecond().max(0).unsigned_abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_six_forms_of_a_limit_are_read() {
        let forms = ["30", "0:61", "1:00:00", "1-2", "1-2:3", "1-02:03:04", "0", "UNLIMITED"];
        assert_eq!(forms.map(parse_limit_min), [30, 2, 60, 1_560, 1_563, 1_564, 0, 0].map(Some));
        assert_eq!(["", "1h", "1:2:3:4", "-5", "4294967295-0"].map(parse_limit_min), [None; 5]);
    }

    #[test]
    fn points_in_time_come_back() {
        let now_ms = 1_800_000_000_000;
        assert_eq!(parse_point_ms(&point(Some(now_ms), ""), 0), Some(now_ms));
        assert_eq!(parse_point_ms("now-2days", now_ms), Some(now_ms - 172_800_000));
        assert_eq!(parse_point_ms("12/24/26", now_ms), parse_point_ms("2026-12-24", now_ms));
        assert_eq!(parse_point_ms("00:00", now_ms), parse_point_ms("today", now_ms));
        assert_eq!(parse_point_ms("soon", now_ms), None);
    }
}
