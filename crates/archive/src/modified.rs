//! Modification times in archives. A tar header has whole seconds since 1970, so the exact time goes into the record
//! `mtime` of a pax extended header, as POSIX specifies.

use nix::{
    fcntl::AT_FDCWD,
    sys::{
        stat::{UtimensatFlags, utimensat},
        time::TimeSpec,
    },
};
use std::{
    fs::Metadata,
    io::{self, Read, Write},
    os::unix::fs::MetadataExt as _,
    path::Path,
};
use tar::{Builder, Entry};

pub(super) const PAX_KEY: &str = "mtime";
const NS_PER_S: i128 = 1_000_000_000;
/// The `tar` crate unpacks no earlier time. Archives up to 0.13 give it to all directories and links, and so it
/// stands for an unknown time there.
pub(super) const MIN_HEADER_S: i64 = 1;

/// In nanoseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Modified(i128);

impl Modified {
    pub fn new(seconds: i64, nanoseconds: i64) -> Self {
        Self(i128::from(seconds) * NS_PER_S + i128::from(nanoseconds))
    }

    pub fn from_ns(nanoseconds: u64) -> Self {
        Self(nanoseconds.into())
    }

    pub(super) fn of_file(metadata: &Metadata) -> Self {
        Self::new(metadata.mtime(), metadata.mtime_nsec())
    }

    /// `None`: the archive does not have it.
    pub fn of_entry(entry: &mut Entry<'_, impl Read>) -> io::Result<Option<Self>> {
        let mut records = entry.pax_extensions()?.into_iter().flatten().flatten();
        let record = records.find(|record| record.key() == Ok(PAX_KEY));
        if let Some(exact) = record.and_then(|record| Self::parse(record.value().ok()?)) {
            return Ok(Some(exact));
        }
        let seconds = entry.header().mtime().ok().and_then(|seconds| i64::try_from(seconds).ok());
        Ok(seconds.filter(|seconds| *seconds > MIN_HEADER_S).map(|seconds| Self::new(seconds, 0)))
    }

    /// Adds it for the next entry, unless that entry's header can hold it.
    pub(super) fn append_to(self, archive: &mut Builder<impl Write>) -> io::Result<()> {
        if self.0 % NS_PER_S == 0 && self.0 / NS_PER_S > MIN_HEADER_S.into() {
            return Ok(());
        }
        archive.append_pax_extensions([(PAX_KEY, self.to_decimal().as_bytes())])
    }

    /// Sets it, and follows no link at the end of `path`.
    pub(crate) fn apply(self, path: &Path) -> io::Result<()> {
        let time =
            TimeSpec::new(self.0.div_euclid(NS_PER_S) as i64, self.0.rem_euclid(NS_PER_S) as i64);
        Ok(utimensat(
            AT_FDCWD,
            path,
            &TimeSpec::UTIME_OMIT,
            &time,
            UtimensatFlags::NoFollowSymlink,
        )?)
    }

    fn to_decimal(self) -> String {
        let sign = if self.0 < 0 { "-" } else { "" };
        format!("{sign}{}.{:09}", self.0.abs() / NS_PER_S, self.0.abs() % NS_PER_S)
    }

    fn parse(decimal: &str) -> Option<Self> {
        let (whole, fraction) = decimal.split_once('.').unwrap_or((decimal, ""));
        let seconds: i64 = whole.parse().ok()?;
        let nanoseconds = i64::from(format!("{fraction:0<9.9}").parse::<u32>().ok()?);
        Some(Self::new(seconds, if whole.starts_with('-') { -nanoseconds } else { nanoseconds }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_decimal_seconds_also_before_1970() {
        for (seconds, nanoseconds, decimal) in
            [(5, 7, "5.000000007"), (0, 0, "0.000000000"), (-1, 750_000_000, "-0.250000000")]
        {
            let time = Modified::new(seconds, nanoseconds);
            assert_eq!(time.to_decimal(), decimal);
            assert_eq!(Modified::parse(decimal), Some(time));
        }
        assert_eq!(Modified::parse("5.5"), Some(Modified::new(5, 500_000_000)));
        assert_eq!(Modified::parse("5.0000000019"), Some(Modified::new(5, 1)));
        assert_eq!(Modified::parse("soon"), None);
    }
}
