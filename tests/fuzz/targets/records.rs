//! The records of a registry: somebody may have edited a copy. What is read is restored, as an
//! allocator does when it starts.
#![no_main]

use headroom_allocator_core::{
    epoch::Epoch,
    machine::{Machine, Settings},
    record::{Version, read_all},
    time::Time,
};
use libfuzzer_sys::fuzz_target;
use std::collections::BTreeMap;

/// Each line is a key, a space and its value.
fn values(text: &str) -> BTreeMap<String, Vec<u8>> {
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    lines.map(|(key, value)| (key.to_owned(), value.as_bytes().to_vec())).collect()
}

fuzz_target!(|text: &str| {
    if let Ok((records, newer)) = read_all(Version::OWN, &values(text)) {
        let _ = newer.to_string();
        let mut machine = Machine::new(Settings::default(), Epoch::from(1));
        let _ = machine.restore(Time::ZERO, records);
    }
});
