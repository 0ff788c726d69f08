//! Converts the report of an agent's guard. The core keeps it encoded.

use super::{MAX_NAME_BYTES, Wrong, at_most, measured, plain};
use headroom_allocator_core::agents::Agent;
use headroom_proto::v1;
use prost::Message as _;
use std::sync::Arc;

/// Maximum number of limits, and of counts, from one agent.
const MAX_GUARD_ROWS: usize = 64;
const MAX_GAP_BYTES: usize = 512;
/// Replaces a name that the caller may not see. An empty one would mean that nobody was harmed.
pub const HIDDEN_OWNER: &str = "an owner";

pub(super) fn guard_in(mut guard: v1::Guard) -> Result<Arc<[u8]>, Wrong> {
    at_most("report.node.guard.limits", guard.limits.len(), MAX_GUARD_ROWS)?;
    at_most("report.node.guard.counts", guard.counts.len(), MAX_GUARD_ROWS)?;
    plain("report.node.guard.protection", guard.protection.clone(), MAX_NAME_BYTES)?;
    for limit in &guard.limits {
        plain("report.node.guard.limits.device", limit.device.clone(), MAX_NAME_BYTES)?;
        for value in
            [limit.bytes_per_s, limit.iops, limit.cpus, limit.memory_mib, limit.frozen_share]
        {
            measured("report.node.guard.limits", value)?;
        }
    }
    at_most("report.node.guard.harms", guard.harms.len(), MAX_GUARD_ROWS)?;
    for harm in &guard.harms {
        for text in [&harm.device, &harm.metric] {
            plain("report.node.guard.harms", text.clone(), MAX_NAME_BYTES)?;
        }
        for value in [harm.value, harm.baseline, harm.budget] {
            measured("report.node.guard.harms", Some(value))?;
        }
    }
    at_most("report.node.guard.coverage", guard.coverage.len(), MAX_GUARD_ROWS)?;
    for coverage in &mut guard.coverage {
        for list in [&coverage.owners, &coverage.uncovered_owners, &coverage.gaps] {
            at_most("report.node.guard.coverage", list.len(), MAX_GUARD_ROWS)?;
        }
        coverage.gaps.iter_mut().for_each(|gap| sanitize(gap, MAX_GAP_BYTES));
    }
    // Whoever can name a cgroup chooses these, so they must not get a report refused.
    owner_names(&mut guard).for_each(|name| sanitize(name, MAX_NAME_BYTES));
    Ok(guard.encode_to_vec().into())
}

fn sanitize(text: &mut String, max_bytes: usize) {
    *text = text.replace(char::is_control, "?");
    text.truncate(text.floor_char_boundary(max_bytes));
}

/// `None`: the agent has no guard, or is not connected.
pub fn guard_out(agent: &Agent) -> Option<v1::Guard> {
    v1::Guard::decode(&agent.report.guard.as_ref().filter(|_| agent.connected)?[..]).ok()
}

/// As [`guard_out`], for a caller who may see owners or not.
pub fn guard_for(agent: &Agent, sees_owners: bool) -> Option<v1::Guard> {
    let mut guard = guard_out(agent)?;
    if !sees_owners {
        hide_owners(&mut guard);
    }
    Some(guard)
}

pub(crate) fn hide_owners(guard: &mut v1::Guard) {
    guard.coverage.iter_mut().for_each(|coverage| coverage.owners.clear());
    let named = owner_names(guard).filter(|name| !name.is_empty());
    named.for_each(|name| HIDDEN_OWNER.clone_into(name));
}

fn owner_names(guard: &mut v1::Guard) -> impl Iterator<Item = &mut String> {
    let of_limits = guard.limits.iter_mut().map(|limit| &mut limit.owner);
    let of_harms = guard.harms.iter_mut().map(|harm| &mut harm.owner);
    let of_coverage = guard
        .coverage
        .iter_mut()
        .flat_map(|it| it.owners.iter_mut().chain(&mut it.uncovered_owners));
    of_limits
        .chain(of_harms)
        .chain(of_coverage)
        .chain(guard.counts.iter_mut().map(|count| &mut count.owner))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn guard(limits: Vec<v1::GuardLimit>) -> v1::Guard {
        let count = v1::GuardCount { owner: "postgres".into(), ..Default::default() };
        v1::Guard { limits, counts: vec![count], ..Default::default() }
    }

    #[test]
    fn a_report_is_bounded_and_names_can_be_hidden() {
        let limit = |owner: &str| v1::GuardLimit { owner: owner.into(), ..Default::default() };
        assert!(guard_in(guard(vec![limit(""); MAX_GUARD_ROWS + 1])).is_err());
        assert!(guard_in(guard(vec![v1::GuardLimit { iops: Some(-1.0), ..limit("") }])).is_err());

        let given = guard(vec![limit(&"a\n".repeat(MAX_NAME_BYTES)), limit("")]);
        let mut kept = v1::Guard::decode(&guard_in(given).expect("valid")[..]).expect("encoded");
        assert_eq!(kept.limits[0].owner.len(), MAX_NAME_BYTES);
        assert!(kept.limits[0].owner.starts_with("a?a?"));
        hide_owners(&mut kept);
        let names: Vec<_> = owner_names(&mut kept).map(|name| name.clone()).collect();
        assert_eq!(names, [HIDDEN_OWNER, "", HIDDEN_OWNER]);
    }
}
