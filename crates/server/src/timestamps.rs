//! The times before the lines of a task's output, as `headroom logs --timestamps` shows them.

use std::{
    io::Write as _,
    time::{Duration, SystemTime},
};

/// Puts its time before each line of `data`, which is at `offset`; `-` if that is unknown. Stops after the line
/// that brings the text to `max_bytes`. Returns the text, and how much of `data` it has. `find`: the
/// time of the byte at an offset, and the offset up to which that holds.
pub fn stamp(
    find: impl Fn(u64) -> (Option<u64>, u64),
    (offset, data): (u64, &[u8]),
    begins_line: bool,
    max_bytes: usize,
) -> (Vec<u8>, usize) {
    let (mut text, mut used, mut stamp, mut until) = (Vec::new(), 0, String::new(), 0);
    for line in data.split_inclusive(|byte| *byte == b'\n') {
        if offset + used as u64 >= until {
            let (unix_ms, end) = find(offset + used as u64);
            let time = unix_ms.map(|ms| SystemTime::UNIX_EPOCH + Duration::from_millis(ms));
            stamp = time.map_or("-".into(), |it| humantime::format_rfc3339_millis(it).to_string());
            until = end;
        }
        if used > 0 || begins_line {
            let _ = write!(text, "{stamp} ");
        }
        text.extend_from_slice(line);
        used += line.len();
        if text.len() >= max_bytes {
            break;
        }
    }
    (text, used)
}
