//! A job that names no sizes starts with what its last runs needed.

use headroom_jobs::sizing;

use super::args::RunArgs;
use super::plan::Plan;
use crate::amount;
use crate::client::Client;
use crate::job::past_runs;
use crate::output;

/// Without a history it starts with the usual sizes.
pub(super) async fn size(plan: &mut Plan, args: &RunArgs, client: &Client) {
    let task = &args.task;
    if args.name.is_none() || args.restart {
        return;
    }
    let mut ended = past_runs::of(client, &plan.framework.name).await.unwrap_or_default();
    ended.retain(|one| one.user == plan.framework.user);
    let (cpus, memory_mib) = sizing::next_run(&past_runs::runs(&ended));
    let before = plan.wanted.clone();
    if let Some(cpus) = cpus.filter(|_| task.cpus.is_none() && task.limit_cpus.is_none()) {
        plan.wanted.cpus = cpus;
    }
    // It is also the limit, and a run may need more than those before it.
    if let Some(mib) = memory_mib.filter(|_| task.memory.is_none() && task.limit_memory.is_none()) {
        plan.wanted.memory_mib = before.memory_mib.max(mib);
    }
    if plan.wanted != before {
        let sizes = amount::both(&plan.wanted);
        output::note(format!("{} gets {sizes}, as its last runs needed", plan.task_id));
    }
}
