//! Records of format 8, as that release wrote them.

use super::*;
use crate::{results::ResultState, verdict::Failure, verdict::Verdict};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    task_status::TaskState,
};
use serde_json::{Value, json};

fn attempt(task_id: &str, state: TaskState, results: &Value) -> Value {
    let mut attempt = json!(Attempt {
        handle: Some(TaskHandle::from_number(7)),
        agent: Some(AgentId::from_number(1)),
        container_id: "c".to_owned(),
        exit_code: Some(i32::from(state != TaskState::Finished)),
        ..Attempt::new(task_id.to_owned(), FrameworkId::from_number(2), state, 1_000)
    });
    attempt["stored"] = json!({ "results": results });
    attempt
}

fn migrated(records: &[(&str, Value)]) -> BTreeMap<u64, Job> {
    let record = |(key, value): &(&str, Value)| {
        Record::Job((*key).to_owned(), Some(value.to_string().into()))
    };
    let mut records: Vec<_> = records.iter().map(record).collect();
    // The last record of a key counts.
    records.extend(changes(&records, 500).expect("the records are whole"));
    read_jobs(&records).expect("the migrated records are whole")
}

#[test]
fn attempts_get_verdicts_and_their_results_get_records() {
    let stored = json!({ "In": [{ "path": "out", "id": "abc", "bytes": 3 }] });
    let attempts =
        [attempt("a", TaskState::Finished, &stored), attempt("b", TaskState::Failed, &Value::Null)];
    let header = json!({ "number": 1, "summary": { "outputs": ["out", "none"] } });
    let jobs = migrated(&[("job/1", header), ("job_attempts/1-0", json!(attempts))]);
    let job = &jobs[&1];
    assert_eq!(job.attempts.last_of("a").map(|it| it.verdict), Some(Verdict::Succeeded));
    assert_eq!(
        job.attempts.last_of("b").map(|it| it.verdict),
        Some(Verdict::Failed(Failure::ExitCode))
    );
    let result = job.results.find("a", None).expect("a result");
    let states: Vec<_> = result.outputs.iter().map(|it| it.state()).collect();
    assert_eq!(states, [ResultState::Stored, ResultState::Absent]);
    assert_eq!((result.until_ms, job.results.count()), (1_500, 1));
}

#[test]
fn the_sources_in_a_specification_become_dependencies() {
    let waits_for = json!([{ "number": 1, "any_result": true }]);
    let jobs = migrated(&[
        ("job/1", json!({ "number": 1 })),
        ("job/2", json!({ "number": 2, "summary": { "name": "second" } })),
        ("job/3", json!({ "number": 3, "waits_for": waits_for })),
        (
            "job_spec/3-0",
            json!(json!({ "tasks": [TaskSpec::default()], "inputs_from": [1, 2] }).to_string()),
        ),
    ]);
    let sources: Vec<_> =
        jobs[&3].sources().map(|it| (it.number, it.any_result, &*it.name)).collect();
    assert_eq!(sources, [(1, true, ""), (2, false, "second")]);
}
