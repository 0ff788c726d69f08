//! Metrics of the guards: their limits on lent work, and how often they have acted.

use super::registry::Registry;
use super::series::{Metric, counters, gauges};
use headroom_allocator_core::machine::State;
use headroom_allocator_service::convert::guard::guard_for;
use headroom_proto::v1::{GuardCount, GuardLimit, GuardResource};
use headroom_types::resources::MIB;
use prometheus_client::encoding::EncodeLabelSet;

/// Maximum number of limits, and of counts. Those of later nodes are left out.
const MAX_GUARD_SERIES: usize = 10_000;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CountLabel {
    hostname: String,
    agent: String,
    resource: &'static str,
    owner: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct LimitLabel {
    device: String,
    #[prometheus(flatten)]
    cause: CountLabel,
}

const LIMITS: [Metric<GuardLimit>; 6] = [
    ("guard_limit_active", "1 while the guard limits lent work on a resource", |_| Some(1.0)),
    ("guard_limit_bytes_per_second", "Bandwidth left to lent work", |limit| limit.bytes_per_s),
    ("guard_limit_requests_per_second", "Disk requests left to lent work", |limit| limit.iops),
    ("guard_limit_cpus", "CPUs left to lent work", |limit| limit.cpus),
    ("guard_limit_memory_bytes", "Memory left to lent work", |limit| Some(limit.memory_mib? * MIB)),
    ("guard_frozen_ratio", "Share of the time that lent work is frozen", |limit| {
        limit.frozen_share
    }),
];

const COUNTS: [Metric<GuardCount>; 1] =
    [("guard_actions", "Times the guard began to limit lent work", |it| Some(it.count as f64))];

pub(super) fn register(registry: &mut Registry, state: &State, sees_owners: bool) {
    let (mut limits, mut counts) = (Vec::new(), Vec::new());
    for agent in state.agents.iter() {
        let Some(guard) = guard_for(agent, sees_owners) else { continue };
        let label = |resource: GuardResource, owner: &str| CountLabel {
            hostname: agent.node.hostname.clone(),
            agent: agent.id.to_string(),
            resource: resource.word(),
            owner: owner.to_owned(),
        };
        for limit in guard.limits.into_iter().take(MAX_GUARD_SERIES - limits.len()) {
            let cause = label(limit.resource(), &limit.owner);
            limits.push((LimitLabel { device: limit.device.clone(), cause }, limit));
        }
        for count in guard.counts.into_iter().take(MAX_GUARD_SERIES - counts.len()) {
            counts.push((label(count.resource(), &count.owner), count));
        }
    }
    gauges(registry, &LIMITS, &limits, f64::max);
    counters(registry, &COUNTS, &counts);
}
