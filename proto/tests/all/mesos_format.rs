use headroom_proto::mesos::format::{ContentTypeError, Format, NotAcceptable};

#[test]
fn json_is_preferred() {
    let selected = |accept: &[&'static str]| Format::from_accept(accept.iter().copied());
    assert_eq!(selected(&[]), Ok(Format::Json));
    assert_eq!(selected(&["*/*"]), Ok(Format::Json));
    assert_eq!(selected(&["application/x-protobuf, application/json"]), Ok(Format::Json));
    assert_eq!(selected(&["application/x-protobuf;q=1"]), Ok(Format::Protobuf));
    assert_eq!(selected(&["text/html"]), Err(NotAcceptable));
}

#[test]
fn a_content_type_with_parameters_is_unsupported() {
    assert_eq!(Format::from_content_type(Some("application/json")), Ok(Format::Json));
    assert_eq!(Format::from_content_type(None), Err(ContentTypeError::Missing));
    let charset = Format::from_content_type(Some("application/json; charset=utf-8"));
    assert!(charset.is_err_and(|error| error.to_string().contains("charset=utf-8")));
}
