//! Services without sizes use what a trace says. The nodes forecast as real ones do.

use crate::{
    Planted, Violation,
    agent::{Agent, Task},
    descriptions,
    world::World,
};
use headroom_agent_core::forecast::{HeadroomSettings, NodeForecast, NodeTask};
use headroom_types::{
    report::Usage,
    resources::Amounts,
    task_status::{Reason, TaskState},
    time::Time,
};
use std::time::Duration;

const NODES: usize = 3;
const NODE: Amounts = Amounts::of(8_000, 8_192_000);
const FIRST_HOUR: Duration = Duration::from_secs(3_600);

/// What each service uses in each step.
#[derive(Debug)]
pub(crate) struct Recording {
    pub(crate) step: Duration,
    pub(crate) services: Vec<Vec<Amounts>>,
}

#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// Sums over all steps, of CPUs and of memory.
    held: [f64; 2],
    used: [f64; 2],
    /// The use above what its task held.
    uncovered: [f64; 2],
    /// In the first hour, and later.
    pub(crate) memory_ends: [usize; 2],
}

impl Outcome {
    pub(crate) fn held_per_used(&self) -> [f64; 2] {
        [0, 1].map(|at| self.held[at] / self.used[at])
    }

    pub(crate) fn uncovered_share(&self) -> [f64; 2] {
        [0, 1].map(|at| self.uncovered[at] / self.used[at])
    }

    fn count(&mut self, task: &Task) {
        let both = |of: Amounts| [of.cpus(), of.memory_mib()];
        let (held, used) = (both(task.held.request.amounts), both(used(task)));
        for at in 0..2 {
            self.held[at] += held[at];
            self.used[at] += used[at];
            self.uncovered[at] += (used[at] - held[at]).max(0.0);
        }
    }
}

fn used(task: &Task) -> Amounts {
    task.usage.usage.or(Amounts::ZERO)
}

impl Recording {
    pub(crate) fn run(
        &self,
        step: Duration,
        planted: Option<Planted>,
    ) -> Result<Outcome, Violation> {
        let mut world = World::new(0, NODES, NODE, planted)?;
        world.step = step;
        world.advance()?;
        let tasks = (0..self.services.len()).map(descriptions::unsized_service).collect();
        world.leader.submit("root", descriptions::framework(None, tasks))?;
        let settings = HeadroomSettings::default();
        let mut forecasts = vec![NodeForecast::new(&settings, &settings); NODES];
        let steps = self.services.iter().map(Vec::len).min().unwrap_or_default();
        let mut outcome = Outcome::default();
        while world.now < self.step * steps as u32 {
            for (agent, forecast) in world.agents.iter_mut().zip(&mut forecasts) {
                self.measure(world.now, agent, forecast);
                let ends = end_for_memory(agent);
                outcome.memory_ends[usize::from(world.now > FIRST_HOUR)] += ends;
                agent.tasks.values().filter(|task| task.serves()).for_each(|it| outcome.count(it));
            }
            world.advance()?;
        }
        Ok(outcome)
    }

    fn measure(&self, now: Duration, agent: &mut Agent, forecast: &mut NodeForecast) {
        let at = now.div_duration_f64(self.step) as usize;
        let mut present = Vec::new();
        for task in agent.tasks.values_mut().filter(|task| task.serves()) {
            let used = self.services[task.held.name.parse().unwrap_or(0_usize)][at];
            let (cpus, memory) = (used.cpus_milli(), used.memory_milli_mib());
            task.usage.usage = Usage { cpus_milli: Some(cpus), memory_milli_mib: Some(memory) };
            let request = task.held.request.amounts;
            present.push(NodeTask { task: task.held.handle, request, usage: task.usage.usage });
        }
        let system = Usage { cpus_milli: Some(0), memory_milli_mib: Some(0) };
        forecast.observe(Time::ZERO + now, &present, system, agent.total);
        for (handle, task) in &mut agent.tasks {
            task.usage.forecast = forecast.own_peak(*handle);
        }
    }
}

/// A full node ends the tasks that are farthest above what they hold. Returns how many.
fn end_for_memory(agent: &mut Agent) -> usize {
    let mut tasks: Vec<_> = agent.tasks.values_mut().filter(|task| task.serves()).collect();
    tasks.sort_by_key(|task| used(task).minus(task.held.request.amounts).memory_milli_mib());
    let mut sum: u64 = tasks.iter().map(|task| used(task).memory_milli_mib()).sum();
    let mut ends = 0;
    while let Some(task) = tasks.pop().filter(|_| sum > agent.total.memory_milli_mib()) {
        (sum, ends) = (sum - used(task).memory_milli_mib(), ends + 1);
        task.end(TaskState::Failed, Reason::MemoryLimit);
    }
    ends
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_follow_a_use_that_rises_and_falls() {
        let day = |service: u64| {
            let level = move |step: u64| 10 + (step + service * 3) % 12;
            (0..24).map(|step| Amounts::of(level(step) * 30, level(step) * 40_000)).collect()
        };
        let recording =
            Recording { step: Duration::from_secs(300), services: (0..4).map(day).collect() };
        let run = |planted| recording.run(Duration::from_secs(5), planted).expect("a run");
        let outcome = run(None);
        assert!(outcome.held_per_used().iter().all(|ratio| *ratio < 1.6), "{outcome:?}");
        assert!(outcome.uncovered_share().iter().all(|share| *share < 0.02), "{outcome:?}");
        assert_eq!(outcome.memory_ends, [0, 0]);
        assert!(run(Some(Planted::NoResizes)).uncovered_share()[1] > 0.5);
    }
}
