//! Adds the stored hours up by node, user, owner and time.

use super::{
    counter::{HOUR_MS, Subject, Totals, hour_of},
    store::Coverage,
};
use headroom_proto::v1;
use std::{cmp::Reverse, collections::BTreeMap};

/// Rows of each list in an answer. The totals include the others.
const MAX_REPORT_LIST: usize = 5_000;
const DAY_MS: u64 = 24 * HOUR_MS;

#[derive(Debug, Default)]
pub struct Summary {
    total: Totals,
    hours: BTreeMap<u64, Totals>,
    nodes: BTreeMap<String, Totals>,
    users: BTreeMap<String, Totals>,
    /// By node, resource and owner.
    guard: BTreeMap<(String, i32, String), u64>,
}

impl Summary {
    pub fn add(&mut self, hour: u64, subject: Subject, totals: Totals) {
        self.total += totals;
        *self.hours.entry(hour).or_default() += totals;
        let node = match subject {
            Subject::Tasks { node, user, .. } => {
                *self.users.entry(user).or_default() += totals;
                node
            }
            Subject::Guard { node, resource, owner } => {
                let count = self.guard.entry((node.clone(), resource, owner)).or_default();
                *count = count.saturating_add(totals.guard_actions);
                node
            }
        };
        *self.nodes.entry(node).or_default() += totals;
    }

    pub fn report(
        self,
        request: &v1::GetLendingReportRequest,
        coverage: &Coverage,
        to_ms: u64,
    ) -> v1::LendingReport {
        let from_ms = hour_of(request.since_ms).max(coverage.since_ms).min(to_ms);
        let bucket_ms = match request.bucket_ms {
            0 if to_ms - from_ms <= 2 * DAY_MS + HOUR_MS => HOUR_MS,
            0 => DAY_MS,
            given => given,
        };
        let starts = (from_ms - from_ms % bucket_ms..=to_ms).step_by(bucket_ms as usize);
        let buckets = starts.map(|start_ms| {
            let mut sum = Totals::default();
            self.hours.range(start_ms..start_ms + bucket_ms).for_each(|(_, hour)| sum += *hour);
            v1::LendingBucket { start_ms, totals: Some(totals_out(sum)) }
        });
        let gaps = coverage.gaps.iter().filter(|(_, end_ms)| *end_ms > from_ms);
        let gaps =
            gaps.map(|(start, end)| v1::Period { from_ms: from_ms.max(*start), to_ms: *end });
        v1::LendingReport {
            from_ms,
            to_ms,
            data_since_ms: coverage.since_ms,
            total: Some(totals_out(self.total)),
            buckets: buckets.collect(),
            bucket_ms,
            gaps: gaps.collect(),
            nodes: rows(self.nodes),
            users: rows(self.users),
            guard: actions(self.guard),
            ..v1::LendingReport::default()
        }
    }
}

const fn totals_out(totals: Totals) -> v1::LendingTotals {
    let Totals { cpu_seconds, preempted_tasks, lost_cpu_seconds, guard_actions } = totals;
    v1::LendingTotals { cpu_seconds, preempted_tasks, lost_cpu_seconds, guard_actions }
}

fn rows(all: BTreeMap<String, Totals>) -> Vec<v1::LendingRow> {
    let mut rows = Vec::from_iter(all);
    rows.sort_by(|(_, one), (_, other)| other.cpu_seconds.total_cmp(&one.cpu_seconds));
    let row = |(name, totals)| v1::LendingRow { name, totals: Some(totals_out(totals)) };
    rows.into_iter().take(MAX_REPORT_LIST).map(row).collect()
}

fn actions(all: BTreeMap<(String, i32, String), u64>) -> Vec<v1::GuardActions> {
    let mut rows = Vec::from_iter(all);
    rows.sort_by_key(|(_, count)| Reverse(*count));
    let row = |((hostname, resource, owner), count)| v1::GuardActions {
        hostname,
        resource,
        owner,
        count,
    };
    rows.into_iter().take(MAX_REPORT_LIST).map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_list_adds_up_and_empty_buckets_are_there() {
        let mut summary = Summary::default();
        let used = |cpu_seconds| Totals { cpu_seconds, ..Totals::default() };
        for (day, node, user, seconds) in
            [(1, "a", "ann", 1.0), (1, "b", "ann", 2.0), (4, "b", "bob", 4.0)]
        {
            let (node, user, principal) = (node.into(), user.into(), String::new());
            summary.add(
                day * DAY_MS + HOUR_MS,
                Subject::Tasks { node, user, principal },
                used(seconds),
            );
        }
        let guard = Subject::Guard { node: "a".into(), resource: 2, owner: "db".into() };
        summary.add(4 * DAY_MS, guard, Totals { guard_actions: 3, ..Totals::default() });
        let coverage = Coverage { since_ms: DAY_MS + 5, gaps: vec![(1, 2), (3, DAY_MS + 9)] };
        let report = summary.report(&Default::default(), &coverage, 4 * DAY_MS + 2 * HOUR_MS);
        let seconds = |totals: Option<v1::LendingTotals>| totals.unwrap().cpu_seconds;
        let list = |rows: &[v1::LendingRow]| -> Vec<_> {
            rows.iter().map(|row| format!("{} {}", row.name, seconds(row.totals))).collect()
        };
        assert_eq!(
            [list(&report.nodes), list(&report.users)],
            [["b 6", "a 1"], ["bob 4", "ann 3"]]
        );
        let days: Vec<_> = report.buckets.iter().map(|bucket| seconds(bucket.totals)).collect();
        assert_eq!((days, report.bucket_ms), (vec![3.0, 0.0, 0.0, 4.0], DAY_MS));
        assert_eq!((report.guard[0].count, report.nodes[1].totals.unwrap().guard_actions), (3, 3));
        assert_eq!(report.gaps, [v1::Period { from_ms: DAY_MS + 5, to_ms: DAY_MS + 9 }]);
    }
}
