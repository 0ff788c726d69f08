//! The lines by which every suite reports what it has run, and by which `cargo xtask release` counts that.

use serde::{Deserialize, Serialize};

const PASSED: &str = " tests passed, ";
const SKIPPED: &str = " were skipped";

/// A suite may print several of these lines. Each skip also has a line that begins with `skipped`, with its reason.
pub(crate) fn print(passed: usize, skipped: usize) {
    println!("\n{passed}{PASSED}{skipped}{SKIPPED}");
}

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tally {
    pub(crate) passed: usize,
    pub(crate) skipped: usize,
    pub(crate) reasons: Vec<String>,
}

impl Tally {
    pub(crate) fn of(log: &str) -> Self {
        let mut tally = Self::default();
        for line in log.lines() {
            if let Some((passed, skipped)) =
                line.strip_suffix(SKIPPED).and_then(|it| it.split_once(PASSED))
            {
                tally.passed += passed.parse().unwrap_or(0);
                tally.skipped += skipped.parse().unwrap_or(0);
            } else if let Some(reason) = line.strip_prefix("skipped") {
                tally.reasons.push(reason.trim_start_matches([':', ' ']).to_owned());
            }
        }
        tally
    }
}
