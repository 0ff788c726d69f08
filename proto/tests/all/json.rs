use headroom_proto::json::query_value;
use headroom_proto::v1::{ListEventsRequest, ListJobsRequest};
use serde_json::json;

#[test]
fn a_query_parameter_is_read_by_the_type_of_its_field() {
    for (name, text, value) in [
        ("all", "", json!(true)),
        ("all", "0", json!(false)),
        ("kinds", "cron,JOB_KIND_ARRAY", json!(["JOB_KIND_CRON", "JOB_KIND_ARRAY"])),
        ("numbers", "1,2", json!(["1", "2"])),
        ("search", "a,b", json!("a,b")),
        ("unknown", "0", json!("0")),
    ] {
        assert_eq!(query_value::<ListJobsRequest>(name, text), value, "{name}={text}");
    }
    assert_eq!(query_value::<ListEventsRequest>("kinds", "job,node"), json!(["job", "node"]));
}
