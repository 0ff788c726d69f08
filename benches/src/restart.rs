//! Restart of an allocator with the registry of a large cluster, and the rate of durable commands.

use crate::{
    error::BenchError,
    latency::{Latencies, Latency},
    runtime::start,
    wire::connect,
};
use headroom_allocator_core::{
    epoch::Epoch,
    record::{KnownAgent, Record},
};
use headroom_allocator_service::state::registry::{Embedded, RegistryError, Store as _};
use headroom_proto::v1::{SetRoleRequest, operator_client::OperatorClient};
use headroom_tests::{Daemon, Started, Workspace, ZooKeeper, free_port, program, try_get};
use headroom_types::ids::{AgentId, number};
use nix::sys::signal::Signal;
use serde::Serialize;
use std::{
    fs,
    os::unix::fs::FileExt as _,
    path::Path,
    thread::sleep,
    time::{Duration, Instant},
};
use tokio::{runtime, task::JoinSet};
use tonic::transport::Channel;
use zookeeper_client::{Acls, Client, CreateMode};

const AGENTS: u64 = 10_000;
const ROLES: u64 = 3_000;
const STARTS: usize = 10;
const POLL: Duration = Duration::from_millis(2);
const TIMEOUT: Duration = Duration::from_secs(60);
/// Operators that send a command, and the next one after its answer.
const CALLERS: usize = 64;
const CALLERS_A_CONNECTION: usize = 8;
const COMMANDS_A_CALLER: usize = 100;
/// Commands, or plain writes, one after the other.
const SINGLE: usize = 300;
/// About the size of a record.
const WRITE: [u8; 128] = [b'x'; 128];

/// The results of both registries.
#[derive(Clone, Debug, Serialize)]
pub struct Measured {
    pub agents: u64,
    pub roles: u64,
    pub embedded: OfRegistry,
    /// None: ZooKeeper is not installed.
    pub ensemble: Option<OfRegistry>,
}

/// The results of one kind of registry.
#[derive(Clone, Debug, Serialize)]
pub struct OfRegistry {
    /// Time from the start of the program until it serves as the leader.
    pub start: Latency,
    /// Durable commands a second, of several callers.
    pub commands_per_s: f64,
    /// Time of one durable command, if there is only one caller.
    pub command: Latency,
    /// Time of one plain write of this size: to a file and its disk, or to the ensemble.
    pub write: Latency,
}

/// Measures both registries.
///
/// # Errors
/// A program did not start or did not answer.
pub fn measure(quick: bool) -> Result<Measured, BenchError> {
    let starts = if quick { 2 } else { STARTS };
    let workspace = Workspace::new();
    let single = workspace.path().join("single");
    fill(&single).map_err(headroom_allocator::ServeError::from)?;
    let listen = format!("127.0.0.1:{}", free_port());
    let place = |registry: Option<&str>| Place {
        listen: &listen,
        state_dir: &single,
        registry: registry.map(str::to_owned),
        workspace: &workspace,
    };
    let plain = plain_writes(&single)?;
    let embedded = place(None).measure(starts, plain)?;
    let ensemble = match ZooKeeper::start_durable(3, workspace.path()) {
        None => None,
        Some(ensemble) => {
            let url = ensemble.url("headroom");
            let mut copy = program("headroom");
            copy.args(["registry", "copy"]).arg(&single).arg(&url);
            let copied = Started::new(copy, workspace.path()).done();
            if copied.code != 0 {
                return Err(BenchError::Core(copied.err));
            }
            let plain = ensemble_writes(&ensemble.url("bench"))?;
            Some(place(Some(&url)).measure(starts, plain)?)
        }
    };
    Ok(Measured { agents: AGENTS, roles: ROLES, embedded, ensemble })
}

/// Makes the registry of a large cluster.
fn fill(state_dir: &Path) -> Result<(), RegistryError> {
    let agent = |count| {
        let known = KnownAgent {
            hostname: format!("node-{count}.example.org"),
            instance: format!("{count:032x}"),
            ..KnownAgent::default()
        };
        Record::Agent(AgentId::from_number(number(1, count)), known)
    };
    let role = |count| Record::Role {
        name: format!("team-{count}"),
        weight_milli: 1_000 + count,
        opportunistic: false,
        gpu_shares: false,
    };
    let records: Vec<_> = (1..=AGENTS).map(agent).chain((1..=ROLES).map(role)).collect();
    let mut store = Embedded::open(state_dir)?;
    store.begin_epoch(Epoch::from(1))?;
    store.commit(&records)
}

/// Where an allocator runs.
struct Place<'a> {
    listen: &'a str,
    state_dir: &'a Path,
    registry: Option<String>,
    workspace: &'a Workspace,
}

impl Place<'_> {
    fn measure(&self, starts: usize, write: Latency) -> Result<OfRegistry, BenchError> {
        let mut took = Latencies::default();
        for _ in 0..starts {
            let began = Instant::now();
            let allocator = self.start()?;
            took.record(began.elapsed());
            self.stop(allocator);
        }
        let allocator = self.start()?;
        let clients = start(runtime::Builder::new_multi_thread().worker_threads(1).enable_all())?;
        let commands = clients.block_on(commands(&format!("http://{}", self.listen)));
        drop(clients);
        self.stop(allocator);
        let (commands_per_s, command) = commands?;
        Ok(OfRegistry { start: took.summary(), commands_per_s, command, write })
    }

    /// Returns when the allocator serves.
    fn start(&self) -> Result<Daemon, BenchError> {
        let mut command = program("headroom allocator");
        command.args(["--listen", self.listen, "--state-dir"]).arg(self.state_dir);
        command.args(self.registry.iter().flat_map(|url| ["--registry", url]));
        let allocator = Daemon::start(command, &self.workspace.path().join("allocator.log"));
        let deadline = Instant::now() + TIMEOUT;
        // A standby names the leader instead.
        while !try_get(self.listen, "/healthz").is_ok_and(|(_, said)| said == b"ok\n") {
            if Instant::now() > deadline {
                return Err(BenchError::Waited(format!("the allocator: {}", allocator.log())));
            }
            sleep(POLL);
        }
        Ok(allocator)
    }

    fn stop(&self, mut allocator: Daemon) {
        // With an ensemble, the next one would have to wait for the end of a killed one's session.
        if self.registry.is_some() {
            allocator.signal(Signal::SIGTERM);
            allocator.wait();
        }
    }
}

/// The rate of commands of many callers, and the latency of one.
async fn commands(address: &str) -> Result<(f64, Latency), BenchError> {
    let mut connections = Vec::new();
    for _ in 0..CALLERS / CALLERS_A_CONNECTION {
        connections.push(connect(address).await?);
    }
    let mut callers = JoinSet::new();
    let began = Instant::now();
    for caller in 0..CALLERS {
        let connection = connections[caller % connections.len()].clone();
        callers.spawn(call(connection, caller, COMMANDS_A_CALLER));
    }
    while let Some(done) = callers.join_next().await {
        done.map_err(|_| BenchError::Core("a caller has failed".to_owned()))??;
    }
    let rate = (CALLERS * COMMANDS_A_CALLER) as f64 / began.elapsed().as_secs_f64();
    let single = call(connections.swap_remove(0), CALLERS, SINGLE).await?;
    Ok((rate, single.summary()))
}

/// Changes a role again and again. Each change needs a record.
async fn call(
    connection: Channel,
    caller: usize,
    commands: usize,
) -> Result<Latencies, BenchError> {
    let mut operator = OperatorClient::new(connection);
    let mut latencies = Latencies::default();
    for at in 0..commands {
        let weight = Some(at as f64 + 2.0);
        let name = format!("team-{}", caller + 1);
        let request = SetRoleRequest { name, weight, ..SetRoleRequest::default() };
        let began = Instant::now();
        operator.set_role(request).await.map_err(BenchError::call("set_role"))?;
        latencies.record(began.elapsed());
    }
    Ok(latencies)
}

/// The least that a durable command needs on one machine: to replace a block that the file has.
fn plain_writes(dir: &Path) -> Result<Latency, BenchError> {
    let path = dir.join("plain");
    let fault = || BenchError::io("cannot write", &path);
    let file = fs::File::create(&path).map_err(fault())?;
    let mut latencies = Latencies::default();
    for _ in 0..SINGLE {
        let began = Instant::now();
        file.write_all_at(&WRITE, 0).and_then(|()| file.sync_data()).map_err(fault())?;
        latencies.record(began.elapsed());
    }
    Ok(latencies.summary())
}

/// One round trip to the ensemble each.
fn ensemble_writes(url: &str) -> Result<Latency, BenchError> {
    let members = url.trim_start_matches("zk://").split('/').next().unwrap_or_default();
    let failed = |error: zookeeper_client::Error| BenchError::Core(error.to_string());
    let runtime = start(runtime::Builder::new_multi_thread().worker_threads(1).enable_all())?;
    runtime.block_on(async {
        let client = Client::connect(members).await.map_err(failed)?;
        let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
        client.create("/bench", &WRITE, &options).await.map_err(failed)?;
        let mut latencies = Latencies::default();
        for _ in 0..SINGLE {
            let began = Instant::now();
            client.set_data("/bench", &WRITE, None).await.map_err(failed)?;
            latencies.record(began.elapsed());
        }
        Ok(latencies.summary())
    })
}
