//! A lent task holds what it uses. Its node is not told: the task's limits stay, and lent work may use all that is idle.
//!
//! | what fails | what follows |
//! |---|---|
//! | the allocator | the agent names the task's request, and the job engine fits that to its use again |
//! | the link to the agent | the task keeps its last size; the node still protects its owners by itself |

use crate::{
    machine::Machine,
    model::{effect::Effect, executor::Kind, reply::Reply, tasks::Task},
    policy::lent_memory::victims,
};
use headroom_types::{
    ids::TaskHandle,
    report::Usage,
    resources::Amounts,
    task_status::{Reason, TaskState},
    time::Time,
};
use std::{sync::Arc, time::Duration};

impl Machine {
    pub(crate) fn resize_lent(
        &mut self,
        now: Time,
        handle: TaskHandle,
        size: Usage,
        promised_memory_milli_mib: u64,
        effects: &mut Vec<Effect>,
    ) -> Reply {
        let is_plain = |task: &&mut Task| {
            task.revocable && task.kind == Kind::Alone && task.state == TaskState::Running
        };
        let Some(task) = self.state.tasks.by_handle.get_mut(&handle).filter(is_plain) else {
            return Reply::Done;
        };
        task.promised_memory_milli_mib = promised_memory_milli_mib;
        let before = task.clone();
        let Some(slot) = self.state.agents.slot(before.agent) else { return Reply::Done };
        let mut after = before.clone();
        after.request.amounts = self.granted_lent(&before, slot, size);
        let held = before.request.amounts.memory_milli_mib();
        if size.memory_milli_mib > Some(held) && before.usage.memory_need_milli_mib() > Some(held) {
            let victims = self.victims_of_growth(&before, slot);
            for victim in &victims {
                self.end_task(*victim, Some(Duration::ZERO), Reason::Preempted, effects);
                if let Some(kill) =
                    self.state.tasks.by_handle.get_mut(victim).and_then(|it| it.kill.as_mut())
                {
                    kill.is_for_memory = true;
                }
            }
            if victims.contains(&handle) {
                return Reply::Done;
            }
        }
        if after.request != before.request && !after.request.amounts.is_zero() {
            self.charge_resize(&before, &after);
            self.release_of_task(&before);
            self.hold_for_task(&after);
            self.state.tasks.by_handle.insert(handle, after);
            self.lending_changed(now, slot, effects);
        }
        Reply::Done
    }

    /// It holds the memory that it needs in any case, and a margin only if that is free.
    fn granted_lent(&self, task: &Task, slot: usize, size: Usage) -> Amounts {
        let held = task.request.amounts;
        let wanted = size.or(held);
        let free =
            self.state.agents.at(slot).map_or(Amounts::ZERO, |it| it.lendable.minus(it.lent));
        let more = Amounts::of(wanted.cpus_milli(), free.memory_milli_mib());
        let (more, _) = self.state.within_limits(self.state.accounts.get(task.account), more);
        let need = Amounts::of(0, task.usage.memory_need_milli_mib().unwrap_or(0));
        let others = held.minus(Usage::default().or(held));
        wanted.min(held.plus(more).max(need)).plus(others)
    }

    /// Of its node, or else of its user, if that is at a limit.
    fn victims_of_growth(&self, grown: &Task, slot: usize) -> Vec<TaskHandle> {
        let state = &self.state;
        let Some(agent) = state.agents.at(slot) else { return Vec::new() };
        let claim = |task: &Arc<Task>| state.claim_of(task);
        let of_node = agent.tasks.iter().filter_map(|handle| state.tasks.by_handle.get(handle));
        let memory = state.lent_memory(agent);
        let margin = agent.total.amounts.memory_milli_mib().saturating_sub(memory.ceiling);
        let found = victims(of_node.filter_map(claim).collect(), memory.capacity, margin);
        let account = state.accounts.get(grown.account);
        let capacity = state.lent_memory_within_limits(account);
        let need = grown.usage.memory_need_milli_mib().unwrap_or(0);
        let of_others = account.lent.minus(grown.request.amounts).memory_milli_mib();
        if !found.is_empty() || of_others + need <= capacity {
            return found;
        }
        let of_account =
            state.tasks.by_handle.values().filter(|task| task.account == grown.account);
        victims(of_account.filter_map(claim).collect(), capacity, 0)
    }
}
