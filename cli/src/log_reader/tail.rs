//! The last lines of an output.

use std::collections::VecDeque;

use super::{Gap, Piece};

/// Maximum size of the lines that `--tail` keeps in memory.
const TAIL_BYTES: usize = 64 << 20;

/// The last lines of an output that is read from its beginning.
pub(crate) struct Tail {
    wanted: usize,
    /// Complete lines, and possibly an incomplete last one.
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// Of all pieces.
    gap: Gap,
    /// How many of `lines` begin before the last skipped output or right after it, where one may be cut.
    lines_up_to_gap: usize,
}

impl Tail {
    pub(crate) fn new(wanted: u32) -> Self {
        Tail {
            wanted: wanted as usize,
            lines: VecDeque::new(),
            bytes: 0,
            gap: Gap::default(),
            lines_up_to_gap: 0,
        }
    }

    pub(crate) fn push(&mut self, piece: &Piece) {
        self.gap.skipped_bytes += piece.gap.skipped_bytes;
        self.gap.unwritten_bytes += piece.gap.unwritten_bytes;
        if piece.gap.skipped_bytes > 0 {
            let begins_line = self.lines.back().is_none_or(|last| last.ends_with(b"\n"));
            self.lines_up_to_gap = self.lines.len() + usize::from(begins_line);
        }
        self.push_data(&piece.data);
    }

    fn push_data(&mut self, data: &[u8]) {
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
                self.lines_up_to_gap = self.lines_up_to_gap.saturating_sub(1);
            }
        }
    }

    /// The lines, with the gap that may be among them.
    pub(crate) fn into_piece(self) -> Piece {
        let gap = match (self.wanted, self.lines_up_to_gap) {
            (0, _) => Gap::default(),
            (_, 0) => Gap { skipped_bytes: 0, ..self.gap },
            _ => self.gap,
        };
        Piece {
            data: self.lines.into_iter().flatten().collect(),
            gap,
            caught_up: true,
            ended: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn tail(wanted: u32, pieces: &[&str]) -> String {
        let mut tail = Tail::new(wanted);
        pieces.iter().for_each(|piece| tail.push_data(piece.as_bytes()));
        String::from_utf8(tail.into_piece().data).expect("utf-8")
    }

    #[test]
    fn the_last_lines_though_cut_into_pieces() {
        assert_eq!(tail(2, &["a\nb\nc\n"]), "b\nc\n");
        assert_eq!(tail(2, &["a\nb", "b\nc"]), "bb\nc");
        assert_eq!(tail(0, &["a\nb"]), "");
        assert_eq!(tail(9, &["a\n", "", "b"]), "a\nb");
    }

    #[test]
    fn a_gap_counts_only_if_a_wanted_line_may_be_cut() {
        let gap = Gap { skipped_bytes: 7, unwritten_bytes: 0 };
        let missing = |wanted| {
            let mut tail = Tail::new(wanted);
            tail.push(&Piece { data: b"cut\nb\nc\n".into(), gap, caught_up: true, ended: false });
            tail.into_piece().gap.bytes()
        };
        assert_eq!([0, 2, 3, 9].map(missing), [0, 0, 7, 7]);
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
