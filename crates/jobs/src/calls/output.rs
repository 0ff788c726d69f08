//! The last output of a pool's workers. Their logs have all of it.

use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

const MAX_OUTPUT_BYTES: usize = 1 << 20;
const ENTRY_BYTES: usize = 64;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Text {
    /// The client knows the names.
    pub stream: String,
    pub text: String,
}

impl Text {
    const fn bytes(&self) -> usize {
        ENTRY_BYTES + self.stream.len() + self.text.len()
    }
}

#[derive(Debug, Default)]
pub struct Output {
    texts: VecDeque<Text>,
    dropped: u64,
    bytes: usize,
}

impl Output {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Without room, it does not grow.
    pub(super) fn add(&mut self, texts: Vec<Text>, has_room: bool) {
        let max_bytes = if has_room { MAX_OUTPUT_BYTES } else { self.bytes };
        self.bytes += texts.iter().map(Text::bytes).sum::<usize>();
        self.texts.extend(texts);
        while self.bytes > max_bytes
            && let Some(oldest) = self.texts.pop_front()
        {
            self.bytes -= oldest.bytes();
            self.dropped += 1;
        }
    }

    /// The cursor after all that there is.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.dropped + self.texts.len() as u64
    }

    /// What follows the cursor, and whether some of that is missing.
    #[must_use]
    pub fn read(&self, cursor: u64) -> (Vec<Text>, bool) {
        let known = usize::try_from(cursor.saturating_sub(self.dropped)).unwrap_or(usize::MAX);
        (self.texts.iter().skip(known).cloned().collect(), cursor < self.dropped)
    }
}
