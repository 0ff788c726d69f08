//! Finds the nodes that fail what others finish, and sets them aside for a while.
//!
//! A node is only ever judged against another one, so a job that fails everywhere sets none aside. None of this is
//! stored: the next leader learns it again.

use crate::{
    attempt::{Attempt, Cause},
    verdict::{Failure, Interruption, Verdict},
};
use headroom_types::time::Time;
use std::{collections::BTreeMap, time::Duration};

/// A node is suspect after so many failures in a row: if it has never finished a task of the job, and if it has.
const FAILURES: u32 = 5;
const FAILURES_AFTER_SUCCESS: u32 = 20;
/// Another node shows that the job can work by so many successes in a row.
const SUCCESSES: u32 = 3;
/// Or by a task that has run for so many times as long as the failed ones, and for this margin.
const RUN_TIME_FACTOR: u32 = 3;
const MARGIN: Duration = Duration::from_secs(5);
/// A node is tried again after this time, which doubles whenever it still fails.
const FIRST_PAUSE: Duration = Duration::from_secs(60);
const MAX_PAUSE: Duration = Duration::from_secs(3_600);
/// For all jobs and users. One user gets three quarters of what the others leave. Further nodes are not set aside.
const MAX_SET_ASIDE: usize = 1_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    Job(u64),
    /// The user that tasks run as.
    User(String),
}

#[derive(Clone, Debug)]
pub struct SetAside {
    pub scope: Scope,
    pub hostname: String,
    pub until: Time,
    /// The job that has shown it, and its last failure there.
    pub job: u64,
    pub failure: Attempt,
    /// Whom that job runs as.
    pub user: String,
}

#[derive(Debug, Default)]
pub struct SetAsideNodes(Vec<SetAside>);

impl SetAsideNodes {
    pub fn all(&self, now: Time) -> impl Iterator<Item = &SetAside> {
        self.0.iter().filter(move |node| node.until > now)
    }

    pub fn of<'a>(
        &'a self,
        now: Time,
        job: u64,
        user: &'a str,
    ) -> impl Iterator<Item = &'a SetAside> {
        self.all(now).filter(move |node| match &node.scope {
            Scope::Job(number) => *number == job,
            Scope::User(name) => name == user,
        })
    }

    pub(crate) fn add(&mut self, now: Time, node: SetAside) {
        self.0.retain(|old| {
            old.until > now && (&old.scope, &old.hostname) != (&node.scope, &node.hostname)
        });
        let own = self.0.iter().filter(|old| old.user == node.user).count();
        if own < 3 * (MAX_SET_ASIDE - self.0.len()) {
            self.0.push(node);
        }
    }

    pub(crate) fn forget_job(&mut self, number: u64) {
        self.0.retain(|node| node.scope != Scope::Job(number));
    }
}

#[derive(Debug, Default)]
struct NodeRecord {
    has_started: bool,
    has_succeeded: bool,
    successes_in_a_row: u32,
    failures_in_a_row: u32,
    longest_failure: Duration,
    /// The failure that makes it suspect, and whether that was a failure to start.
    suspicion: Option<(Attempt, bool)>,
    pause: Duration,
    set_aside_until: Time,
}

/// What one job's tasks have done on each node.
#[derive(Debug, Default)]
pub(crate) struct NodeRecords {
    by_hostname: BTreeMap<String, NodeRecord>,
    has_suspects: bool,
}

impl NodeRecords {
    pub(crate) fn note_start(&mut self, hostname: &str) {
        let node = self.by_hostname.entry(hostname.to_owned()).or_default();
        node.has_started = true;
        node.suspicion.take_if(|(_, is_start)| *is_start);
    }

    pub(crate) fn note_exit(&mut self, now: Time, attempt: &Attempt, ran: Duration) {
        let node = self.by_hostname.entry(attempt.hostname.clone()).or_default();
        match attempt.verdict {
            Verdict::Succeeded | Verdict::Interrupted(Interruption::Checkpoint) => {
                let successes_in_a_row = node.successes_in_a_row.saturating_add(1);
                *node = NodeRecord {
                    has_started: true,
                    has_succeeded: true,
                    successes_in_a_row,
                    ..NodeRecord::default()
                };
            }
            // It was launched before the node was set aside.
            _ if now < node.set_aside_until => {}
            Verdict::Interrupted(Interruption::NodeNotReady | Interruption::NodeUnsuitable)
            | Verdict::Failed(Failure::CannotStart)
                if !attempt.has_exit_status() =>
            {
                node.suspicion = Some((attempt.clone(), true));
            }
            Verdict::Failed(failure) if !failure.is_permanent() => {
                node.has_started |= attempt.has_exit_status();
                node.successes_in_a_row = 0;
                node.failures_in_a_row = node.failures_in_a_row.saturating_add(1);
                // Only the node knows how long the launch of an earlier leader has run.
                let reported = attempt.started_ms.map(|ms| attempt.finished_ms.saturating_sub(ms));
                let ran = match ran {
                    Duration::MAX => Duration::from_millis(reported.unwrap_or(0)),
                    measured => measured,
                };
                node.longest_failure = node.longest_failure.max(ran);
                if node.failures_in_a_row
                    >= if node.has_succeeded { FAILURES_AFTER_SUCCESS } else { FAILURES }
                {
                    node.suspicion = Some((attempt.clone(), false));
                }
            }
            Verdict::Failed(_) | Verdict::Interrupted(_) | Verdict::Cancelled(_) => {}
        }
        self.has_suspects |= node.suspicion.is_some();
    }

    /// The nodes to set aside now. `longest_run`: of the job's tasks that still run on a node.
    pub(crate) fn judge(
        &mut self,
        now: Time,
        (job, user): (u64, &str),
        longest_run: impl FnOnce() -> BTreeMap<String, Duration>,
    ) -> Vec<SetAside> {
        if !self.has_suspects {
            return Vec::new();
        }
        let longest_run = longest_run();
        let is_bad = |node: &NodeRecord, is_start: bool| {
            let mut others = self.by_hostname.iter().filter(|(_, other)| other.suspicion.is_none());
            others.any(|(hostname, other)| {
                let runs_longer = longest_run.get(hostname)
                    > Some(&(node.longest_failure * RUN_TIME_FACTOR + MARGIN));
                is_start && other.has_started
                    || other.successes_in_a_row >= SUCCESSES
                    || other.failures_in_a_row == 0 && runs_longer
            })
        };
        let bad = self
            .by_hostname
            .iter()
            .filter(|(_, node)| node.suspicion.as_ref().is_some_and(|it| is_bad(node, it.1)));
        let bad: Vec<_> = bad.map(|(hostname, _)| hostname.clone()).collect();
        let set_aside = |hostname: String| {
            let node = self.by_hostname.get_mut(&hostname)?;
            let (failure, _) = node.suspicion.take()?;
            node.has_started = false;
            node.pause = (node.pause * 2).clamp(FIRST_PAUSE, MAX_PAUSE);
            node.set_aside_until = now + node.pause;
            let scope = match failure.cause {
                Some(Cause::UnknownUser) => Scope::User(user.to_owned()),
                _ => Scope::Job(job),
            };
            Some(SetAside {
                scope,
                hostname,
                until: node.set_aside_until,
                job,
                failure,
                user: user.to_owned(),
            })
        };
        let found = bad.into_iter().filter_map(set_aside).collect();
        self.has_suspects = self.by_hostname.values().any(|node| node.suspicion.is_some());
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_types::{ids::FrameworkId, task_status::TaskState};

    /// The nodes that are set aside, and until which second. An exit takes a second.
    fn set_aside(exits: &[(&str, Verdict, usize)]) -> Vec<(String, u64)> {
        let mut records = NodeRecords::default();
        let mut found = Vec::new();
        let all = exits.iter().flat_map(|(hostname, exit, times)| vec![(hostname, exit); *times]);
        for (now, (hostname, exit)) in
            (0..).map(|second| Time::from_millis(second * 1_000)).zip(all)
        {
            let attempt =
                Attempt::new("t".into(), FrameworkId::from_number(1), TaskState::Failed, 0);
            records.note_exit(
                now,
                &Attempt { hostname: (*hostname).into(), verdict: *exit, ..attempt },
                Duration::ZERO,
            );
            found.extend(records.judge(now, (1, "ann"), BTreeMap::new));
        }
        found
            .into_iter()
            .map(|node| (node.hostname, node.until.since(Time::ZERO).as_secs()))
            .collect()
    }

    #[test]
    fn one_user_does_not_fill_the_table() {
        let mut nodes = SetAsideNodes::default();
        let failure = Attempt::new("t".into(), FrameworkId::from_number(1), TaskState::Failed, 0);
        for job in 0..2_000 {
            let node = SetAside {
                scope: Scope::Job(job),
                hostname: "a".into(),
                until: Time::from_millis(1),
                job,
                failure: failure.clone(),
                user: if job < 1_999 { "ann" } else { "bob" }.into(),
            };
            nodes.add(Time::ZERO, node);
        }
        assert_eq!(nodes.all(Time::ZERO).count(), 751);
    }

    #[test]
    fn a_node_is_set_aside_only_if_another_one_does_better() {
        let (good, bad, no_start) = (
            Verdict::Succeeded,
            Verdict::Failed(Failure::ExitCode),
            Verdict::Interrupted(Interruption::NodeUnsuitable),
        );
        assert_eq!(set_aside(&[("a", bad, 50), ("b", bad, 50), ("c", no_start, 50)]), []);
        assert_eq!(set_aside(&[("a", good, 1), ("b", good, 9), ("a", bad, 19)]), []);
        assert_eq!(set_aside(&[("a", no_start, 1), ("b", good, 1)]), [("a".to_owned(), 61)]);
        let twice = [("a".to_owned(), 67), ("a".to_owned(), 187)];
        assert_eq!(set_aside(&[("b", good, 3), ("a", bad, 70)]), twice);
    }
}
