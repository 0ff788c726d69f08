//! The versions of Hadoop and Java that fit each other.

use std::ops::RangeInclusive;

/// The version of Hadoop that is fetched. 3.4.3 lacks the examples on Maven Central.
pub(crate) const HADOOP: &str = "3.4.2";
/// Hadoop 3.4 uses the security manager, which Java 24 removed. Older ones lack `--add-opens`.
pub(crate) const JAVA: RangeInclusive<u32> = 11..=23;
