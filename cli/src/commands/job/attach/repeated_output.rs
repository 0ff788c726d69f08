//! After an interruption, the next attempt writes its standard output from the beginning. A pipe must get each
//! byte once, and cannot take back what it has.

use crc32fast::Hasher;

/// What all attempts of a task have written together.
#[derive(Debug, Default)]
pub(super) struct Written {
    pub(super) bytes: usize,
    checksum: u32,
}

/// The position of one attempt in the output that it shares with the interrupted ones before it.
#[derive(Debug, Default)]
pub(super) struct Position {
    bytes: usize,
    hasher: Hasher,
    differs: bool,
}

impl Position {
    /// Takes the attempt's next bytes, and returns those that no attempt has written yet.
    pub(super) fn advance<'a>(&mut self, written: &mut Written, data: &'a [u8]) -> &'a [u8] {
        let (repeated, new) = data.split_at((written.bytes - self.bytes).min(data.len()));
        self.hasher.update(repeated);
        self.bytes += repeated.len();
        if self.bytes == written.bytes {
            self.differs |= self.hasher.clone().finalize() != written.checksum;
            self.hasher.update(new);
            self.bytes += new.len();
            *written = Written { bytes: self.bytes, checksum: self.hasher.clone().finalize() };
        }
        new
    }

    /// Whether what was written is exactly this attempt's output so far.
    pub(super) const fn has_written_own_output(&self, written: &Written) -> bool {
        !self.differs && self.bytes == written.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What is written of two attempts, and whether that is the second one's output.
    fn written(first: &str, second: &[&str]) -> (String, bool) {
        let mut written = Written::default();
        let mut all = Position::default().advance(&mut written, first.as_bytes()).to_vec();
        let mut position = Position::default();
        for piece in second {
            all.extend(position.advance(&mut written, piece.as_bytes()));
        }
        (String::from_utf8(all).unwrap(), position.has_written_own_output(&written))
    }

    #[test]
    fn what_an_attempt_repeats_is_written_once() {
        assert_eq!(written("123", &["12", "345", "6"]), ("123456".into(), true));
        assert_eq!(written("123", &["123"]), ("123".into(), true));
        assert_eq!(written("", &["12"]), ("12".into(), true));
    }

    #[test]
    fn an_attempt_that_writes_other_or_fewer_bytes_is_noticed() {
        assert_eq!(written("123", &["1x", "345"]), ("12345".into(), false));
        assert_eq!(written("123", &["12"]), ("123".into(), false));
    }
}
