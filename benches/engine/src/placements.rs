//! Time from a framework's request until the best-fitting agent is offered, and the rate of
//! placements while as many tasks end as start.

use crate::{
    cluster::{BenchError, Cluster, Shape, amounts, held, hello, info, total},
    metric::{Metrics, histogram, quantiles},
    timing::{self, Took},
};
use headroom_allocator_core::{
    command::{AgentHello, Caller, Command, FrameworkInfo, RequestedTask, Want},
    effect::{AgentOrder, Effect},
};
use headroom_types::{
    ids::{AgentId, TaskHandle},
    task_status::{Reason, TaskState, TaskStatus},
};
use std::time::Duration;

/// Average number of tasks on an agent, before and during the measurement. An agent has room for
/// eight.
const TASKS_AN_AGENT: usize = 5;
const ROOM: usize = 8;
const ACKNOWLEDGED: [u8; 16] = [7; 16];

struct Running {
    agent: AgentId,
    handle: TaskHandle,
    owner: Caller,
    name: String,
}

/// A cluster in use.
pub(crate) struct World {
    pub(crate) cluster: Cluster,
    running: Vec<Running>,
}

pub(crate) fn measure(
    shape: Shape,
    samples: usize,
    metrics: &mut Metrics,
) -> Result<(), BenchError> {
    let mut world = World::new(shape)?;
    world.cluster.reads_cpu_clock = false;
    let mut latencies = histogram();
    for at in 0..samples + samples / 10 {
        let took = world.want_and_let_go()?;
        if at >= samples / 10 {
            latencies.saturating_record(took.wall.as_nanos() as u64);
        }
    }
    for (name, us) in quantiles(&latencies) {
        let metric = metrics.add(format!("want to offer, {name}"), shape, us, "us");
        match name {
            "p50" => metric.target(10.0),
            "p99" => metric.target(25.0),
            _ => metric,
        };
    }
    (0..samples / 10).try_for_each(|_| world.place_and_end().map(|_| ()))?;
    let mut inside = [Duration::ZERO; 4];
    let (done, whole) = timing::timed(|| {
        for _ in 0..samples {
            let took = world.place_and_end()?;
            inside.iter_mut().zip(took).for_each(|(sum, took)| *sum += took.wall);
        }
        Ok(())
    });
    done?;
    // Each command is taken to have been on a CPU for the same share of its time as the whole loop.
    let cpu_share = whole.cpu.div_duration_f64(whole.wall).min(1.0);
    let a_second = samples as f64 / inside.iter().sum::<Duration>().as_secs_f64();
    let metric = metrics.add("sustained placements, in the core", shape, a_second, "a second");
    metric.on_cpu = Some(a_second / cpu_share);
    metric.target(100_000.0);
    for (name, sum) in ["want", "accept", "end", "acknowledge"].into_iter().zip(inside) {
        let each_us = sum.as_secs_f64() * 1e6 / samples as f64;
        let metric = metrics.add(format!("- {name}"), shape, each_us, "us each");
        metric.on_cpu = Some(each_us * cpu_share);
    }
    let a_second = samples as f64 / whole.wall.as_secs_f64();
    metrics.add("- with the workload's own time", shape, a_second, "a second");
    Ok(())
}

impl World {
    pub(crate) fn new(shape: Shape) -> Result<Self, BenchError> {
        let wants =
            |at| FrameworkInfo { says_wants: true, ..info(at, &format!("role-{}", at / 10)) };
        let mut cluster = Cluster::new(shape.agents, (0..shape.frameworks).map(wants))?;
        let mut running = Vec::new();
        for at in 0..shape.agents {
            let mut tasks = Vec::new();
            for _ in 0..cluster.random_below(2 * TASKS_AN_AGENT + 1).min(ROOM - 1) {
                let framework = cluster.random_below(shape.frameworks);
                let mut task = held(running.len(), framework, Default::default());
                task.request = amounts(cluster.random_below(3) as u64 + 1, 256, 256).into();
                running.push(Running {
                    agent: AgentId::from_number(crate::cluster::former(at)),
                    handle: task.handle,
                    owner: cluster.callers[framework],
                    name: task.name.clone(),
                });
                tasks.push(task);
            }
            cluster.apply(Command::AgentHello(AgentHello { tasks, ..hello(at, total()) }))?;
        }
        Ok(Self { cluster, running })
    }

    fn want(&mut self, framework: usize) -> (Command, RequestedTask) {
        let name = self.cluster.new_name();
        let request = amounts(self.cluster.random_below(3) as u64 + 1, 256, 256);
        let want = Want { name: name.clone(), role: None, request: request.into() };
        let launch = RequestedTask { name, request: request.into(), ..RequestedTask::default() };
        (Command::Want(self.cluster.callers[framework], vec![want]), launch)
    }

    fn want_and_let_go(&mut self) -> Result<Took, BenchError> {
        let framework = self.cluster.random_below(self.cluster.callers.len());
        let (command, _) = self.want(framework);
        let took = self.cluster.apply(command)?;
        let offer = self.cluster.out[framework].pop();
        let offer = offer.ok_or_else(|| BenchError("a want got no offer".to_owned()))?.offer;
        let caller = self.cluster.callers[framework];
        self.cluster.apply(Command::Want(caller, Vec::new()))?;
        self.cluster.apply(Command::Decline {
            caller,
            offers: vec![offer],
            refusal: Duration::ZERO,
        })?;
        Ok(took)
    }

    /// Requests resources for one task, launches it, and ends another task. Returns the time of
    /// each step.
    fn place_and_end(&mut self) -> Result<[Took; 4], BenchError> {
        let framework = self.cluster.random_below(self.cluster.callers.len());
        let owner = self.cluster.callers[framework];
        let (command, launch) = self.want(framework);
        let name = launch.name.clone();
        let want = self.cluster.apply(command)?;
        let made = self.cluster.out[framework].pop();
        let made = made.ok_or_else(|| BenchError("a want got no offer".to_owned()))?;
        let offers = vec![made.offer];
        let accept = self.cluster.apply(Command::Accept {
            caller: owner,
            offers,
            actions: vec![launch].into(),
            refusal: Duration::ZERO,
        })?;
        let handle = self.cluster.effects.iter().find_map(|effect| match effect {
            Effect::Agent(_, AgentOrder::Launch(order)) => Some(order.handle),
            _ => None,
        });
        let handle = handle.ok_or_else(|| BenchError("an offer was not launched on".to_owned()))?;
        let at = self.cluster.random_below(self.running.len());
        let new = Running { agent: made.agent, handle, owner, name };
        let old = std::mem::replace(&mut self.running[at], new);
        let status = TaskStatus::of(&old.name, Some(old.agent), TaskState::Finished, Reason::None);
        let status = TaskStatus { uuid: Some(ACKNOWLEDGED), ..status };
        let end = self.cluster.apply(Command::Status {
            agent: old.agent,
            task: old.handle,
            status: Box::new(status),
        })?;
        let acknowledge =
            Command::Acknowledge { caller: old.owner, task: old.name, uuid: ACKNOWLEDGED };
        Ok([want, accept, end, self.cluster.apply(acknowledge)?])
    }
}
