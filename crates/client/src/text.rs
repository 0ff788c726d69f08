//! Text from the cluster that commands print.

use headroom_proto::{images::LAST_USED_IMAGE, v1::JobRecord};

/// A user's text without the characters that control a terminal or turn the direction of a line.
#[must_use]
pub fn clean(text: &str) -> String {
    let is_bidi = |c| matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    text.replace(|c: char| c.is_control() || is_bidi(c), " ")
}

/// Takes the lines that only the answer to a submission has.
pub fn take_image_warnings(job: &mut JobRecord) -> Vec<String> {
    let warnings = job.input_warnings.extract_if(.., |it| it.contains(LAST_USED_IMAGE));
    warnings.map(|warning| format!("headroom: {}", clean(&warning))).collect()
}
