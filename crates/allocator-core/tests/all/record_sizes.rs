//! Records are small enough for every registry: a commit that fails would disconnect everybody.

use crate::support::{Cluster, hello, info};
use headroom_allocator_core::{
    command::Command,
    effect::Effect,
    machine::{Machine, Refusal, Settings},
    maintenance::{MachineId, Unavailability, Window},
    record::{MAX_RECORD_BYTES, Record},
};
use headroom_types::{
    reservation::{Operation, Reservation, Tag},
    resources::Amounts,
    time::Time,
};
use std::collections::BTreeMap;

fn records(effects: Vec<Effect>) -> Vec<Record> {
    let record = |effect| match effect {
        Effect::Persist(record) => Some(record),
        _ => None,
    };
    let records: Vec<_> = effects.into_iter().filter_map(record).collect();
    let bytes = |record: &Record| record.value().map_or(0, |value| value.len());
    assert!(records.iter().all(|record| bytes(record) <= MAX_RECORD_BYTES));
    records
}

#[test]
fn a_long_maintenance_schedule_comes_back() {
    let machine = |n| MachineId::new(&format!("{n:0>250}"), "10.100.100.100");
    let window = |start_ns, machines: std::ops::Range<u32>| Window {
        machines: machines.map(machine).collect(),
        unavailability: Unavailability { start_ns, duration_ns: Some(60) },
    };
    let schedule = vec![window(1, 0..5), window(2, 5..3_000), window(3, 3_000..3_001)];
    let mut cluster = Cluster::of(hello(), info("a"));
    let mut stored = BTreeMap::new();
    for schedule in [schedule, vec![window(4, 7..8)], vec![]] {
        let changed = records(cluster.apply(Command::SetSchedule(schedule.clone())));
        stored.extend(changed.into_iter().map(|record| (record.key(), record)));
        stored.retain(|_, record| record.value().is_some());
        let mut next = Machine::new(Settings::default(), 2);
        next.restore(Time::ZERO, stored.values().cloned()).unwrap();
        assert_eq!(next.state().maintenance.windows(), schedule);
    }
    assert_eq!(stored, BTreeMap::new());
}

#[test]
fn reservations_with_too_long_labels_are_refused() {
    let mut cluster = Cluster::of(hello(), info("a"));
    let label = |n| (format!("{n:0>255}"), Some("x".repeat(255)));
    let refused = (0..100).find_map(|n: u32| {
        let labels = (n * 32..n * 32 + 32).map(label).collect();
        let tag = Tag::of(Reservation { labels, ..Reservation::dynamic("a") });
        let parts = [(tag, Amounts::of(1, 0).into())].into_iter().collect();
        let reserve = Command::Reserve(cluster.agent, Operation::Reserve(parts));
        cluster.try_apply(reserve).map(records).err()
    });
    assert!(matches!(refused, Some(Refusal::Bound { .. })), "{refused:?}");
}
