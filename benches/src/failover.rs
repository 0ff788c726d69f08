//! Kills leading allocators of a large cluster, and times how soon the next one offers resources.
//!
//! Three allocators and a ZooKeeper ensemble of three run as separate processes. This process has all
//! agents, each with its own connections to ensemble and allocator, and a framework.

mod agents;

use crate::{
    error::BenchError,
    process::{Memory, cpu_time, memory},
    runtime::start,
    wire::{LONG, resources},
};
use agents::SimulatedAgents;
use headroom_client::{Allocators as Leader, Client, Events, Framework};
use headroom_proto::v1::{self, TaskState, event::Event};
use headroom_tests::{Allocators, MEASURED_SESSION};
use humantime::parse_rfc3339;
use serde::Serialize;
use std::time::{Duration, Instant, SystemTime};
use tokio::{
    runtime::{Builder, Handle},
    time::{sleep, timeout},
};

const AGENTS: usize = 10_000;
const TASKS_AN_AGENT: usize = 10;
const KILLS: usize = 20;
/// Agents and kills of a quick run.
const QUICK: (usize, usize) = (500, 2);
const RETRY: Duration = Duration::from_millis(20);
/// More than any failover timeout of this benchmark.
const HOUR_MS: u64 = 3_600_000;

/// The result of all kills.
#[derive(Clone, Debug, Serialize)]
pub struct Measured {
    pub agents: usize,
    /// Running tasks at the end, in the allocator's list.
    pub tasks: usize,
    /// Tasks that should run and are not in that list.
    pub tasks_lost: usize,
    /// Session timeout of the allocators.
    pub session_timeout_s: f64,
    pub takeovers: Vec<Takeover>,
    /// The last leader's memory a minute later, when the connections have used their buffers. A quick run does not wait.
    pub later_rss_mib: f64,
}

/// One change of the leader. Times count from the end of the last leader.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Takeover {
    /// Until the next leader was elected.
    pub elected_s: f64,
    /// Until it had read the registry and listened.
    pub serving_s: f64,
    /// Until the framework got an offer, on which it could launch a task.
    pub offer_s: f64,
    /// Until all agents were back with their tasks.
    pub all_agents_s: f64,
    /// CPU time of the next leader until then.
    pub cpu_s: f64,
    /// Its memory then.
    #[serde(flatten)]
    pub memory: Memory,
}

/// Starts the cluster and kills its leaders.
///
/// # Errors
/// [`BenchError::Absent`] without ZooKeeper. Otherwise a process did not start or did not answer.
pub fn measure(quick: bool) -> Result<Measured, BenchError> {
    let (agents, kills) = if quick { QUICK } else { (AGENTS, KILLS) };
    let raised = headroom_server::descriptors::raise().map_err(std::io::Error::from);
    raised.map_err(BenchError::io("cannot raise", "the limit on descriptors"))?;
    let cluster = Allocators::start_measured();
    let cluster =
        cluster.ok_or_else(|| BenchError::Absent("ZooKeeper is not installed".to_owned()))?;
    // The framework must not wait for the agents' threads.
    let [own, agents_own] = [1, 2]
        .map(|threads| start(Builder::new_multi_thread().worker_threads(threads).enable_all()));
    let agents_own = agents_own?;
    own?.block_on(takeovers(cluster, agents_own.handle(), agents, kills))
}

async fn takeovers(
    mut cluster: Allocators,
    agents_own: &Handle,
    agents: usize,
    kills: usize,
) -> Result<Measured, BenchError> {
    let url = cluster.zookeeper.url("headroom");
    let mut leader = cluster.wait_for_leader(None);
    let address: Leader = url.parse().map_err(BenchError::Core)?;
    let client = Client::connect(&address).await?;
    let info = v1::FrameworkInfo {
        name: "bench".to_owned(),
        failover_timeout_ms: HOUR_MS,
        ..v1::FrameworkInfo::default()
    };
    let mut framework = Framework::new(&client, info);
    let _events = framework.subscribe().await?;
    framework.suppress().await?;
    let simulated =
        SimulatedAgents::start(agents_own, &url, framework.id(), agents, TASKS_AN_AGENT)?;
    simulated.all_linked_after(0).await?;
    let mut takeovers = Vec::new();
    for kill in 0..kills {
        let epoch = simulated.epoch();
        let pids: Vec<_> = (0..3).map(|number| cluster.pid(number)).collect();
        let used = pids.iter().map(|pid| cpu_time(*pid)).collect::<Result<Vec<_>, _>>()?;
        cluster.kill(leader);
        let (killed, killed_at) = (Instant::now(), SystemTime::now());
        offer(&mut framework, format!("after-{kill}")).await?;
        let offer_s = killed.elapsed().as_secs_f64();
        simulated.all_linked_after(epoch).await?;
        let all_agents_s = killed.elapsed().as_secs_f64();
        let next = cluster.wait_for_leader(Some(leader));
        let cpu_s = (cpu_time(pids[next])? - used[next]).as_secs_f64();
        let log = cluster.log(next);
        takeovers.push(Takeover {
            elected_s: logged_after(killed_at, &log, "elected"),
            serving_s: logged_after(killed_at, &log, "listening"),
            offer_s,
            all_agents_s,
            cpu_s,
            memory: memory(pids[next])?,
        });
        cluster.start_allocator(leader);
        leader = next;
    }
    sleep(Duration::from_secs(if kills == KILLS { 60 } else { 0 })).await;
    let later_rss_mib = memory(cluster.pid(leader))?.rss_mib;
    let running = |task: &&v1::TaskInstance| task.state() == TaskState::Running;
    let tasks = client.cluster(false).await?.tasks.iter().filter(running).count();
    Ok(Measured {
        agents,
        tasks,
        tasks_lost: (agents * TASKS_AN_AGENT).saturating_sub(tasks),
        session_timeout_s: MEASURED_SESSION.as_secs_f64(),
        takeovers,
        later_rss_mib,
    })
}

/// Seconds from `start` to the newest line with `word`. NaN: there is none after it.
fn logged_after(start: SystemTime, log: &str, word: &str) -> f64 {
    let line = log.lines().rfind(|line| line.contains(word));
    let time = line.and_then(|line| parse_rfc3339(line.split_whitespace().next()?).ok());
    let span = time.and_then(|time| time.duration_since(start).ok());
    span.map_or(f64::NAN, |span| span.as_secs_f64())
}

/// Subscribes to the next leader, and launches a task on its first offer.
async fn offer(framework: &mut Framework, name: String) -> Result<(), BenchError> {
    let mut events = subscribed(framework).await?;
    let offer = async {
        loop {
            match events.next().await? {
                Event::Offers(mut offers) if !offers.offers.is_empty() => {
                    return Some(offers.offers.swap_remove(0));
                }
                _ => {}
            }
        }
    };
    let offer = timeout(LONG, offer).await.ok().flatten();
    let offer = offer.ok_or_else(|| BenchError::Waited("the next leader's offer".to_owned()))?;
    let task = v1::TaskInfo {
        task_id: name,
        resources: Some(resources(1.0, 256.0)),
        command: Some(v1::Command { shell: "true".to_owned(), ..v1::Command::default() }),
        ..v1::TaskInfo::default()
    };
    framework.accept(offer.offer_id, vec![task]).await?;
    Ok(framework.suppress().await?)
}

async fn subscribed(framework: &mut Framework) -> Result<Events, BenchError> {
    let deadline = Instant::now() + LONG;
    loop {
        match framework.subscribe().await {
            Err(error) if error.is_temporary() && Instant::now() < deadline => sleep(RETRY).await,
            subscribed => return Ok(subscribed?),
        }
    }
}
