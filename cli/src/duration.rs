//! Parses and formats time spans.

use headroom_server::clock::since_1970;
pub(crate) use headroom_types::time::millis;
use jiff::{Timestamp, tz::TimeZone};
use std::time::Duration;

/// Parses spans such as `5s`, `10m` or `1h 30m`.
pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    humantime::parse_duration(text)
        .map_err(|_| "not a duration; write it as 5s, 10m or 1h30m".into())
}

/// As [`parse`], but not zero.
pub(crate) fn parse_positive(text: &str) -> Result<Duration, String> {
    match parse(text)? {
        Duration::ZERO => Err("must be more than 0".into()),
        span => Ok(span),
    }
}

/// Formats a span with its two largest units: `3h 12m`, `45s`, `900ms`.
pub(crate) fn print(span: Duration) -> String {
    let rounded = match span.as_secs() {
        0 => Duration::from_millis(millis(span)),
        seconds => Duration::from_secs(seconds),
    };
    let text = humantime::format_duration(rounded).to_string();
    text.split(' ').take(2).collect::<Vec<_>>().join(" ")
}

/// Formats the time that has passed since a moment, in seconds since 1970.
pub(crate) fn since(unix_s: u64) -> String {
    let now = since_1970().as_secs();
    print(Duration::from_secs(now.saturating_sub(unix_s)))
}

/// Formats the time that is left until a moment, in milliseconds since 1970.
pub(crate) fn until(unix_ms: u64) -> String {
    print(Duration::from_secs(unix_ms.saturating_sub(millis(since_1970())).div_ceil(1_000)))
}

/// In this machine's time zone.
pub(crate) fn local_time(unix_ms: u64) -> String {
    let time = i64::try_from(unix_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let time = time.map(|time| time.to_zoned_datetime(TimeZone::system()));
    time.map(|time| time.strftime("%Y-%m-%d %H:%M").to_string()).unwrap_or_default()
}

/// Formats a span in milliseconds.
pub(crate) fn print_millis(ms: u64) -> String {
    print(Duration::from_millis(ms))
}

/// Formats a span in milliseconds with one unit, for a table: `95s`, `12m`, `3h`, `5d`.
pub(crate) fn short(ms: u64) -> String {
    const MINUTE: u64 = 60;
    const HOUR: u64 = 60 * MINUTE;
    const DAY: u64 = 24 * HOUR;
    // Two units of a kind say more than one of the next.
    match ms / 1000 {
        s if s < 2 * MINUTE => format!("{s}s"),
        s if s < 2 * HOUR => format!("{}m", s / MINUTE),
        s if s < 2 * DAY => format!("{}h", s / HOUR),
        s => format!("{}d", s / DAY),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn spans_as_people_write_them() {
        assert_eq!(parse("5s"), Ok(Duration::from_secs(5)));
        assert_eq!(parse("0s"), Ok(Duration::ZERO));
        assert_eq!(parse("1h30m"), Ok(Duration::from_secs(5400)));
        for text in ["", "5", "-5s", "NaNs", "infs", "soon", "99999999999999999999s"] {
            assert!(parse(text).is_err(), "{text} was taken");
        }
        assert!(parse_positive("0s").is_err());
    }

    #[test]
    fn printed_short() {
        assert_eq!(print(Duration::from_secs(3 * 3600 + 12 * 60 + 5)), "3h 12m");
        assert_eq!(print(Duration::from_millis(45_900)), "45s");
        assert_eq!(print(Duration::from_millis(900)), "900ms");
        assert_eq!(print(Duration::ZERO), "0s");
        assert_eq!([900, 95_000, 720_000, 90_000_000].map(short), ["0s", "95s", "12m", "25h"]);
    }

    proptest! {
        #[test]
        fn no_text_makes_it_panic(text in ".{0,24}") {
            let _ = parse(&text);
        }

        #[test]
        fn every_span_prints_at_most_two_units(ms in any::<u64>()) {
            prop_assert!(print_millis(ms).split(' ').count() <= 2);
        }
    }
}
