//! Converts the guard's limits for the allocator, and counts them.

use headroom_agent_core::guard::{ActiveLimit, Harm, Protection, Resource};
use headroom_proto::v1 as wire;
use headroom_server::clock::since_1970;
use headroom_types::time::{Time, millis};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of limits, and of counts, in a report.
const MAX_ROWS: usize = 64;
/// They are sent in each step.
const MAX_HARMS: usize = 16;
/// Further owners are counted without a name. Each resource has a row for them.
const MAX_NAMED_COUNTS: usize = MAX_ROWS - 4;

/// How often a limit has begun, by resource and owner.
pub(super) struct Counts {
    /// When all counts were zero, in milliseconds since 1970.
    since_ms: u64,
    counts: BTreeMap<(Resource, String), u64>,
    active: BTreeSet<(Resource, String, Time)>,
}

impl Default for Counts {
    fn default() -> Self {
        Self { since_ms: millis(since_1970()), counts: BTreeMap::new(), active: BTreeSet::new() }
    }
}

impl Counts {
    pub(super) fn observe(&mut self, limits: &[ActiveLimit]) {
        let identity = |limit: &ActiveLimit| (limit.resource, limit.device.clone(), limit.since);
        for limit in limits.iter().filter(|limit| !self.active.contains(&identity(limit))) {
            let mut key = (limit.resource, limit.owner.clone());
            if self.counts.len() >= MAX_NAMED_COUNTS && !self.counts.contains_key(&key) {
                key.1.clear();
            }
            *self.counts.entry(key).or_default() += 1;
        }
        self.active = limits.iter().map(identity).collect();
    }
}

pub(super) fn guard(
    protection: Protection,
    limits: &[ActiveLimit],
    counts: &Counts,
    now: Time,
) -> wire::Guard {
    let count = |((resource, owner), count): (&(Resource, String), &u64)| wire::GuardCount {
        resource: resource_out(*resource).into(),
        owner: owner.clone(),
        count: *count,
    };
    wire::Guard {
        protection: protection.to_string(),
        limits: limits.iter().take(MAX_ROWS).map(|limit| limit_out(limit, now)).collect(),
        counts: counts.counts.iter().map(count).collect(),
        counts_since_ms: counts.since_ms,
        ..wire::Guard::default()
    }
}

pub(super) fn harms(mut all: Vec<Harm>) -> Vec<wire::GuardHarm> {
    all.sort_by(|a, b| (b.value / b.budget).total_cmp(&(a.value / a.budget)));
    let harms = all.into_iter().take(MAX_HARMS).map(|harm| {
        let Harm { resource, device, owner, metric, value, baseline, budget } = harm;
        let resource = resource_out(resource).into();
        wire::GuardHarm { resource, device, owner, metric, value, baseline, budget }
    });
    harms.collect()
}

fn limit_out(limit: &ActiveLimit, now: Time) -> wire::GuardLimit {
    wire::GuardLimit {
        resource: resource_out(limit.resource).into(),
        device: limit.device.clone(),
        owner: limit.owner.clone(),
        age_ms: u64::try_from(now.since(limit.since).as_millis()).unwrap_or(u64::MAX),
        bytes_per_s: limit.bytes_per_s.map(|rate| rate as f64),
        iops: limit.iops.map(|rate| rate as f64),
        cpus: limit.cpus.map(f64::from),
        memory_mib: limit.memory_mib.map(|mib| mib as f64),
        frozen_share: limit.frozen_share,
    }
}

pub(super) const fn resource_out(resource: Resource) -> wire::GuardResource {
    match resource {
        Resource::Cpu => wire::GuardResource::Cpu,
        Resource::Disk => wire::GuardResource::Disk,
        Resource::PageCache => wire::GuardResource::PageCache,
        Resource::Network => wire::GuardResource::Network,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_counts_once_and_the_table_is_bounded() {
        let limit = |number: u64| {
            ActiveLimit::new(Resource::Disk, format!("db{number}"), Time::from_millis(number))
        };
        let mut counts = Counts::default();
        for number in 0..200 {
            counts.observe(&[limit(number)]);
            counts.observe(&[limit(number)]);
        }
        assert_eq!(counts.counts.values().sum::<u64>(), 200);
        assert!(counts.counts.len() <= MAX_ROWS);
    }
}
