//! Formats resources as Mesos' endpoints do.

use headroom_proto::v1 as wire;
use headroom_types::kind::ResourceKind;
use serde_json::{Map, Value, json};
use std::ops::{Add, Sub};

/// Formats resources like `{"cpus": 1.0, "disk": 0.0, "gpus": 0.0, "mem": 64.0, "ports":
/// "[31000-31001]"}`. Revocable ones have names such as `cpus_revocable`.
pub(super) fn summary(resources: &wire::Resources, revocable: bool) -> Value {
    let mut summary = Map::new();
    for (name, amount) in scalars(resources) {
        summary.insert(name.into(), json!(if revocable { 0.0 } else { amount }));
        if revocable && amount > 0.0 {
            summary.insert(format!("{name}_revocable"), json!(amount));
        }
    }
    if !resources.ports.is_empty() {
        let ranges = resources.ports.iter().map(|range| format!("{}-{}", range.first, range.last));
        let name = if revocable { "ports_revocable" } else { "ports" };
        summary.insert(name.into(), json!(format!("[{}]", ranges.collect::<Vec<_>>().join(", "))));
    }
    Value::Object(summary)
}

/// Amounts with Mesos' names.
pub(super) fn scalars(
    resources: &wire::Resources,
) -> impl Iterator<Item = (&'static str, f64)> + use<> {
    ResourceKind::NAMES.into_iter().zip(resources.amounts())
}

pub(super) fn sum<'a>(all: impl Iterator<Item = &'a wire::Resources>) -> wire::Resources {
    all.fold(wire::Resources::default(), |sum, one| wire::Resources {
        ports: [&sum.ports[..], &one.ports].concat(),
        ..by_kind(&sum, one, Add::add)
    })
}

/// Subtracts the amounts of `part`. The ports remain unchanged.
pub(super) fn less(all: &wire::Resources, part: &wire::Resources) -> wire::Resources {
    wire::Resources { ports: all.ports.clone(), ..by_kind(all, part, Sub::sub) }
}

fn by_kind(
    one: &wire::Resources,
    other: &wire::Resources,
    of: fn(f64, f64) -> f64,
) -> wire::Resources {
    let (one, other) = (one.amounts(), other.amounts());
    wire::Resources::of(std::array::from_fn(|kind| of(one[kind], other[kind])))
}
