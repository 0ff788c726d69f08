//! Prints the result of each test, and sums them up.

use std::fs;

use anyhow::{Result, ensure};

use crate::{tally, workspace};

/// In the target directory.
const TIMES: &str = "test-times.tsv";

#[derive(Default)]
pub(super) struct Outcome {
    pub(super) has_succeeded: bool,
    pub(super) output: String,
    pub(super) wall_s: f64,
    /// With all processes that the test has started.
    pub(super) cpu_s: Option<f64>,
}

#[derive(Default)]
pub(super) struct Report {
    shows_output: bool,
    passed: usize,
    skipped: usize,
    /// They are repeated at the end, because CI may keep only the end of a log.
    failures: Vec<String>,
    times: String,
}

impl Report {
    pub(super) fn new(shows_output: bool) -> Self {
        Self { shows_output, times: "wall_s\tcpu_s\ttest\n".to_owned(), ..Self::default() }
    }

    pub(super) fn add(&mut self, name: &str, outcome: &Outcome) {
        let Outcome { has_succeeded, output, wall_s, cpu_s } = outcome;
        self.times += &format!("{wall_s:.2}\t{:.2}\t{name}\n", cpu_s.unwrap_or(f64::NAN));
        // A binary also exits with 0 if no test has that name, or if the test calls `exit`.
        if !has_succeeded || !output.contains("test result: ok. 1 passed") {
            println!("test {name} ... FAILED\n{output}");
            self.failures.push(format!("{name}: {:.1000}", cause(output)));
        } else if let Some(reason) = output.lines().find_map(|it| it.strip_prefix("skipped: ")) {
            println!("skipped {name}: {reason}");
            self.skipped += 1;
        } else {
            println!(
                "test {name} ... ok{}",
                if self.shows_output { output.trim_end() } else { "" }
            );
            self.passed += 1;
        }
    }

    pub(super) fn finish(self) -> Result<()> {
        tally::print(self.passed, self.skipped);
        fs::write(workspace::target().join(TIMES), self.times)?;
        ensure!(self.failures.is_empty(), "these tests failed:\n  {}", self.failures.join("\n  "));
        Ok(())
    }
}

/// The first panic with the first line of its message, or else the last line.
fn cause(output: &str) -> String {
    match output.split_once(" panicked at ") {
        Some((_, panic)) => Vec::from_iter(panic.lines().take(2)).join(" "),
        None => output.lines().last().unwrap_or_default().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_test_that_ran_to_its_end_has_passed() {
        let mut report = Report::default();
        for (name, has_succeeded, output) in [
            ("a", true, "a panicked at a.rs:\nexpected\ntest result: ok. 1 passed"),
            ("b", false, "b panicked at b.rs:\nwrong\nmore"),
            ("c", true, "skipped: needs root\ntest result: ok. 1 passed"),
            ("d", true, "test result: ok. 0 passed"),
            ("e", false, "running\ntimed out"),
        ] {
            report
                .add(name, &Outcome { has_succeeded, output: output.into(), ..Outcome::default() });
        }
        assert_eq!((report.passed, report.skipped), (1, 1));
        assert_eq!(
            report.failures,
            ["b: b.rs: wrong", "d: test result: ok. 0 passed", "e: timed out"]
        );
    }
}
