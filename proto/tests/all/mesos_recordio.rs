//! Tests RecordIO.

use headroom_proto::mesos::recordio::{encode, take};

#[test]
fn a_record_is_its_length_a_line_feed_and_its_bytes() {
    assert_eq!(encode(b"{\"type\":\"HEARTBEAT\"}"), b"20\n{\"type\":\"HEARTBEAT\"}");
    assert_eq!(encode(b""), b"", "no record is empty");
}

#[test]
fn the_stream_may_arrive_in_any_pieces() {
    let stream = include_bytes!("../corpus/records");
    for size in 1..=stream.len() {
        let (mut received, mut records) = (Vec::new(), Vec::new());
        for piece in stream.chunks(size) {
            received.extend(piece);
            records.extend(std::iter::from_fn(|| take(&mut received)));
        }
        assert_eq!(records, [&b"{\"a\":"[..], b"{}", b"{\"type\":\"HEARTBEAT\"}"]);
    }
}
