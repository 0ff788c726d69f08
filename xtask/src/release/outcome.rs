//! Whether a suite has passed, and the table of all.

use serde::{Deserialize, Serialize};

use crate::tally::Tally;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Outcome {
    /// Identifies the sources and packages that it has run with.
    pub(super) subject: String,
    pub(super) has_succeeded: bool,
    pub(super) tally: Tally,
    pub(super) duration_s: u64,
}

impl Outcome {
    pub(super) fn failure(&self) -> Option<&'static str> {
        match self.tally {
            _ if !self.has_succeeded => Some("FAILED"),
            Tally { passed: 0, .. } => Some("FAILED: it ran no test"),
            Tally { skipped, ref reasons, .. } if reasons.len() < skipped => {
                Some("FAILED: a skip has no reason")
            }
            Tally { .. } => None,
        }
    }
}

pub(super) fn row(name: &str, outcome: Option<&Outcome>) -> String {
    let Some(outcome) = outcome else {
        return format!("{name:<40}skipped: --only leaves it out");
    };
    let Tally { passed, skipped, .. } = outcome.tally;
    format!(
        "{name:<14}{passed:>8}{skipped:>8}{:>8}  {}",
        outcome.duration_s,
        outcome.failure().unwrap_or("passed")
    )
}

pub(super) fn table(outcomes: &[(&str, Option<Outcome>)]) -> String {
    let mut lines = Vec::new();
    for (name, outcome) in outcomes {
        let reasons = outcome.iter().flat_map(|outcome| &outcome.tally.reasons);
        lines.extend(reasons.map(|reason| format!("{name} skipped {reason}")));
    }
    lines.push("\nsuite           passed skipped seconds  result".to_owned());
    lines.extend(outcomes.iter().map(|(name, outcome)| row(name, outcome.as_ref())));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(has_succeeded: bool, log: &str) -> Outcome {
        Outcome { subject: String::new(), has_succeeded, tally: Tally::of(log), duration_s: 7 }
    }

    #[test]
    fn a_suite_passes_only_with_a_test_and_a_reason_for_each_skip() {
        let good =
            "2 tests passed, 0 were skipped\nskipped a: no GPU\n1 tests passed, 1 were skipped";
        let table = table(&[("gpus", Some(outcome(true, good)))]);
        assert!(
            table.starts_with("gpus skipped a: no GPU")
                && table.ends_with("3       1       7  passed"),
            "{table}"
        );
        assert!(outcome(false, good).failure().is_some());
        for log in [
            "",
            "skipped: no qemu",
            "skipped a: b\n0 tests passed, 1 were skipped",
            "1 tests passed, 1 were skipped",
        ] {
            assert!(outcome(true, log).failure().is_some(), "{log}");
        }
    }
}
