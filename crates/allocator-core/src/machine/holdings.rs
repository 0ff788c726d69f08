//! Updates the allocations of agent, framework, account and role together. No other code changes them.

use crate::{
    machine::Machine,
    model::{
        allocations::{Holder, Kept},
        command::Caller,
        effect::{AgentOrder, Effect},
        executor::Kind,
        peaks::Peaks,
        reply::{Refusal, Reply},
        roles::RoleSlot,
        seat::SeatSlot,
        shared_gpus::GpuNumber,
        slot::AccountSlot,
        tasks::Task,
    },
};
use headroom_types::{
    report::Usage,
    reservation::Parts,
    resources::{Amounts, Resources},
    task_status::TaskState,
    time::Time,
};
use std::sync::Arc;

/// An allocation of one agent's resources to a role, and to a framework if that still has the role.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Holding<'a> {
    pub(crate) seat: Option<SeatSlot>,
    pub(crate) role: RoleSlot,
    pub(crate) account: AccountSlot,
    pub(crate) agent: usize,
    pub(crate) resources: &'a Resources,
    /// The reserved part of `resources`. Empty for revocable resources.
    pub(crate) reserved: &'a Parts,
    pub(crate) revocable: bool,
    /// The GPU of which `resources` have a share.
    pub(crate) shared_gpu: Option<GpuNumber>,
    /// The predicted peak of a task's usage.
    pub(crate) peaks: Peaks,
}

impl Machine {
    /// Adds an allocation to the agent, the framework and the role.
    pub(crate) fn hold(&mut self, holding: Holding<'_>, holder: Holder) {
        self.change_holdings::<true>(holding, holder);
        let Holding { role, resources, reserved, revocable, .. } = holding;
        self.state.roles.hold(role, resources.amounts, reserved, revocable);
    }

    /// Removes an allocation from the agent, the framework and the role.
    pub(crate) fn release(&mut self, holding: Holding<'_>, holder: Holder) {
        self.change_holdings::<false>(holding, holder);
        let Holding { role, resources, reserved, revocable, .. } = holding;
        let let_go = self.state.roles.release(role, resources.amounts, reserved, revocable);
        self.let_go(let_go);
    }

    fn change_holdings<const ADDS: bool>(&mut self, holding: Holding<'_>, holder: Holder) {
        let Holding { seat, account, agent, resources, reserved, revocable, peaks, .. } = holding;
        let (agents, amounts) = (&mut self.state.agents, resources.amounts);
        let change =
            |of: &mut Amounts| *of = if ADDS { of.plus(amounts) } else { of.minus(amounts) };
        let changed = |of: &Resources| if ADDS { of.plus(resources) } else { of.minus(resources) };
        if let Some(gpu) = holding.shared_gpu {
            agents.change_share(agent, gpu, amounts.gpus_milli(), ADDS);
        }
        if amounts.gpus_milli() > 0 && holder == Holder::Task {
            change(&mut agents.gpu_work);
        }
        if reserved.is_empty() && holder == Holder::Offer {
            agents.change_offered::<ADDS>(agent, resources, revocable);
        } else {
            agents.change_held(agent, |agent| {
                (if ADDS { Kept::hold } else { Kept::release })(&mut agent.kept, reserved, holder);
                match (revocable, holder) {
                    (false, Holder::Offer) => agent.offered = changed(&agent.offered),
                    (false, Holder::Task) => {
                        agent.held = changed(&agent.held);
                        agent.peaks =
                            if ADDS { agent.peaks.plus(peaks) } else { agent.peaks.minus(peaks) };
                    }
                    (true, Holder::Offer) => change(&mut agent.lent_offered),
                    (true, Holder::Task) => change(&mut agent.lent),
                }
                if !resources.ports.is_empty() {
                    agent.derive();
                }
            });
        }
        if let Some(slot) = seat
            && let Some(seat) = self.state.seats.at_mut(slot)
        {
            change(&mut seat.held);
            self.orders.seat_changed(slot);
        }
        self.book::<ADDS>(account, amounts, revocable);
    }
}

// A running task gets another size.
//
// It takes only what would be offered to its role, and nothing of an outstanding offer. A lost order is repeated when
// the agent returns. After a restart of the allocator, the size that the agent knows counts.

impl Machine {
    /// Changes nothing of a task that has ended meanwhile, or that holds lent or reserved resources.
    pub(crate) fn resize(
        &mut self,
        now: Time,
        caller: Caller,
        name: &str,
        size: Usage,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let handle = self.caller(caller)?.tasks.get(name).copied();
        let task = handle.and_then(|handle| self.state.tasks.by_handle.get(&handle));
        let is_plain = |task: &&Arc<Task>| {
            let is_promised = !task.revocable && task.reserved.is_empty();
            is_promised && task.kind == Kind::Alone && task.state == TaskState::Running
        };
        let Some(before) = task.filter(is_plain).cloned() else { return Ok(Reply::Done) };
        let Some(slot) = self.state.agents.slot(before.agent) else { return Ok(Reply::Done) };
        let mut after = Task::clone(&before);
        after.request.amounts = self.granted(&before, slot, size);
        if after.request == before.request || after.request.amounts.is_zero() {
            return Ok(Reply::Done);
        }
        self.release_of_task(&before);
        self.hold_for_task(&after);
        let (request, reserved) = (after.request.clone(), after.reserved.clone());
        let order = AgentOrder::Promote { task: after.handle, request, reserved };
        effects.push(Effect::Agent(after.agent, order));
        self.state.tasks.by_handle.insert(after.handle, after);
        self.lending_changed(now, slot, effects);
        Ok(Reply::Done)
    }

    /// As much of `size` as the agent and the role have room for.
    fn granted(&self, task: &Task, slot: usize, size: Usage) -> Amounts {
        let held = task.request.amounts;
        let others = held.minus(Usage::default().or(held));
        let free = self.state.agents.at(slot).map_or(Amounts::ZERO, |agent| agent.free_amounts());
        let (room, _) = self.state.roles.room(task.role, free, self.state.spare());
        let (room, _) = self.state.within_limits(self.state.accounts.get(task.account), room);
        size.or(held).plus(others).min(held.plus(room))
    }
}
