//! What a node's owner has decided about lending: by the node's own switch, and by its hours.

use crate::lending_hours::Hours;
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Lent tasks are killed this long before the hours end, so that they are gone by then.
const KILL_LEAD: SignedDuration = SignedDuration::from_millis(500);
/// No task starts this shortly before the end.
const LAST_START: SignedDuration = SignedDuration::from_secs(60);
/// For the upload of a checkpoint, after its task has exited.
const UPLOAD_TIME: Duration = Duration::from_secs(60);
/// Preparing for the end takes at most one part in this many of the time that there was.
const END_SHARE: u32 = 4;

/// A restriction of lending, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Restriction {
    /// The hours end too soon for a new task.
    Ending,
    /// Lent tasks may finish, but no new one starts.
    Draining,
    /// Lent tasks are frozen.
    Paused,
    OutsideHours,
    Off,
}

impl Restriction {
    /// Why lent tasks are killed. `None`: they are not.
    #[must_use]
    pub const fn kill_reason(self) -> Option<&'static str> {
        match self {
            Self::Off => Some("lending was switched off on this node"),
            Self::OutsideHours => Some("its node's lending hours have ended"),
            Self::Ending | Self::Draining | Self::Paused => None,
        }
    }

    /// Why the node does not lend.
    #[must_use]
    pub const fn reason(self) -> &'static str {
        match self {
            Self::Off => "switched off on the node itself (`headroom lending on --local`)",
            Self::OutsideHours => "outside of its lending hours",
            Self::Paused => "paused by its owner",
            Self::Draining => "its owner lets lent tasks finish, but takes no new ones",
            Self::Ending => "its lending hours are about to end",
        }
    }
}

/// The node's own switch: until when each restriction holds, in milliseconds since 1970. They are independent, so that
/// the end of a deploy script's pause does not undo an operator's `off`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Switch {
    pub off_until_ms: i64,
    pub paused_until_ms: i64,
    pub draining_until_ms: i64,
}

impl Switch {
    /// Until somebody switches lending on.
    pub const FOR_GOOD: i64 = i64::MAX;
    pub const OFF: Self =
        Self { off_until_ms: Self::FOR_GOOD, paused_until_ms: 0, draining_until_ms: 0 };

    /// Has the restrictions of both.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            off_until_ms: self.off_until_ms.max(other.off_until_ms),
            paused_until_ms: self.paused_until_ms.max(other.paused_until_ms),
            draining_until_ms: self.draining_until_ms.max(other.draining_until_ms),
        }
    }
}

/// What holds at one time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LocalLending {
    /// The strongest one. `None`: the node lends.
    pub restriction: Option<Restriction>,
    /// When that restriction ends. `None`: not by itself.
    pub until: Option<Timestamp>,
    /// When lent tasks are killed for the hours, which is in the past outside of them. `None`: it lends at all hours.
    pub hours_end: Option<Timestamp>,
}

impl LocalLending {
    #[must_use]
    pub fn at(now: Timestamp, switch: Switch, hours: Option<&Hours>) -> Self {
        let of_switch = [
            (Restriction::Off, switch.off_until_ms),
            (Restriction::Paused, switch.paused_until_ms),
            (Restriction::Draining, switch.draining_until_ms),
        ];
        let mut restrictions: Vec<_> = of_switch
            .into_iter()
            .filter(|(_, until_ms)| now.as_millisecond() < *until_ms)
            .map(|(restriction, until_ms)| {
                (restriction, Timestamp::from_millisecond(until_ms).ok())
            })
            .collect();
        let mut hours_end = None;
        if let Some(stretch) = hours.and_then(|hours| hours.stretch(now + KILL_LEAD)) {
            let end = stretch.end - KILL_LEAD;
            let length = stretch.end.duration_since(stretch.start);
            if now < stretch.start {
                restrictions.push((Restriction::OutsideHours, Some(stretch.start)));
            } else if end.duration_since(now) <= LAST_START.min(length / END_SHARE.cast_signed()) {
                restrictions.push((Restriction::Ending, None));
            }
            hours_end = Some(if now < stretch.start { Timestamp::UNIX_EPOCH } else { end });
        }
        let (restriction, until) = restrictions.into_iter().max().unzip();
        Self { restriction, until: until.flatten(), hours_end }
    }

    /// The time until [`Self::hours_end`].
    #[must_use]
    pub fn hours_left(&self, now: Timestamp) -> Option<Duration> {
        self.hours_end.map(|end| end.duration_since(now).try_into().unwrap_or_default())
    }
}

/// How a task is stopped before the hours end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stop {
    /// From its warning signal to SIGTERM.
    pub warning: Duration,
    /// From SIGTERM to SIGKILL.
    pub grace: Duration,
}

impl Stop {
    /// Shortens what a task wants to the time that is `left`. `None`: it can go on for now.
    #[must_use]
    pub fn if_due(self, has_checkpoint: bool, age: Duration, left: Duration) -> Option<Self> {
        let upload = if has_checkpoint { UPLOAD_TIME } else { Duration::ZERO };
        let wanted = self.warning.saturating_add(self.grace).saturating_add(upload);
        if left > wanted.min(age.saturating_add(left) / END_SHARE) {
            return None;
        }
        // Scaling all three alike would leave a usual grace period next to nothing.
        let for_task = left - upload.min(left / 2);
        let warning = self.warning.min(for_task - self.grace.min(for_task / 2));
        Some(Self { warning, grace: self.grace.min(for_task - warning) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::tz::TimeZone;
    use proptest::prelude::*;

    fn time(clock: &str) -> Timestamp {
        format!("2027-01-04T{clock}Z").parse().unwrap()
    }

    #[test]
    fn the_strongest_restriction_holds_and_the_others_return_after_it() {
        let hours = Hours { periods: vec!["02:00-06:00".parse().unwrap()], zone: TimeZone::UTC };
        let switch = Switch {
            off_until_ms: time("01:00").as_millisecond(),
            paused_until_ms: time("03:00").as_millisecond(),
            draining_until_ms: time("04:00").as_millisecond(),
        };
        for (clock, restriction) in [
            ("00:30", Some(Restriction::Off)),
            ("01:59:59.9", Some(Restriction::OutsideHours)),
            ("02:00", Some(Restriction::Paused)),
            ("03:00", Some(Restriction::Draining)),
            ("04:00", None),
            ("05:59:30", Some(Restriction::Ending)),
            ("05:59:59.6", Some(Restriction::OutsideHours)),
        ] {
            let lending = LocalLending::at(time(clock), switch, Some(&hours));
            assert_eq!(lending.restriction, restriction, "{clock}");
        }
        let later = LocalLending::at(time("04:00"), Switch::OFF.and(switch), None);
        assert_eq!((later.restriction, later.until), (Some(Restriction::Off), None));
    }

    proptest! {
        #[test]
        fn a_task_exits_in_time_for_its_upload_and_has_run_for_most_of_its_time(
            seconds in prop::array::uniform4(0..2_000_u64),
            has_checkpoint: bool,
        ) {
            let [warning, grace, age, left] = seconds.map(Duration::from_secs);
            let Some(stop) = Stop { warning, grace }.if_due(has_checkpoint, age, left) else {
                prop_assert!(!left.is_zero());
                return Ok(());
            };
            let upload = if has_checkpoint { UPLOAD_TIME.min(left / 2) } else { Duration::ZERO };
            prop_assert!(stop.warning + stop.grace + upload <= left && age >= 3 * left);
            prop_assert!(stop.warning <= warning && stop.grace <= grace);
        }
    }
}
