//! What a task's stderr gets of the commands of its checks. They run every few seconds, so only the first
//! failure after a success is written.

use std::io::Write as _;

use crate::outputs::Output;

/// Maximum output that is kept of one run.
pub const MAX_CHECK_OUTPUT_BYTES: usize = 4 << 10;

/// The log of one check.
#[derive(Debug, Default)]
pub struct CheckLog {
    /// Whether a failure was written since the last success.
    has_reported: bool,
}

impl CheckLog {
    /// Takes the result and the output of a run.
    pub fn record(&mut self, is_success: bool, output: &[u8], mut stderr: &Output) {
        if let Some(entry) = self.entry(is_success, output) {
            // A full disk loses output, and nothing else.
            let _ = stderr.write_all(&entry);
        }
    }

    fn entry(&mut self, is_success: bool, output: &[u8]) -> Option<Vec<u8>> {
        self.has_reported &= !is_success;
        let output = output.trim_ascii();
        if is_success || self.has_reported || output.is_empty() {
            return None;
        }
        self.has_reported = true;
        Some([b"headroom: health check failed: ", output, b"\n"].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_failure_in_a_row_is_written() {
        let mut log = CheckLog::default();
        let runs =
            [(true, "a"), (false, ""), (false, "b\n"), (false, "c"), (true, "d"), (false, "e")];
        let entries = runs.iter().filter_map(|(passed, text)| log.entry(*passed, text.as_bytes()));
        assert_eq!(
            String::from_utf8_lossy(&entries.flatten().collect::<Vec<_>>()),
            "headroom: health check failed: b\nheadroom: health check failed: e\n"
        );
    }
}
