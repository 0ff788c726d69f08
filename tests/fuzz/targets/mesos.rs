//! What frameworks, executors and operators of Mesos send: JSON and protobuf.
#![no_main]

use headroom_proto::mesos::{
    format::Format,
    json::{self, Kind},
    v1::{agent, executor, master, scheduler},
    wire,
};
use libfuzzer_sys::fuzz_target;
use prost::{Message, Name};

fuzz_target!(|bytes: &[u8]| {
    let Some((kind, bytes)) = bytes.split_first() else { return };
    match kind % 7 {
        0 => as_json::<scheduler::Call>(bytes),
        1 => as_protobuf::<scheduler::Call>(bytes),
        2 => as_json::<executor::Call>(bytes),
        3 => as_protobuf::<executor::Call>(bytes),
        4 => as_json::<master::Call>(bytes),
        5 => as_json::<agent::Call>(bytes),
        _ => as_header(bytes),
    }
});

/// What was understood is written so that it is understood again.
fn as_json<M: Kind<Value = M>>(bytes: &[u8]) {
    if let Ok(message) = json::from_slice::<M>(bytes) {
        let text = json::to_string(&message);
        let again = json::from_slice::<M>(text.as_bytes()).expect("own text");
        assert_eq!(json::to_string(&again), text);
    }
}

fn as_protobuf<M: Message + Name + Default + Kind<Value = M>>(bytes: &[u8]) {
    if let Ok(message) = wire::decode::<M>(bytes) {
        let _ = json::to_string(&message);
    }
}

fn as_header(bytes: &[u8]) {
    if let Ok(text) = str::from_utf8(bytes) {
        let _ = (Format::from_content_type(Some(text)), Format::from_accept([text]));
    }
}
