//! A task on lent resources gets promised ones instead, and runs on.
//!
//! Otherwise such a task would stay revocable to its end, although its node may have free resources
//! by now. Its framework accepts a promised offer of the same node for it. So fair shares
//! (`fairness`) decide, as for a launch.

use crate::{
    amounts::{
        ids::{OfferId, TaskHandle},
        resources::Resources,
        time::Time,
    },
    machine::{Machine, holdings::Holding},
    model::{
        allocations::Holder,
        command::{Caller, Promotion, TaskUsage, Usage},
        effect::{AgentOrder, Effect},
        executor::Kind,
        offer::Offer,
        offered_resources::OfferedResources,
        peaks::Peaks,
        reply::{Refusal, Reply},
        reservation::Parts,
        tasks::TaskState,
    },
};
use std::time::Duration;

impl Machine {
    /// Refused, it changes nothing: the task stays lent and the offers stand.
    pub(crate) fn promote(
        &mut self,
        now: Time,
        caller: Caller,
        offers: &[OfferId],
        promotion: Promotion,
        refusal: Duration,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        self.caller(caller)?;
        let Promotion { name, request } = promotion;
        let handle = self.promotable(caller, offers, &name, &request).map_err(Refusal::Invalid)?;
        let taken: Vec<_> = offers.iter().filter_map(|id| self.withdraw(*id)).collect();
        let Some(first) = taken.first() else { return Ok(Reply::Done) };
        let mut rest = OfferedResources::of(&taken);
        // It fits: [`Machine::promotable`] has checked that.
        let reserved = rest.take(&request, None).unwrap_or_default();
        self.make_promised(first, handle, &request, &reserved);
        effects.push(Effect::Agent(
            first.made.agent,
            AgentOrder::Promote { task: handle, request: request.clone(), reserved },
        ));
        if !self.says_wants(first.seat) {
            self.refuse(now, first, rest.resources.amounts, &rest.reserved, refusal);
        }
        self.refresh_demand_at(first.seat);
        self.lending_changed(now, first.agent_slot as usize, effects);
        Ok(Reply::Done)
    }

    /// The lent task of that name, if these offers can carry it where it is; or why not.
    fn promotable(
        &self,
        caller: Caller,
        offers: &[OfferId],
        name: &str,
        request: &Resources,
    ) -> Result<TaskHandle, String> {
        if let Some(fault) = self.offers_fault(caller, offers) {
            return Err(fault);
        }
        let standing = offers.iter().filter_map(|id| self.state.offers.get(*id));
        let standing: Vec<_> = standing.collect();
        let owner = self.state.frameworks.get(&caller.framework);
        let handle = owner.and_then(|owner| owner.tasks.get(name));
        let task = handle.and_then(|handle| self.state.tasks.by_handle.get(handle));
        let Some(task) = task else { return Err(format!("there is no task {name:?}")) };
        if !task.revocable {
            return Err(format!("task {name:?} does not run on lent resources"));
        }
        if task.kind != Kind::Alone {
            return Err(format!("task {name:?} runs in an executor, which stays what it is"));
        }
        if task.state == TaskState::Killing || task.state.is_terminal() {
            return Err(format!("task {name:?} is ending"));
        }
        if standing.iter().any(|offer| offer.made.agent != task.agent || offer.revocable) {
            return Err(format!("task {name:?} can only hold promised resources of its own agent"));
        }
        let seat = self.seat_in(task.framework, task.role);
        if standing.iter().any(|offer| Some(offer.seat) != seat) {
            let role = &self.state.roles.get(task.role).name;
            return Err(format!(
                "task {name:?} can only hold resources offered to its role, {role}"
            ));
        }
        if !request.amounts.has_whole_gpus() {
            return Err(format!("task {name:?} runs already: it can't get a share of a GPU"));
        }
        if request.amounts.is_zero() {
            return Err(format!("task {name:?} asks for nothing"));
        }
        let mut offered = OfferedResources::of(standing);
        if offered.take(request, None).is_none() {
            let all = offered.resources;
            return Err(format!("task {name:?}: it asks for {request}, the offers have {all}"));
        }
        Ok(task.handle)
    }

    /// Moves the holding from lent to promised resources. Its forecast was made under reclaim, so
    /// the task counts with its full request until the next report.
    fn make_promised(
        &mut self,
        offer: &Offer,
        handle: TaskHandle,
        request: &Resources,
        reserved: &Parts,
    ) {
        let Some(task) = self.state.tasks.by_handle.get_mut(&handle) else { return };
        let role = task.role;
        let (seat, agent) = (Some(offer.seat), offer.agent_slot as usize);
        let lent = std::mem::replace(&mut task.request, request.clone());
        task.revocable = false;
        task.reserved.clone_from(reserved);
        task.usage = TaskUsage { forecast: Default::default(), ..task.usage };
        let (none, peaks) = (Parts::default(), Peaks::of(request.amounts, Usage::default()));
        let lent = Holding {
            seat,
            role,
            agent,
            resources: &lent,
            reserved: &none,
            revocable: true,
            shared_gpu: None,
            peaks,
        };
        self.release(lent, Holder::Task);
        let promised = Holding { resources: request, reserved, revocable: false, ..lent };
        self.hold(promised, Holder::Task);
    }
}
