//! What happened in one window of a trial.

use std::collections::BTreeMap;

use headroom_proto::v1::{AgentState, Owner, OwnerKind, OwnerTimes, Owners};
use serde::Serialize;

/// An owner that wanted less CPU time than this can't have waited much.
const LEAST_WANTED_S: f64 = 0.005;

/// Two neighbouring windows.
#[derive(Debug, Clone, Serialize)]
pub struct Pair {
    pub beside_lent: Window,
    pub alone: Window,
}

#[derive(Debug, Clone, Default, Serialize)]
pub struct Window {
    /// Each owner's waits for a CPU, as a share of its computing and waiting time.
    pub waited: BTreeMap<String, f64>,
    /// What each owner did.
    pub activity: BTreeMap<String, Activity>,
    /// Of all lent tasks, in the last five steps or so.
    pub lent_disk_bytes_per_s: f64,
    pub lent_network_bytes_per_s: f64,
    /// CPU time that lent tasks used, and what owners left idle.
    pub lent_cpu_s: f64,
    pub idle_cpu_s: f64,
    /// The probe's answers. Null: there is no probe.
    pub answers: Option<Answers>,
}

/// The growth of an owner's [`OwnerTimes`]. Null: not measured.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct Activity {
    pub cpu_s: f64,
    pub wait_s: Option<f64>,
    pub disk_wait_s: Option<f64>,
    pub disk_requests: Option<f64>,
    pub fsync_wait_s: Option<f64>,
    pub fsyncs: Option<f64>,
    pub refaults: Option<f64>,
    pub network_bytes: Option<f64>,
}

impl Activity {
    /// `None`: the owner has started again.
    fn between(old: OwnerTimes, new: OwnerTimes) -> Option<Self> {
        let grown = |of: fn(OwnerTimes) -> Option<f64>| {
            Some(of(new)? - of(old).unwrap_or_default()).filter(|grown| *grown >= 0.0)
        };
        Some(Self {
            cpu_s: grown(|times| Some(times.cpu_s))?,
            wait_s: grown(|times| times.wait_s),
            disk_wait_s: grown(|times| times.disk_wait_s),
            disk_requests: grown(|times| times.disk_requests),
            fsync_wait_s: grown(|times| times.fsync_wait_s),
            fsyncs: grown(|times| times.fsyncs),
            refaults: grown(|times| times.refaults),
            network_bytes: grown(|times| times.network_bytes),
        })
    }

    /// Its waits for a CPU, as a share of its computing and waiting time.
    fn waited(&self) -> Option<f64> {
        let wanted = self.wait_s? + self.cpu_s;
        self.wait_s.filter(|_| wanted >= LEAST_WANTED_S).map(|wait_s| wait_s / wanted)
    }
}

/// What a probe saw.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
pub struct Answers {
    pub count: usize,
    /// They count with 5 s.
    pub failed: usize,
    /// Null: nobody answered.
    pub p50_ms: Option<f64>,
    pub p95_ms: Option<f64>,
}

impl Window {
    /// The agent counts apart what happens beside lent tasks and alone, so what it still counts for the last
    /// window does not disturb this one.
    pub fn between(
        before: Option<&AgentState>,
        after: &AgentState,
        alone: bool,
        answers: Option<Answers>,
    ) -> Self {
        let none = Owners::default();
        let owners = |node: Option<&AgentState>| node.and_then(|node| node.owners.clone());
        let (before, after) =
            (owners(before).unwrap_or_default(), after.owners.as_ref().unwrap_or(&none));
        let times = |owner: &Owner| if alone { owner.alone } else { owner.beside_lent };
        let known: BTreeMap<_, _> =
            before.owners.iter().map(|owner| (key(owner), times(owner))).collect();
        // Which ones are small changes from time to time.
        let single = after.owners.iter().filter(|owner| owner.kind() != OwnerKind::Rest);
        let activity = single.filter_map(|owner| {
            let old = known.get(&key(owner))?.unwrap_or_default();
            Some((key(owner), Activity::between(old, times(owner)?)?))
        });
        let activity: BTreeMap<_, _> = activity.collect();
        let waited = activity.iter().filter_map(|(name, it)| Some((name.clone(), it.waited()?)));
        Self {
            waited: waited.collect(),
            activity,
            lent_cpu_s: after.lent_cpu_s - before.lent_cpu_s,
            idle_cpu_s: after.idle_cpu_s - before.idle_cpu_s,
            answers,
            ..Self::default()
        }
    }
}

/// Two programs of different kinds can have one name.
fn key(owner: &Owner) -> String {
    format!("{} ({})", owner.name, owner.kind().word())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_has_only_what_was_counted_in_its_own_state() {
        let node = |cpu_s, wait_s, alone_s| {
            let beside = OwnerTimes { cpu_s, wait_s: Some(wait_s), ..Default::default() };
            let owner = Owner {
                name: "nginx".into(),
                beside_lent: Some(beside),
                alone: Some(OwnerTimes { cpu_s: alone_s, wait_s: Some(0.0), ..Default::default() }),
                ..Default::default()
            };
            let owners = Owners { owners: vec![owner], ..Default::default() };
            AgentState { owners: Some(owners), ..Default::default() }
        };
        let (before, after) = (node(10.0, 1.0, 5.0), node(13.0, 2.0, 9.0));
        let beside = Window::between(Some(&before), &after, false, None);
        assert_eq!(beside.waited, BTreeMap::from([("nginx (other)".to_owned(), 0.25)]));
        let alone = Window::between(Some(&before), &after, true, None);
        assert_eq!(alone.waited, BTreeMap::from([("nginx (other)".to_owned(), 0.0)]));
        let idle = Window::between(Some(&after), &after, false, None);
        assert!(idle.waited.is_empty(), "who wanted nothing has not waited");
    }
}
