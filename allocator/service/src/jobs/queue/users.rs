//! What each user holds, uses and waits for.

use super::Entry;
use headroom_allocator_core::machine::State;
use headroom_types::{report::Usage, resources::Amounts};
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, Default)]
pub struct Load {
    pub(crate) running_tasks: usize,
    pub held: Amounts,
    /// The part of `held` that is lent.
    pub lent: Amounts,
    /// Of the tasks that are measured.
    pub used: Usage,
    pub(crate) waiting_jobs: usize,
    pub(crate) waiting_tasks: usize,
    pub(crate) waiting: Amounts,
    /// The part of `waiting_tasks` whose jobs request resources now.
    pub requesting_tasks: usize,
}

/// By user, for all who have a running task or one of these entries.
pub fn loads<'a>(state: &'a State, entries: &[Entry<'a>]) -> BTreeMap<&'a str, Load> {
    let mut loads = BTreeMap::<&str, Load>::new();
    for task in state.tasks.by_handle.values().filter(|task| task.state.holds_resources()) {
        let Some(framework) = state.frameworks.get(&task.framework) else { continue };
        let load = loads.entry(framework.info.person()).or_default();
        load.running_tasks += usize::from(!task.kind.is_executor());
        load.held = load.held.plus(task.request.amounts);
        if task.revocable {
            load.lent = load.lent.plus(task.request.amounts);
        }
        add(&mut load.used.cpus_milli, task.usage.usage.cpus_milli);
        add(&mut load.used.memory_milli_mib, task.usage.usage.memory_milli_mib);
    }
    for entry in entries {
        let load = loads.entry(entry.framework.info.person()).or_default();
        load.waiting_jobs += 1;
        load.waiting_tasks += entry.backlog.tasks;
        load.waiting = load.waiting.plus(entry.backlog.total);
        if entry.position.is_some() {
            load.requesting_tasks += entry.backlog.tasks;
        }
    }
    loads
}

fn add(sum: &mut Option<u64>, measured: Option<u64>) {
    if let Some(measured) = measured {
        *sum = Some(sum.unwrap_or(0).saturating_add(measured));
    }
}
