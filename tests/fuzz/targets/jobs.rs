//! The notations in a job's description: array indices, schedules, placeholders and the names of images.
#![no_main]

use headroom_jobs::{rows, schedule::Schedule};
use headroom_proto::images::{Reference, key_of};
use headroom_types::indices::{Indices, MAX_TASKS};
use libfuzzer_sys::fuzz_target;

const NOW_MS: u64 = 1_800_000_000_000;

fuzz_target!(|text: &str| {
    for line in text.lines().take(4) {
        if let Ok((indices, _)) = Indices::parse(line) {
            assert!((1..=MAX_TASKS).contains(&indices.count()));
            let last = indices.count() - 1;
            assert_eq!(indices.get(last).and_then(|index| indices.position(index)), Some(last));
        }
        if let Ok(schedule) = Schedule::new(line, "Europe/Berlin") {
            assert!(schedule.next_ms(NOW_MS).is_none_or(|next_ms| next_ms > NOW_MS));
        }
        let _ = (line.parse::<Reference>(), key_of(line));
        let columns = ["a".to_owned(), "b".to_owned()];
        let _ = (rows::argument(line, &columns, text), rows::glob(line, &columns, text));
    }
});
