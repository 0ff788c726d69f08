//! Keeps what each agent may lend up to date.

use crate::{
    amounts::{ids::OfferId, resources::Amounts, time::Time},
    machine::Machine,
    model::{agents::Agent, lending::LendingMode},
    policy::overcommit::{forecast, idle_cpus, is_fresh, lendable, unrequested_memory},
};

impl Agent {
    /// Disk that is neither requested by guaranteed tasks nor reserved, in thousandths of a MiB. It needs no
    /// forecast, and is never taken back here: the agent preempts lent tasks when free space runs short.
    fn unrequested_disk(&self) -> u64 {
        let promised = self.held.amounts.plus(self.kept.idle().sum().amounts);
        self.total.amounts.minus(promised).max(self.lent).disk_milli_mib()
    }
}

impl Machine {
    /// Computes an agent's revocable resources again.
    pub(crate) fn refresh_lending(&mut self, now: Time, slot: usize) {
        let Some(agent) = self.state.agents.at(slot) else { return };
        let (forecast, measured) = forecast(&agent.report, agent.peaks);
        let settings = &self.state.settings;
        let is_there = agent.connected && agent.standing.is_active();
        let lends = is_there && agent.report.lending && is_fresh(agent, now, settings);
        let may = if lends {
            let by_forecast = lendable(agent.total.amounts, forecast, measured, settings);
            let cpus = if agent.lends_only {
                idle_cpus(agent, settings)
            } else {
                by_forecast.cpus_milli()
            };
            let memory = by_forecast.memory_milli_mib().max(unrequested_memory(agent, settings));
            Amounts::of(cpus, memory)
        } else {
            Amounts::ZERO
        };
        // New tasks count in full, so that the sum may exceed what there is. No peak can.
        let forecast = agent.reported.map(|_| forecast.min(agent.total.amounts));
        let may = if may.is_zero() { may } else { may.with_disk(agent.unrequested_disk()) };
        let (lendable, would_lend) = match self.state.lending_mode_of(agent.id) {
            LendingMode::On => (may, Amounts::ZERO),
            LendingMode::Shadow => (Amounts::ZERO, may),
            LendingMode::Off => (Amounts::ZERO, Amounts::ZERO),
        };
        if (agent.lendable, agent.would_lend, agent.forecast) == (lendable, would_lend, forecast) {
            return;
        }
        self.state.agents.update_at(slot, |agent| {
            agent.lendable = lendable;
            agent.would_lend = would_lend;
            agent.forecast = forecast;
        });
    }

    /// Revocable offers that exceed the agent's revocable resources, newest first.
    pub(crate) fn overdrawn_offers(&self, agent: &Agent) -> Vec<OfferId> {
        let mut over = agent.lent.plus(agent.lent_offered).minus(agent.lendable);
        let mut overdrawn = Vec::new();
        for id in agent.offers.iter().rev() {
            let Some(offer) = self.state.offers.get(*id).filter(|offer| offer.revocable) else {
                continue;
            };
            if over.is_zero() {
                break;
            }
            over = over.minus(offer.made.resources.amounts);
            overdrawn.push(*id);
        }
        overdrawn
    }
}
