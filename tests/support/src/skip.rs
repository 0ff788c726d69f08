//! Rust's test harness cannot skip a test while it runs: one that returns early has passed. `skip!` makes that
//! visible, and an error in continuous integration.

use std::{env, io, io::Write as _, thread};

/// If this variable is set, a skip fails its test unless `allowed-skips.txt` has its reason.
const STRICT: &str = "HEADROOM_TEST_STRICT";
/// `cargo xtask` sets this variable, and reports skips itself.
const XTASK: &str = "HEADROOM_TEST_PROGRAMS";
const ALLOWED: &str = include_str!("../allowed-skips.txt");

/// Reports why the current test, or the rest of it, does not run. The caller returns.
#[macro_export]
macro_rules! skip {
    ($($reason:tt)+) => { $crate::report_skip(&format!($($reason)+)) };
}

#[doc(hidden)]
pub fn report_skip(reason: &str) {
    assert!(
        env::var_os(STRICT).is_none() || is_allowed(reason),
        "this test would be skipped, and tests/support/allowed-skips.txt lacks the reason: {reason}"
    );
    println!("skipped: {reason}");
    if env::var_os(XTASK).is_none() {
        // Unlike `eprintln!`, this is not captured.
        let line = format!("skipped {}: {reason}\n", thread::current().name().unwrap_or("a test"));
        let _ = io::stderr().write_all(line.as_bytes());
    }
}

fn is_allowed(reason: &str) -> bool {
    let mut allowed = ALLOWED.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    allowed.any(|line| reason.contains(line))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_tool_or_right_is_no_allowed_reason() {
        assert!(is_allowed("set HEADROOM_TRACES to the folder with the traces"));
        for reason in ["needs root", "ZooKeeper is not installed", "this kernel has no BTF", ""] {
            assert!(!is_allowed(reason), "{reason}");
        }
    }
}
