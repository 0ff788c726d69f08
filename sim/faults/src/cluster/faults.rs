//! What goes wrong, step by step, and how it ends.

use super::{
    Agent, Allocator, Cluster,
    connection::{Client, SILENCE_MS, Side},
    fault::Fault,
    journal::Entry,
    probabilities::Who,
};
use headroom_sim::seed::Seed;

/// A span shorter or longer than the timeouts that it touches.
fn span(fate: &mut Seed, longest_ms: u64) -> u64 {
    let most_ms = [1_000, SILENCE_MS, longest_ms][fate.below(3)];
    fate.between(1, most_ms.min(longest_ms))
}

impl Cluster {
    /// Draws what goes wrong in the next step.
    pub(super) fn draw_faults(&mut self) {
        self.draw_allocator_faults();
        self.draw_ensemble_faults();
        self.draw_clock_jump();
        self.draw_node_faults();
        self.draw_client_faults();
        self.env.act_as(Who::World);
        if self.env.one_in(40) {
            let _ = self.operate(Allocator::set_weight);
        }
    }

    fn draw_allocator_faults(&mut self) {
        let env = &mut self.env;
        if let Some(mut fate) = env.strikes(Fault::AllocatorDies) {
            let allocator = fate.below(self.allocators.len());
            let power_fails = env.strikes(Fault::PowerFails).is_some();
            let why = if power_fails { "its power fails" } else { "somebody kills it" };
            env.act_as(Who::Allocator(allocator));
            self.allocators[allocator].die(env, why, power_fails);
        }
        if let Some(mut fate) = env.strikes(Fault::AllocatorStops) {
            // Leaders have more to lose.
            let leader = env.find_leader().filter(|_| fate.below(2) == 0);
            let allocator = leader.unwrap_or_else(|| fate.below(self.allocators.len()));
            let longest_ms = env.options.agent_timeout_ms * 3 / 2;
            self.allocators[allocator].pause(env, span(&mut fate, longest_ms));
        }
        if let Some(disk) = self.allocators[0].disk()
            && self.disk_is_full_until.is_none()
            && let Some(mut fate) = env.strikes(Fault::RegistryFills)
        {
            env.note(Entry::DiskFills);
            disk.set_full(true);
            self.disk_is_full_until = Some(env.now + fate.between(1, 60) * 1_000);
        }
        if self.disk_is_full_until.is_some_and(|until| until <= env.now) {
            self.make_room();
        }
    }

    fn make_room(&mut self) {
        if self.disk_is_full_until.take().is_some() {
            self.env.note(Entry::DiskHasRoom);
            self.allocators[0].disk().into_iter().for_each(|disk| disk.set_full(false));
        }
    }

    /// What befalls several allocators and their ensemble. Half of the spans are longer than a session.
    fn draw_ensemble_faults(&mut self) {
        let env = &mut self.env;
        if env.options.allocators == 1 {
            return;
        }
        let longest_ms = env.options.session_ms * 2;
        if let Some(mut fate) = env.strikes(Fault::EnsembleCut) {
            let leader = env.find_leader().filter(|_| fate.below(2) == 0);
            let allocator = leader.unwrap_or_else(|| fate.below(self.allocators.len()));
            let ms = fate.between(1, longest_ms);
            env.note(Entry::LosesEnsemble { allocator, ms });
            self.ensemble.cut(env, allocator, ms);
        }
        if let Some(mut fate) = env.strikes(Fault::EnsembleFails) {
            self.ensemble.fail(env, fate.between(1, longest_ms));
        }
    }

    fn draw_clock_jump(&mut self) {
        let env = &mut self.env;
        if let Some(mut fate) = env.strikes(Fault::ClockJumps) {
            let machines: Vec<_> = env.clocks.keys().copied().collect();
            let who = machines[fate.below(machines.len())];
            env.note(Entry::ClockJumps { who });
            let by = fate.between(1, 7_200_000);
            if let Some(clock) = env.clocks.get_mut(&who) {
                let is_ahead = by.is_multiple_of(2);
                *(if is_ahead { &mut clock.ahead_ms } else { &mut clock.back_ms }) += by;
            }
        }
    }

    fn draw_node_faults(&mut self) {
        let env = &mut self.env;
        let timeout_ms = env.options.agent_timeout_ms;
        let kinds = [
            Fault::AgentRestarts,
            Fault::NodeReboots,
            Fault::NodeDiskLost,
            Fault::NodeDiskFills,
            Fault::LateOrder,
            Fault::AgentStops,
        ];
        for fault in kinds {
            let Some(mut fate) = env.strikes(fault) else { continue };
            let node = fate.below(self.agents.len());
            let agent = &mut self.agents[node];
            if env.is_stopped(Who::Agent(node)) {
                continue;
            }
            env.act_as(Who::Agent(node));
            match fault {
                Fault::AgentRestarts => agent.restart(env),
                Fault::NodeReboots => agent.reboot(env),
                Fault::NodeDiskLost => agent.lose_disk(env),
                Fault::NodeDiskFills => agent.fill_disk(env, fate.between(1, 60_000)),
                Fault::LateOrder => agent.receive_late(env),
                _ => {
                    let ms = span(&mut fate, timeout_ms * 3 / 2);
                    env.stop(Who::Agent(node), ms, agent.connection());
                }
            }
        }
    }

    /// What befalls the connections of agents and frameworks, and frameworks themselves.
    fn draw_client_faults(&mut self) {
        let timeout_ms = self.env.options.agent_timeout_ms;
        for fault in [Fault::ClientCutOff, Fault::OneWayCut] {
            let Some(mut fate) = self.env.strikes(fault) else { continue };
            // The allocator removes some of them meanwhile.
            let ms = span(&mut fate, timeout_ms * 2);
            let to = [Side::Client, Side::Allocator][fate.below(2)];
            let to = (fault == Fault::OneWayCut).then_some(to);
            match self.draw_client(&mut fate) {
                Client::Agent(node) => self.agents[node].cut_off(&mut self.env, ms, to),
                Client::Framework(index) => self.frameworks[index].cut_off(&mut self.env, ms, to),
            }
        }
        if let Some(mut fate) = self.env.strikes(Fault::ConnectionBreaks)
            && let Some(connection) = self.connection_of(self.draw_client(&mut fate))
        {
            self.env.break_off(connection, SILENCE_MS);
        }
        if let Some(mut fate) = self.env.strikes(Fault::FrameworkStops) {
            let index = fate.below(self.frameworks.len());
            let connection = self.frameworks[index].connection();
            self.env.stop(Who::Framework(index), span(&mut fate, 200_000), connection);
        }
    }

    fn draw_client(&self, fate: &mut Seed) -> Client {
        let at = fate.below(self.agents.len() + self.frameworks.len());
        match at.checked_sub(self.agents.len()) {
            Some(framework) => Client::Framework(framework),
            None => Client::Agent(at),
        }
    }

    fn connection_of(&self, client: Client) -> Option<super::connection::ConnectionId> {
        match client {
            Client::Agent(node) => self.agents[node].connection(),
            Client::Framework(index) => self.frameworks[index].connection(),
        }
    }

    /// Ends all faults. Of several allocators, agents may lose one for good.
    pub(super) fn heal(&mut self) {
        self.make_room();
        let env = &mut self.env;
        env.note(Entry::Heals);
        if env.options.allocators > 1 && env.one_in(2) {
            let allocator = env.seed.below(env.options.allocators);
            env.note(Entry::LosesAgents { allocator });
            env.isolated = Some(allocator);
            let connections = self.agents.iter().filter_map(Agent::connection);
            connections.for_each(|connection| env.break_off(connection, SILENCE_MS));
        }
        // An agent that is heard too seldom gets no work.
        env.options.delay_ms = env.options.delay_ms.min(100);
        env.options.write_ms = env.options.write_ms.min(100);
        env.options.rates.retain(|fault, _| *fault == Fault::WatchLost);
        env.options.rates.values_mut().for_each(|rate| *rate = 100.min(*rate));
        self.allocators.iter_mut().for_each(|allocator| allocator.heal(env.now));
        self.agents.iter_mut().for_each(|agent| agent.heal(env));
        self.frameworks.iter_mut().for_each(|framework| framework.finish(env.now));
    }
}
