//! Restart of an agent with 200 running containers.

use crate::{
    agent_cost::run,
    error::BenchError,
    latency::{Latencies, Latency},
    runtime::start,
    wire::{Framework, resources},
};
use headroom_proto::v1;
use headroom_tests::{Cluster, Json, Settings, can_run, free_port, try_get};
use serde::Serialize;
use std::{
    collections::BTreeMap,
    thread::sleep,
    time::{Duration, Instant},
};
use tokio::runtime;
use tonic::Streaming;

const CONTAINERS: usize = 200;
const RESTARTS: usize = 10;
const POLL: Duration = Duration::from_millis(5);
const TIMEOUT: Duration = Duration::from_secs(60);
const COUNTERS: [&str; 2] = ["cpus_user_time_secs", "cpus_system_time_secs"];

/// The result of all restarts.
#[derive(Clone, Debug, Serialize)]
pub struct Measured {
    pub containers: usize,
    /// Time from the start of the agent until it answers with the counters of all containers.
    pub serving: Latency,
    /// Time from the start of the agent until the allocator is linked to it.
    pub linked: Latency,
    /// Cumulative counters that were smaller after a restart than before it.
    pub counters_set_back: usize,
}

/// Starts the containers, and kills and restarts their agent.
///
/// # Errors
/// [`BenchError::Absent`] without root. Otherwise a container or the agent did not start.
pub fn measure(quick: bool) -> Result<Measured, BenchError> {
    if !can_run() {
        return Err(BenchError::Absent("cgroups need root".to_owned()));
    }
    let (containers, restarts) = if quick { (20, 2) } else { (CONTAINERS, RESTARTS) };
    let listen = format!("127.0.0.1:{}", free_port());
    let lines = format!("listen = {listen:?}\ncpus = 64.0\nmemory_mib = 65536.0\n");
    let settings = Settings::default().agent(&lines);
    let mut cluster = Cluster::start_separately(&settings);
    let clients = start(runtime::Builder::new_multi_thread().worker_threads(1).enable_all())?;
    let _framework =
        clients.block_on(launch(&format!("http://{}", cluster.address()), containers))?;
    let (mut serving, mut linked) = (Latencies::default(), Latencies::default());
    let mut counters_set_back = 0;
    for _ in 0..restarts {
        let before = counters(&listen, containers)?;
        cluster.kill_agent();
        let began = Instant::now();
        cluster.start_agent(&settings, &[]);
        let after = counters(&listen, containers)?;
        serving.record(began.elapsed());
        cluster.wait_until_connected();
        linked.record(began.elapsed());
        let is_smaller =
            |(name, count): (&String, &f64)| after.get(name).is_none_or(|now| now < count);
        counters_set_back += before.iter().filter(|entry| is_smaller(*entry)).count();
    }
    Ok(Measured {
        containers,
        serving: serving.summary(),
        linked: linked.summary(),
        counters_set_back,
    })
}

/// Returns the framework when all its containers run.
async fn launch(
    address: &str,
    containers: usize,
) -> Result<(Framework, Streaming<v1::Event>), BenchError> {
    let info = v1::FrameworkInfo {
        name: "bench".to_owned(),
        failover_timeout_ms: 3_600_000,
        ..v1::FrameworkInfo::default()
    };
    let (mut framework, mut events) = Framework::subscribe(address, info).await?;
    let task = |at| v1::TaskInfo {
        task_id: format!("task-{at}"),
        resources: Some(resources(0.01, 32.0)),
        command: Some(v1::Command {
            shell: "while :; do sleep 2; done".to_owned(),
            ..v1::Command::default()
        }),
        ..v1::TaskInfo::default()
    };
    run(&mut framework, &mut events, (0..containers).map(task).collect()).await?;
    Ok((framework, events))
}

/// The cumulative counters of all containers, as soon as the agent has them.
fn counters(address: &str, containers: usize) -> Result<BTreeMap<String, f64>, BenchError> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let found = try_get(address, "/monitor/statistics").ok().and_then(|(_, body)| {
            let all: Vec<Json> = serde_json::from_slice(&body).ok()?;
            let of = |one: &Json| {
                let name = one["source"].as_str()?.to_owned();
                let count = |counter: &str| {
                    Some((format!("{name} {counter}"), one["statistics"][counter].as_f64()?))
                };
                COUNTERS.map(count).into_iter().collect::<Option<Vec<_>>>()
            };
            (all.len() == containers).then(|| all.iter().filter_map(of).flatten().collect())
        });
        if let Some(found) = found {
            return Ok(found);
        }
        if Instant::now() > deadline {
            return Err(BenchError::Waited("the counters of all containers".to_owned()));
        }
        sleep(POLL);
    }
}
