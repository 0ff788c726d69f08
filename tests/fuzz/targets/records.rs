//! The records of a registry: somebody may have edited a copy. What is read is restored, as an
//! allocator does when it starts.
#![no_main]

use headroom_allocator_core::{
    epoch::Epoch,
    machine::{Machine, Settings},
    record::Record,
};
use headroom_types::time::Time;
use libfuzzer_sys::fuzz_target;

// Each line is a key, a space and its value.
fuzz_target!(|text: &str| {
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    let records = lines.map(|(key, value)| Record::read(key, value.as_bytes()));
    if let Ok(records) = records.collect::<Result<Vec<_>, _>>() {
        let mut machine = Machine::new(Settings::default(), Epoch::from(1));
        let _ = machine.restore(Time::ZERO, records);
    }
});
