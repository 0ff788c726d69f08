//! The last lines of an output.

use std::collections::VecDeque;

/// Maximum size of the lines that `--tail` keeps in memory.
const TAIL_BYTES: usize = 64 << 20;

/// The last lines of an output that is read from its beginning.
pub(crate) struct Tail {
    wanted: usize,
    /// Complete lines, and possibly an incomplete last one.
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
}

impl Tail {
    pub(crate) fn new(wanted: u32) -> Self {
        Tail { wanted: wanted as usize, lines: VecDeque::new(), bytes: 0 }
    }

    pub(crate) fn push(&mut self, data: &[u8]) {
        for part in data.split_inclusive(|&byte| byte == b'\n') {
            match self.lines.back_mut() {
                Some(last) if !last.ends_with(b"\n") => last.extend_from_slice(part),
                _ => self.lines.push_back(part.to_vec()),
            }
            self.bytes += part.len();
            while self.lines.len() > self.wanted || self.bytes > TAIL_BYTES {
                match self.lines.pop_front() {
                    Some(line) => self.bytes -= line.len(),
                    None => break,
                }
            }
        }
    }

    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.lines.into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn tail(wanted: u32, pieces: &[&str]) -> String {
        let mut tail = Tail::new(wanted);
        pieces.iter().for_each(|piece| tail.push(piece.as_bytes()));
        String::from_utf8(tail.into_bytes()).expect("utf-8")
    }

    #[test]
    fn the_last_lines_though_cut_into_pieces() {
        assert_eq!(tail(2, &["a\nb\nc\n"]), "b\nc\n");
        assert_eq!(tail(2, &["a\nb", "b\nc"]), "bb\nc");
        assert_eq!(tail(0, &["a\nb"]), "");
        assert_eq!(tail(9, &["a\n", "", "b"]), "a\nb");
    }

    proptest! {
        #[test]
        fn as_the_lines_of_the_whole(text in "[ab\n]{0,40}", wanted in 0_u32..6, cut in 0_usize..40) {
            let (first, second) = text.split_at(cut.min(text.len()));
            let lines: Vec<&str> = text.split_inclusive('\n').collect();
            let want = lines[lines.len().saturating_sub(wanted as usize)..].concat();
            prop_assert_eq!(tail(wanted, &[first, second]), want);
        }
    }
}
