//! Time from an operator's `headroom lending off` until every agent has the order to kill its lent
//! tasks, with a real allocator and simulated agents on loopback.

use crate::{
    error::BenchError,
    latency::{Latencies, Latency},
    loopback::{REPORT_EVERY, configured, report, stored},
    runtime::start,
    wire::{Agent, Framework, LONG, connect, next, resources},
};
use headroom_proto::v1::{
    self, allocator_message::Message as Order, event::Event, operator_client::OperatorClient,
};
use serde::Serialize;
use std::time::{Duration, Instant};
use tokio::{runtime, sync::mpsc, time::timeout};

const AGENTS: usize = 100;
/// Lent tasks on each agent.
const TASKS: usize = 10;
/// Each round starts a new allocator.
const ROUNDS: usize = 20;

/// The result of all rounds.
#[derive(Clone, Debug, Serialize)]
pub struct Measured {
    /// Number of agents, each with its own stream.
    pub agents: usize,
    /// Number of lent tasks on all agents together.
    pub tasks: usize,
    /// Time from the operator's call until the last kill order has arrived.
    #[serde(flatten)]
    pub latency: Latency,
}

/// Runs all rounds.
///
/// # Errors
/// The allocator did not start, lent nothing, or sent too few orders.
pub fn measure(quick: bool) -> Result<Measured, BenchError> {
    rounds(AGENTS, if quick { 2 } else { ROUNDS })
}

fn rounds(agents: usize, rounds: usize) -> Result<Measured, BenchError> {
    let mut latencies = Latencies::default();
    for _ in 0..rounds {
        let state =
            tempfile::tempdir().map_err(BenchError::io("cannot make", std::env::temp_dir()))?;
        let server = start(runtime::Builder::new_multi_thread().worker_threads(1).enable_all())?;
        let clients = start(runtime::Builder::new_current_thread().enable_all())?;
        let running = server.block_on(headroom_allocator::start(&configured(state.path())?))?;
        let took = clients.block_on(round(&format!("http://{}", running.address), agents));
        // The clients' streams must end first, so that the allocator can shut down in order.
        drop(clients);
        server.block_on(running.stop())?;
        latencies.record(took?);
    }
    Ok(Measured { agents, tasks: agents * TASKS, latency: latencies.summary() })
}

/// Fills the agents with lent tasks, and switches lending off.
async fn round(address: &str, agents: usize) -> Result<Duration, BenchError> {
    let (killed, mut kills) = mpsc::channel(agents * TASKS);
    for at in 0..agents {
        let total = Some(resources(TASKS as f64 * 2.0, TASKS as f64 * 1_024.0));
        let hello = v1::Hello { hostname: format!("node-{at}"), total, ..Default::default() };
        let agent = Agent::connect(address, hello).await?;
        tokio::spawn(report(agent.to_allocator.clone(), true, REPORT_EVERY));
        tokio::spawn(obey(agent, killed.clone()));
    }
    let info = v1::FrameworkInfo {
        name: "batch".into(),
        accepts_revocable: true,
        only_revocable: true,
        ..Default::default()
    };
    let (mut framework, mut events) = Framework::subscribe(address, info).await?;
    let mut filled = 0;
    while filled < agents {
        let Some(Event::Offers(offers)) = next(&mut events, "lent offers").await?.event else {
            continue;
        };
        for offer in offers.offers {
            let tasks = (0..TASKS).map(|number| task(filled * TASKS + number));
            framework.accept(&offer.offer_id, tasks.collect()).await?;
            filled += 1;
        }
    }
    let mut operator = OperatorClient::new(connect(address).await?);
    let request = v1::SetLendingRequest { mode: v1::LendingMode::Off.into(), scope: None };
    let began = Instant::now();
    operator.set_lending(request).await.map_err(BenchError::call("set_lending"))?;
    for _ in 0..agents * TASKS {
        let kill = timeout(LONG, kills.recv()).await;
        kill.ok().flatten().ok_or_else(|| BenchError::Waited("a kill order".into()))?;
    }
    Ok(began.elapsed())
}

fn task(number: usize) -> v1::TaskInfo {
    v1::TaskInfo {
        task_id: format!("task-{number}"),
        resources: Some(resources(1.0, 256.0)),
        command: Some(v1::Command { shell: "true".into(), ..Default::default() }),
        ..Default::default()
    }
}

/// Stores launch orders, and passes kill orders on.
async fn obey(mut agent: Agent, killed: mpsc::Sender<u64>) {
    while let Ok(Some(order)) = agent.orders.message().await {
        let is_open = match order.message {
            Some(Order::Launch(launch)) => agent.to_allocator.send(stored(&launch)).await.is_ok(),
            Some(Order::Kill(kill)) => killed.send(kill.handle).await.is_ok(),
            _ => true,
        };
        if !is_open {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_lent_task_is_killed() {
        let measured = rounds(3, 1).unwrap();
        assert_eq!((measured.tasks, measured.latency.count), (30, 1));
    }
}
