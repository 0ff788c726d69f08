//! Text from the cluster that commands print.

/// A user's text without the characters that control a terminal or turn the direction of a line.
#[must_use]
pub fn clean(text: &str) -> String {
    let is_bidi = |c| matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    text.replace(|c: char| c.is_control() || is_bidi(c), " ")
}
