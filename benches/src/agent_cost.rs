//! CPU and memory of the agent on a node with 50 tasks, first without and then with a task on
//! revocable resources.

use crate::{
    error::BenchError,
    others::{SERVICES, Services},
    process::{Memory, cpu_time, memory},
    runtime::start,
    wire::{Framework, LONG, connect, next, resources},
};
use headroom_proto::v1::{
    self, Event, TaskState, event::Event as Kind, operator_client::OperatorClient,
};
use headroom_tests::{Cluster, Settings};
use nix::unistd::geteuid;
use serde::Serialize;
use std::time::{Duration, Instant};
use tokio::{
    runtime::Builder,
    time::{sleep, timeout},
};
use tonic::Streaming;

pub const TASKS: usize = 50;
const WINDOW: Duration = Duration::from_secs(30);
const SETTLE: Duration = Duration::from_secs(10);
const QUICK_WINDOW: Duration = Duration::from_secs(5);
const QUICK_SETTLE: Duration = Duration::from_secs(3);
/// More CPUs than the machine has, so that some are left for revocable offers even if other
/// programs keep the machine busy.
const NODE_CPUS: f64 = 8.0;
const TASK_MEMORY_MIB: f64 = 64.0;
const LENT_ROLE: &str = "bench-lent";
const LENT_CPUS: f64 = 0.5;

/// The agent's cost during one measurement.
#[derive(Clone, Debug, Serialize)]
pub struct Window {
    /// Running tasks on revocable resources. With at least one, the agent checks the node's
    /// pressure every 100 ms.
    pub lent_tasks: usize,
    /// Cgroups that others made, such as services.
    pub services: usize,
    /// Length of the measurement.
    pub seconds: f64,
    /// CPU time of all the agent's threads, in percent of one core.
    pub cpu_percent: f64,
    /// The agent's memory at the end of the measurement.
    #[serde(flatten)]
    pub memory: Memory,
    /// The allocator's CPU time, in percent of one core.
    pub allocator_cpu_percent: f64,
}

/// Both measurements, and the cost of the processes beside the agent.
#[derive(Clone, Debug, Serialize)]
pub struct Measured {
    /// Running tasks on guaranteed resources.
    pub tasks: usize,
    /// The agent's source of measurements (docs/concepts/measuring.md).
    pub measurement_mode: String,
    /// The measurement without, then the one with, a task on revocable resources.
    pub windows: Vec<Window>,
    /// Number of supervisor processes; each container has one.
    pub supervisors: usize,
    /// Memory of all supervisors together.
    pub supervisors_memory: Memory,
    pub allocator_memory: Memory,
}

/// Starts an allocator and an agent, runs the tasks and measures the agent.
///
/// # Errors
/// [`BenchError::Absent`] without root. Otherwise a process did not start or did not answer.
pub fn measure(quick: bool) -> Result<Measured, BenchError> {
    if !geteuid().is_root() {
        return Err(BenchError::Absent("cgroups and kernel programs need root".to_owned()));
    }
    let runtime = start(Builder::new_current_thread().enable_all())?;
    // The tasks leave half of it. Memory that they have asked for is not lent in their first two hours.
    let memory = TASK_MEMORY_MIB * TASKS as f64 * 2.0;
    let node = format!("cpus = {NODE_CPUS:.1}\nmemory_mib = {memory:.1}\n");
    let settings = Settings::default().agent("forecast_young_s = 2\nforecast_horizon_s = 3\n");
    let cluster = Cluster::start_separately(&settings.agent(&node));
    runtime.block_on(measure_on(&cluster, quick)).map_err(|error| match error {
        BenchError::Waited(what) => {
            BenchError::Waited(format!("{what}; the agent's log:\n{}", cluster.agent().log()))
        }
        other => other,
    })
}

async fn measure_on(cluster: &Cluster, quick: bool) -> Result<Measured, BenchError> {
    let url = format!("http://{}", cluster.address());
    let (settle, window) = if quick { (QUICK_SETTLE, QUICK_WINDOW) } else { (SETTLE, WINDOW) };
    let info = v1::FrameworkInfo { name: "bench-sleepers".to_owned(), ..Default::default() };
    let (mut sleepers, mut events) = Framework::subscribe(&url, info).await?;
    let share = NODE_CPUS / TASKS as f64;
    let tasks = (0..TASKS).map(|at| sleeper(&format!("sleep-{at}"), share, TASK_MEMORY_MIB));
    with_timeout(run(&mut sleepers, &mut events, tasks.collect())).await?;
    sleep(settle).await;
    let without = measure_window(cluster, 0, window).await?;

    let (mut lent, mut lent_events) = subscribe_lent(&url).await?;
    let task = vec![sleeper("lent", LENT_CPUS, TASK_MEMORY_MIB)];
    with_timeout(run(&mut lent, &mut lent_events, task)).await?;
    sleep(settle).await;
    let with = measure_window(cluster, 1, window).await?;
    // They come last: after such a jump the node lends no memory for a while.
    let services = Services::start()?;
    sleep(settle).await;
    let beside = Window { services: SERVICES, ..measure_window(cluster, 1, window).await? };
    drop(services);

    let (measurement_mode, lent_tasks) = agent_state(&url).await?;
    if lent_tasks != 1 {
        return Err(BenchError::Core(format!("{lent_tasks} tasks run on lent resources, not 1")));
    }
    let supervisors = cluster.workspace.cgroups.supervisors();
    let mut supervisors_memory = Memory { pss_mib: Some(0.0), ..Memory::default() };
    for pid in &supervisors {
        supervisors_memory = supervisors_memory.plus(memory(*pid)?);
    }
    let allocator_memory = memory(cluster.allocator().pid())?;
    for (framework, events) in [(&mut sleepers, &mut events), (&mut lent, &mut lent_events)] {
        framework.teardown().await?;
        // The stream ends once the allocator has ordered the agent to kill the tasks.
        while let Ok(Some(_)) = events.message().await {}
    }
    wait_until_none_runs(&url).await?;
    Ok(Measured {
        tasks: TASKS,
        measurement_mode,
        windows: vec![without, with, beside],
        supervisors: supervisors.len(),
        supervisors_memory,
        allocator_memory,
    })
}

fn sleeper(name: &str, cpus: f64, memory_mib: f64) -> v1::TaskInfo {
    v1::TaskInfo {
        task_id: name.to_owned(),
        resources: Some(resources(cpus, memory_mib)),
        command: Some(v1::Command {
            argv: vec!["sleep".to_owned(), "100000".to_owned()],
            ..Default::default()
        }),
        ..Default::default()
    }
}

/// Subscribes a framework that gets revocable offers because its role is opportunistic.
async fn subscribe_lent(address: &str) -> Result<(Framework, Streaming<Event>), BenchError> {
    let mut operator = OperatorClient::new(connect(address).await?);
    let role = v1::SetRoleRequest {
        name: LENT_ROLE.to_owned(),
        opportunistic: Some(true),
        gpu_shares: None,
        ..Default::default()
    };
    operator.set_role(role).await.map_err(BenchError::call("set_role"))?;
    let info = v1::FrameworkInfo {
        name: "bench-lent".to_owned(),
        role: LENT_ROLE.to_owned(),
        ..Default::default()
    };
    let (mut framework, events) = Framework::subscribe(address, info).await?;
    let resources = Some(resources(LENT_CPUS, TASK_MEMORY_MIB));
    framework
        .want(vec![v1::Wanted { name: "lent".to_owned(), resources, ..Default::default() }])
        .await?;
    Ok((framework, events))
}

/// Limits the time of `run` as a whole: heartbeats keep coming, so waiting for the next event never
/// times out.
async fn with_timeout(run: impl Future<Output = Result<(), BenchError>>) -> Result<(), BenchError> {
    timeout(LONG * 2, run).await.map_err(|_| BenchError::Waited("all tasks to run".to_owned()))?
}

/// Launches all tasks on the first offer and waits until all of them run.
pub(crate) async fn run(
    framework: &mut Framework,
    events: &mut Streaming<Event>,
    tasks: Vec<v1::TaskInfo>,
) -> Result<(), BenchError> {
    let mut missing = tasks.len();
    let mut tasks = Some(tasks);
    while missing > 0 {
        match next(events, "the tasks to run").await?.event {
            Some(Kind::Offers(offers)) => {
                if let (Some(offer), Some(tasks)) = (offers.offers.first(), tasks.take()) {
                    framework.accept(&offer.offer_id, tasks).await?;
                    framework.suppress().await?;
                }
            }
            Some(Kind::Update(status)) => {
                framework.acknowledge(&status).await?;
                match status.state() {
                    TaskState::Running => missing -= 1,
                    TaskState::Staging => {}
                    _ => return Err(BenchError::Core(format!("a task does not run: {status:?}"))),
                }
            }
            _ => {}
        }
    }
    Ok(())
}

async fn measure_window(
    cluster: &Cluster,
    lent_tasks: usize,
    window: Duration,
) -> Result<Window, BenchError> {
    let (agent, allocator) = (cluster.agent().pid(), cluster.allocator().pid());
    let start = Instant::now();
    let before = (cpu_time(agent)?, cpu_time(allocator)?);
    sleep(window).await;
    let after = (cpu_time(agent)?, cpu_time(allocator)?);
    let seconds = start.elapsed().as_secs_f64();
    let percent =
        |after: Duration, before: Duration| (after - before).as_secs_f64() / seconds * 100.0;
    Ok(Window {
        lent_tasks,
        services: 0,
        seconds,
        cpu_percent: percent(after.0, before.0),
        memory: memory(agent)?,
        allocator_cpu_percent: percent(after.1, before.1),
    })
}

async fn cluster(address: &str) -> Result<v1::Cluster, BenchError> {
    let mut operator = OperatorClient::new(connect(address).await?);
    let answer =
        operator.get_cluster(v1::GetClusterRequest { ended: false, ..Default::default() }).await;
    answer.map(tonic::Response::into_inner).map_err(BenchError::call("get_cluster"))
}

/// The agent's source of measurements, and the number of tasks on revocable resources.
async fn agent_state(address: &str) -> Result<(String, usize), BenchError> {
    let cluster = cluster(address).await?;
    let measurement_mode = cluster.agents.first().map_or("", |agent| &agent.rung);
    let measurement_mode = headroom_proto::measurement_mode(measurement_mode).to_owned();
    Ok((measurement_mode, cluster.tasks.iter().filter(|task| task.revocable).count()))
}

async fn wait_until_none_runs(address: &str) -> Result<(), BenchError> {
    let deadline = Instant::now() + LONG;
    while !cluster(address).await?.tasks.is_empty() {
        if Instant::now() > deadline {
            return Err(BenchError::Waited("the tasks to end".to_owned()));
        }
        sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}
