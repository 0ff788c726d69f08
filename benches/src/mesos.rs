//! Waiting times of frameworks that use Mesos' API: for offers from 100 agents, for the
//! subscription when 100 frameworks subscribe at once, and for the launch of many tasks on one real
//! agent.

use crate::{
    error::BenchError,
    latency::{Latencies, Latency},
    loopback::{REPORT_EVERY, configured, finished, report, stored},
    outcome::Outcome,
    runtime::start,
    scheduler::{Scheduler, resources, text},
    wire::{Agent, LONG, resources as amounts},
};
use headroom_proto::v1::{
    self, AgentMessage, agent_message::Message as FromAgent, allocator_message::Message as Order,
};
use headroom_tests::{Cluster, Settings};
use nix::unistd::geteuid;
use serde::Serialize;
use serde_json::{Value, json};
use std::{
    collections::HashMap,
    net::SocketAddr,
    time::{Duration, Instant},
};
use tokio::{runtime, sync::mpsc, task::JoinSet, time::timeout};

const AGENTS: usize = 100;
const FRAMEWORKS: usize = 100;
const SAMPLES: usize = 5_000;
const WARM_UP: usize = 200;
const TASKS: usize = 1_000;
const TASK_CPUS: f64 = 0.01;
const TASK_MEM: f64 = 4.0;
const SLEEPS: &str = "exec sleep 100000";
const ENDS: &str = "true";
const ENDED: &str = "TASK_FINISHED";

/// The results of all parts.
#[derive(Clone, Debug, Serialize)]
pub struct Measured {
    /// Waiting times for offers and subscriptions.
    #[serde(flatten)]
    pub waiting_times: WaitingTimes,
    /// Launches of many tasks by one call on one real agent: tasks that keep running, tasks that end
    /// at once, and twice as many that end at once.
    pub launches: Outcome<Vec<Launch>>,
}

/// Waiting times for offers and subscriptions.
#[derive(Clone, Debug, Serialize)]
pub struct WaitingTimes {
    /// Number of agents, each with one offer.
    pub agents: usize,
    /// Time from a decline (with `refuse_seconds` 0) to the next offer of the same agent.
    pub declined: Latency,
    /// Time from an accept until the launch order arrives at the agent.
    pub launched: Latency,
    /// Time from an agent's status update to the offer of the freed resources.
    pub freed: Latency,
    /// Number of frameworks that subscribed at once.
    pub frameworks: usize,
    /// Time from opening a connection to the SUBSCRIBED event.
    pub subscribed: Latency,
    /// Time until the last framework was subscribed.
    pub all_subscribed_ms: f64,
}

/// A launch of many tasks.
#[derive(Clone, Debug, Serialize)]
pub struct Launch {
    /// Number of tasks. Each is a process with its own cgroups.
    pub tasks: usize,
    /// The state that all tasks reach.
    pub state: &'static str,
    /// Time from the call until the last task is reported in that state.
    pub seconds: f64,
}

/// Runs all parts.
///
/// # Errors
/// A daemon did not start, or its answer does not follow Mesos' API.
pub fn measure(quick: bool) -> Result<Measured, BenchError> {
    let part = if quick { 10 } else { 1 };
    let tasks = TASKS / part;
    let launches =
        [(tasks, SLEEPS, "TASK_RUNNING"), (tasks, ENDS, ENDED), (2 * tasks, ENDS, ENDED)];
    let launches = launches.map(|(tasks, command, state)| launch_all(tasks, command, state));
    let launches = match launches.into_iter().collect::<Result<Vec<_>, _>>() {
        Err(error) if !matches!(error, BenchError::Absent(_)) => return Err(error),
        launches => launches.into(),
    };
    Ok(Measured {
        waiting_times: waiting_times(AGENTS / part, FRAMEWORKS / part, SAMPLES / part)?,
        launches,
    })
}

/// Measures the waiting times for offers and subscriptions.
fn waiting_times(
    agents: usize,
    frameworks: usize,
    samples: usize,
) -> Result<WaitingTimes, BenchError> {
    let state = tempfile::tempdir().map_err(BenchError::io("cannot make", std::env::temp_dir()))?;
    let server = start(runtime::Builder::new_multi_thread().worker_threads(1).enable_all())?;
    let clients = start(runtime::Builder::new_current_thread().enable_all())?;
    let running = server.block_on(headroom_allocator::start(&configured(state.path())?))?;
    let measured = clients.block_on(async {
        let (all, each) = subscribe_all(running.address, frameworks).await?;
        let mut holder = OfferHolder::begin(running.address, agents).await?;
        let [mut declined, mut launched, mut freed] = <[Latencies; 3]>::default();
        for at in 0..WARM_UP + samples {
            let took = holder.time_steps(at % agents).await?;
            if at >= WARM_UP {
                declined.record(took[0]);
                launched.record(took[1]);
                freed.record(took[2]);
            }
        }
        Ok::<_, BenchError>(WaitingTimes {
            agents,
            declined: declined.summary(),
            launched: launched.summary(),
            freed: freed.summary(),
            frameworks,
            subscribed: each.summary(),
            all_subscribed_ms: all.as_secs_f64() * 1e3,
        })
    });
    drop(clients);
    server.block_on(running.stop())?;
    measured
}

/// Subscribes `count` frameworks at once and then tears them down. Returns the time until the last
/// was subscribed, and the latency of each.
async fn subscribe_all(
    address: SocketAddr,
    count: usize,
) -> Result<(Duration, Latencies), BenchError> {
    let began = Instant::now();
    let mut streams = JoinSet::new();
    for at in 0..count {
        streams.spawn(async move {
            let began = Instant::now();
            let scheduler = Scheduler::subscribe(address, &format!("all-{at}")).await?;
            Ok::<_, BenchError>((began.elapsed(), scheduler))
        });
    }
    let (mut latencies, mut subscribed) = (Latencies::default(), Vec::new());
    while let Some(one) = streams.join_next().await {
        let (took, scheduler) =
            one.map_err(|_| BenchError::Core("a framework fell over".into()))??;
        latencies.record(took);
        subscribed.push(scheduler);
    }
    let all = began.elapsed();
    for mut scheduler in subscribed {
        scheduler.call("TEARDOWN", Value::Null).await?;
    }
    Ok((all, latencies))
}

/// One framework that holds one offer of every agent.
struct OfferHolder {
    scheduler: Scheduler,
    agents: Vec<(mpsc::Sender<AgentMessage>, String)>,
    orders: mpsc::Receiver<v1::Launch>,
    /// By agent id.
    offers: HashMap<String, Value>,
    tasks: u64,
}

impl OfferHolder {
    async fn begin(address: SocketAddr, agents: usize) -> Result<Self, BenchError> {
        let scheduler = Scheduler::subscribe(address, "rounds").await?;
        let (sender, orders) = mpsc::channel(1 << 10);
        let mut holder =
            Self { scheduler, agents: Vec::new(), orders, offers: HashMap::new(), tasks: 0 };
        for at in 0..agents {
            let total = Some(amounts(4.0, 4_096.0));
            let hello = v1::Hello { hostname: format!("node-{at}"), total, ..Default::default() };
            let agent = Agent::connect(&format!("http://{address}"), hello).await?;
            holder.agents.push((agent.to_allocator.clone(), agent.id));
            let (mut from, sender) = (agent.orders, sender.clone());
            let to_allocator = agent.to_allocator.clone();
            tokio::spawn(report(agent.to_allocator, false, REPORT_EVERY));
            tokio::spawn(async move {
                while let Ok(Some(order)) = from.message().await {
                    let Some(Order::Launch(launch)) = order.message else { continue };
                    let reported = to_allocator.send(stored(&launch)).await;
                    if reported.is_err() || sender.send(launch).await.is_err() {
                        return;
                    }
                }
            });
        }
        while holder.offers.len() < agents {
            holder.process_event().await?;
        }
        Ok(holder)
    }

    /// Processes the next event.
    async fn process_event(&mut self) -> Result<(), BenchError> {
        let event = self.scheduler.event("an offer").await?;
        for offer in event["offers"]["offers"].as_array().into_iter().flatten() {
            self.offers.insert(text(&offer["agent_id"]), offer.clone());
        }
        if event["type"] == "RESCIND" {
            let id = &event["rescind"]["offer_id"];
            self.offers.retain(|_, offer| &offer["id"] != id);
        }
        if event["type"] == "UPDATE" {
            self.scheduler.acknowledge(&event).await?;
        }
        Ok(())
    }

    /// Waits for an offer of the agent and takes it.
    async fn offer_of(&mut self, agent: &str) -> Result<Value, BenchError> {
        loop {
            if let Some(offer) = self.offers.remove(agent) {
                return Ok(offer);
            }
            self.process_event().await?;
        }
    }

    /// Declines an agent's offer and revives, launches a task on the next offer and ends it. Returns
    /// the latency of each step. Without REVIVE the allocator waits at least one time step.
    async fn time_steps(&mut self, at: usize) -> Result<[Duration; 3], BenchError> {
        let (to_allocator, agent) = self.agents[at].clone();
        let offer = self.offer_of(&agent).await?;
        let start_time = Instant::now();
        self.scheduler.call("DECLINE", json!({ "offer_ids": [offer["id"]] })).await?;
        self.scheduler.call("REVIVE", json!({})).await?;
        let offer = self.offer_of(&agent).await?;
        let declined = start_time.elapsed();

        let start_time = Instant::now();
        let tasks = self.all_of(&offer);
        let launch = json!({ "type": "LAUNCH", "launch": { "task_infos": [tasks] } });
        let body = json!({ "offer_ids": [offer["id"]], "operations": [launch] });
        self.scheduler.call("ACCEPT", body).await?;
        let launch = timeout(LONG, self.orders.recv()).await.ok().flatten();
        let launch = launch.ok_or_else(|| BenchError::Waited("an order to launch".to_owned()))?;
        let launched = start_time.elapsed();

        let status = AgentMessage { message: Some(FromAgent::Status(finished(&launch, &agent))) };
        let sent = Instant::now();
        to_allocator
            .send(status)
            .await
            .map_err(|_| BenchError::Waited("a status to be sent".to_owned()))?;
        let offer = self.offer_of(&agent).await?;
        let freed = sent.elapsed();
        self.offers.insert(agent, offer);
        Ok([declined, launched, freed])
    }

    /// A task that uses all resources of an offer.
    fn all_of(&mut self, offer: &Value) -> Value {
        self.tasks += 1;
        task(&format!("t{}", self.tasks), &offer["agent_id"], &offer["resources"], SLEEPS)
    }
}

fn task(name: &str, agent: &Value, resources: &Value, command: &str) -> Value {
    json!({
        "name": name, "task_id": { "value": name }, "agent_id": agent, "resources": resources,
        "command": { "value": command },
    })
}

/// One call that launches `count` tasks on a real agent, until all are in `state`.
fn launch_all(count: usize, command: &str, state: &'static str) -> Result<Launch, BenchError> {
    if !geteuid().is_root() {
        return Err(BenchError::Absent("cgroups need root".to_owned()));
    }
    let (cpus, memory) = ((TASK_CPUS * count as f64).ceil(), TASK_MEM * count as f64);
    let node = format!("cpus = {cpus:.1}\nmemory_mib = {memory:.1}\n");
    let cluster = Cluster::start_separately(&Settings::default().agent(&node));
    let runtime = start(runtime::Builder::new_current_thread().enable_all())?;
    runtime.block_on(async {
        let mut scheduler = Scheduler::subscribe(cluster.socket(), "launch").await?;
        let event = scheduler.until("OFFERS").await?;
        let offer = &event["offers"]["offers"][0];
        let each = resources(TASK_CPUS, TASK_MEM);
        let tasks: Vec<_> = (0..count)
            .map(|at| task(&format!("t{at}"), &offer["agent_id"], &each, command))
            .collect();
        let launch = json!({ "type": "LAUNCH", "launch": { "task_infos": tasks } });
        let began = Instant::now();
        let body = json!({ "offer_ids": [offer["id"]], "operations": [launch] });
        scheduler.call("ACCEPT", body).await?;
        let mut missing = count;
        while missing > 0 {
            let update = scheduler.until("UPDATE").await?;
            scheduler.acknowledge(&update).await?;
            match text(&update["update"]["status"]["state"]).as_str() {
                found if found == state => missing -= 1,
                "TASK_STAGING" | "TASK_STARTING" | "TASK_RUNNING" => {}
                _ => return Err(BenchError::Core(format!("a task does not run: {update}"))),
            }
        }
        let took = began.elapsed();
        scheduler.call("TEARDOWN", Value::Null).await?;
        Ok(Launch { tasks: count, state, seconds: took.as_secs_f64() })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frameworks_subscribe_and_offers_go_round() {
        let measured = waiting_times(3, 4, 20).unwrap();
        assert_eq!((measured.declined.count, measured.freed.count), (20, 20));
        assert_eq!(measured.subscribed.count, 4);
        assert!(measured.all_subscribed_ms > 0.0, "{measured:?}");
    }
}
