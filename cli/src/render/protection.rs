//! A node's protection and the active limits of its guard, in words and as JSON.

use headroom_proto::v1::{Guard, GuardCoverage, GuardLimit, GuardResource};
use serde::Serialize;

use crate::{amount, duration};

#[derive(Debug, Default, Serialize)]
pub(crate) struct ProtectionRecord {
    /// The agent's setting. Null: it has no guard, or is not connected.
    protection: Option<String>,
    guard_limits: Vec<LimitRecord>,
    guard_coverage: Vec<CoverageRecord>,
}

#[derive(Debug, Serialize)]
struct CoverageRecord {
    resource: &'static str,
    /// Null: all owners are watched together.
    owner_count: Option<u32>,
    owners: Vec<String>,
    uncovered_owners: Vec<String>,
    gaps: Vec<String>,
}

impl From<&GuardCoverage> for CoverageRecord {
    fn from(coverage: &GuardCoverage) -> Self {
        let GuardCoverage { owner_count, owners, uncovered_owners, gaps, .. } = coverage.clone();
        Self { resource: coverage.resource().word(), owner_count, owners, uncovered_owners, gaps }
    }
}

/// Whom the guard protects on a resource, and what has failed: `covers 2 busy owners (db, web)`.
pub(crate) fn coverage(coverage: &GuardCoverage) -> String {
    let GuardCoverage { owner_count, owners, uncovered_owners, gaps, .. } = coverage;
    let covered = match *owner_count {
        None | Some(0) if !gaps.is_empty() || !uncovered_owners.is_empty() => None,
        None => Some("covers all owners".to_owned()),
        Some(0) => Some("no owner is busy".to_owned()),
        Some(count) => {
            let more = if owners.len() < count as usize { ", ..." } else { "" };
            let names = if owners.is_empty() {
                String::new()
            } else {
                format!(" ({}{more})", owners.join(", "))
            };
            Some(format!("covers {count} busy owner{}{names}", if count == 1 { "" } else { "s" }))
        }
    };
    let advice = if gaps.is_empty() { " (raise ebpf_slots)" } else { "" };
    let uncovered = (!uncovered_owners.is_empty())
        .then(|| format!("does not cover {}{advice}", uncovered_owners.join(", ")));
    covered.into_iter().chain(uncovered).chain(gaps.iter().cloned()).collect::<Vec<_>>().join("; ")
}

/// Amounts are for all lent tasks together. Null: that is not limited.
#[derive(Debug, Serialize)]
struct LimitRecord {
    resource: &'static str,
    device: Option<String>,
    /// Null: a precaution.
    owner: Option<String>,
    age_ms: u64,
    bytes_per_s: Option<f64>,
    iops: Option<f64>,
    cpus: Option<f64>,
    memory_mib: Option<f64>,
    frozen_share: Option<f64>,
    summary: String,
}

impl From<Option<&Guard>> for ProtectionRecord {
    fn from(guard: Option<&Guard>) -> Self {
        let named = |name: &String| (!name.is_empty()).then(|| name.clone());
        let record = |limit: &GuardLimit| LimitRecord {
            resource: limit.resource().word(),
            device: named(&limit.device),
            owner: named(&limit.owner),
            age_ms: limit.age_ms,
            bytes_per_s: limit.bytes_per_s,
            iops: limit.iops,
            cpus: limit.cpus,
            memory_mib: limit.memory_mib,
            frozen_share: limit.frozen_share,
            summary: sentence(limit),
        };
        Self {
            protection: guard.map(|guard| guard.protection.clone()),
            guard_limits: guard.iter().flat_map(|guard| &guard.limits).map(record).collect(),
            guard_coverage: guard
                .iter()
                .flat_map(|guard| &guard.coverage)
                .map(Into::into)
                .collect(),
        }
    }
}

/// A limit as a sentence: `for 12s, lent tasks have been limited to 8 MiB/s on disk sda, to protect db`.
pub(crate) fn sentence(limit: &GuardLimit) -> String {
    let is_cache = limit.resource() == GuardResource::PageCache;
    let memory = if is_cache { "of memory, page cache included" } else { "of memory" };
    let amounts = [
        limit.bytes_per_s.map(|rate| format!("{}/s", amount::memory(rate / 1_048_576.0))),
        limit.iops.map(|iops| format!("{iops:.0} IOPS")),
        limit.cpus.map(|cpus| {
            format!("{} CPU{}", amount::cpus(cpus), if cpus == 1.0 { "" } else { "s" })
        }),
        limit.memory_mib.map(|mib| format!("{} {memory}", amount::memory(mib))),
    ];
    let amounts = amounts.into_iter().flatten().collect::<Vec<_>>().join(" and ");
    let frozen =
        limit.frozen_share.map(|share| format!("frozen {:.0} % of the time", 100.0 * share));
    let what = match (amounts.is_empty(), frozen) {
        (true, None) => "limited".to_owned(),
        (true, Some(frozen)) => frozen,
        (false, None) => format!("limited to {amounts}"),
        (false, Some(frozen)) => format!("limited to {amounts} and {frozen}"),
    };
    let place = match (limit.resource(), limit.device.as_str()) {
        (GuardResource::Disk, "") => " on the disk".to_owned(),
        (GuardResource::Network, "") => " on the network".to_owned(),
        (_, "") => String::new(),
        (GuardResource::Disk, device) => format!(" on disk {device}"),
        (_, device) => format!(" on {device}"),
    };
    let owner = if limit.owner.is_empty() { "the node's owners" } else { &limit.owner };
    let age = duration::print_millis(limit.age_ms.max(1_000));
    format!("for {age}, lent tasks have been {what}{place}, to protect {owner}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_names_its_amounts_its_device_and_its_owner() {
        let limit = |resource: GuardResource, device: &str, owner: &str| GuardLimit {
            resource: resource.into(),
            device: device.into(),
            owner: owner.into(),
            age_ms: 12_300,
            ..GuardLimit::default()
        };
        let disk = limit(GuardResource::Disk, "sda", "db");
        for (limit, expected) in [
            (
                GuardLimit { bytes_per_s: Some(8_388_608.0), iops: Some(100.0), ..disk.clone() },
                "limited to 8 MiB/s and 100 IOPS on disk sda, to protect db",
            ),
            (
                GuardLimit { frozen_share: Some(0.9), ..disk },
                "frozen 90 % of the time on disk sda, to protect db",
            ),
            (
                GuardLimit { memory_mib: Some(2_048.0), ..limit(GuardResource::PageCache, "", "") },
                "limited to 2 GiB of memory, page cache included, to protect the node's owners",
            ),
            (
                GuardLimit { cpus: Some(1.0), ..limit(GuardResource::Cpu, "", "web") },
                "limited to 1 CPU, to protect web",
            ),
        ] {
            assert_eq!(sentence(&limit), format!("for 12s, lent tasks have been {expected}"));
        }
    }
}
