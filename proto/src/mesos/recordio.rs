//! RecordIO, the framing of Mesos' event streams: each record is its length in decimal digits, a
//! line feed, and the bytes.

/// Encodes `body` as one record. An empty body yields no record, because readers reject length 0.
#[must_use]
pub fn encode(body: &[u8]) -> Vec<u8> {
    if body.is_empty() {
        return Vec::new();
    }
    let mut record = body.len().to_string().into_bytes();
    record.reserve_exact(1 + body.len());
    record.push(b'\n');
    record.extend_from_slice(body);
    record
}

/// Takes the first record out of what a client has received, if that is complete. Both daemons only write
/// records, so this serves their tests and benchmarks.
pub fn take(received: &mut Vec<u8>) -> Option<Vec<u8>> {
    let digits = received.iter().position(|byte| *byte == b'\n')?;
    let length: usize = str::from_utf8(&received[..digits]).ok()?.parse().ok()?;
    let end = length.checked_add(digits + 1).filter(|end| *end <= received.len())?;
    Some(received.drain(..end).skip(digits + 1).collect())
}
