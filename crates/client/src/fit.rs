//! Whether a task fits into an offer, and what it finds there.

use headroom_proto::v1::{Offer, PortRange, Resources, TaskInfo};

/// Half a thousandth. Amounts have three decimals, and floating-point numbers are inexact.
const TOLERANCE: f64 = 0.0005;

/// The resources that a task takes from the offer, with this number of ports; none if it does not fit.
#[must_use]
pub fn take(wanted: &Resources, ports: u32, offer: &Offer) -> Option<Resources> {
    let offered = offer.resources.as_ref()?;
    let mut kinds = offered.amounts().into_iter().zip(wanted.amounts());
    if !kinds.all(|(has, needs)| has + TOLERANCE >= needs) {
        return None;
    }
    Some(Resources { ports: some_of(&offered.ports, ports)?, ..wanted.clone() })
}

/// The task with its resources. It finds its ports in PORT0, PORT1 ... and all in PORTS.
#[must_use]
pub fn with_resources(mut task: TaskInfo, resources: Resources) -> TaskInfo {
    let mut held: Vec<u32> =
        resources.ports.iter().flat_map(|range| range.first..=range.last).collect();
    if let Some(names) = task.docker_mut().and_then(|docker| docker.names.as_mut()) {
        names.port = held.pop().unwrap_or_default();
    }
    if let Some(command) = task.command.as_mut().filter(|_| !held.is_empty()) {
        let ports: Vec<_> = held.iter().map(ToString::to_string).collect();
        command.environment.insert("PORTS".into(), ports.join(","));
        let names = (0..).map(|n| format!("PORT{n}"));
        command.environment.extend(names.zip(ports));
    }
    if let Some(docker) = task.docker_mut() {
        let open = docker.port_mappings.iter_mut().filter(|mapping| !mapping.is_extra);
        open.zip(held).for_each(|(mapping, port)| mapping.host_port = port);
    }
    task.resources = Some(resources);
    task
}

/// The first `wanted` ports of the offer.
fn some_of(offered: &[PortRange], wanted: u32) -> Option<Vec<PortRange>> {
    let mut missing = wanted;
    let mut taken = Vec::new();
    for range in offered {
        if missing == 0 {
            break;
        }
        let Some(span) = range.last.checked_sub(range.first) else { continue };
        let last = range.first.saturating_add(span.min(missing - 1));
        missing -= last - range.first + 1;
        taken.push(PortRange { first: range.first, last });
    }
    (missing == 0).then_some(taken)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn range(first: u32, last: u32) -> PortRange {
        PortRange { first, last }
    }

    #[test]
    fn as_many_ports_as_wanted_and_no_more() {
        let offered = [range(10, 11), range(20, 29)];
        assert_eq!(some_of(&offered, 0), Some(vec![]));
        assert_eq!(some_of(&offered, 1), Some(vec![range(10, 10)]));
        assert_eq!(some_of(&offered, 4), Some(vec![range(10, 11), range(20, 21)]));
        assert_eq!(some_of(&offered, 13), None);
        assert_eq!(some_of(&[], 1), None);
    }

    proptest! {
        #[test]
        fn taken_ports_are_offered_ones(
            offered in proptest::collection::vec((0_u32..65_536, 0_u32..65_536), 0..6),
            wanted in 0_u32..2_000,
        ) {
            let offered: Vec<_> = offered.into_iter().map(|(a, b)| range(a, b)).collect();
            if let Some(taken) = some_of(&offered, wanted) {
                let count: u32 = taken.iter().map(|r| r.last - r.first + 1).sum();
                prop_assert_eq!(count, wanted);
                for r in taken {
                    let inside = offered.iter().any(|o| o.first <= r.first && r.last <= o.last);
                    prop_assert!(inside);
                }
            }
        }
    }
}
