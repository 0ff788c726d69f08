use headroom_proto::mesos::files::{parse_number, text_chunk};

#[test]
fn invalid_numbers_are_reported_as_in_mesos() {
    assert_eq!(parse_number("offset", None), Ok(None));
    assert_eq!(parse_number("offset", Some("-1")), Ok(None));
    assert_eq!(parse_number("length", Some("7")), Ok(Some(7)));
    let negative = parse_number("offset", Some("-2")).unwrap_err();
    assert_eq!(negative, "Negative offset provided: -2.");
    assert!(parse_number("length", Some("x")).unwrap_err().starts_with("Failed to parse length: "));
}

#[test]
fn chunks_end_between_characters_and_invalid_bytes_are_replaced() {
    let euro = "a€".as_bytes();
    assert_eq!(text_chunk(euro[..3].to_vec(), 0, 4), "a");
    assert_eq!(text_chunk(euro.to_vec(), 0, 4), "a€");
    assert_eq!(text_chunk(vec![0xff, b'a'], 0, 9), "\u{fffd}a");
    // A chunk with only the start of a character is returned, so that the reader makes
    // progress.
    assert_eq!(text_chunk(vec![0xe2], 0, 9), "\u{fffd}");
}
