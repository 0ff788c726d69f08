//! Rules of the `/files` endpoints, which master and agent share (Mesos: src/files/files.cpp).

/// `/files/read` returns at most this much at once (16 pages).
pub const MAX_READ_BYTES: u64 = 16 * 4_096;
/// The error for a request without a path.
pub const NO_PATH: &str = "Expecting 'path=value' in query.";

/// Parses the query parameter `what`. `None` if it is missing or -1.
///
/// # Errors
/// The parameter is not a number, or is negative. The message is worded as in Mesos.
pub fn parse_number(what: &str, text: Option<&str>) -> Result<Option<u64>, String> {
    let Some(text) = text else { return Ok(None) };
    let number: i64 = text
        .parse()
        .map_err(|_| format!("Failed to parse {what}: Failed to convert '{text}' to number."))?;
    match number {
        -1 => Ok(None),
        ..-1 => Err(format!("Negative {what} provided: {number}.")),
        _ => Ok(Some(number.unsigned_abs())),
    }
}

/// Converts bytes read at `offset` from a file of `size` to text. A character that the chunk cuts
/// in two is left for the next chunk.
#[must_use]
pub fn text_chunk(mut data: Vec<u8>, offset: u64, size: u64) -> String {
    if offset + (data.len() as u64) < size
        && let Err(error) = std::str::from_utf8(&data)
        && error.error_len().is_none()
        && error.valid_up_to() > 0
    {
        data.truncate(error.valid_up_to());
    }
    String::from_utf8(data)
        .unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned())
}

/// Replaces all characters that are not allowed in an HTTP header.
#[must_use]
pub fn header_safe_name(name: &str) -> String {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-+".contains(c);
    name.chars().map(|c| if is_allowed(c) { c } else { '_' }).collect()
}
