//! A leading allocator, from the restored state to its end.

use crate::{
    daemon::{router::HttpServer, serve_error::ServeError, services},
    http::Pages,
};
use headroom_allocator_api::{
    agents::Directory,
    events::{self, EventLog, Publisher, Webhooks},
    images::Images,
    jobs::{JobService, later_nodes::LaterNodes},
    members,
    operator::{OperatorService, lending_report},
    store::{FileStore, Opener},
};
use headroom_allocator_core::{
    access::{AccessChange, Closing},
    command::Command,
    machine::Machine,
    record::Record,
};
use headroom_allocator_pools::Pools;
use headroom_allocator_service::{
    access::{
        listeners::Socket,
        rights::{OPEN, Settings},
    },
    config::{Config, ConfigError, RoleConfig, weight_milli},
    driver::{CoreThread, Driver, InitialConfig, InitialValue, metrics::DriverMetrics},
    jobs,
    state::{
        history::{History, now_ms},
        lease::Lease,
        peers::Peers,
        registry::{Begun, OwnKey, RegistryError},
        spare_space::SpareSpace,
        task_archive,
    },
};
use headroom_jobs::{context::Now, limits::Limits};
use headroom_server::lending_report::recorder::Recorder;
use headroom_server::log;
use headroom_types::time::{Time, millis};
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::{task::JoinSet, time::timeout};
use tracing::{info, warn};
use uuid::Uuid;

/// Time after the beginning of a shutdown when open connections are closed.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);

/// A leading allocator. Everything that depends on its leadership ends with this value.
#[derive(Debug)]
pub struct Running {
    /// The address of the server. Port 0 of the configuration is replaced by the actual port.
    pub address: SocketAddr,
    /// The epoch that began with this start.
    pub epoch: u32,
    driver: Driver,
    core_thread: CoreThread,
    server: HttpServer,
    /// Ends with this value: it would keep the core's thread alive.
    _jobs: JoinSet<()>,
    /// The connected agents.
    pub(crate) directory: Directory,
}

impl Running {
    /// A handle to the core, for services in the same process.
    #[must_use]
    pub fn driver(&self) -> Driver {
        self.driver.clone()
    }

    /// Runs until `shutdown` completes or a part fails. Then ends all streams and closes the registry.
    ///
    /// # Errors
    /// The server failed, or the core's thread ended unexpectedly.
    pub async fn until(mut self, shutdown: impl Future<Output = ()>) -> Result<(), ServeError> {
        let result = tokio::select! {
            () = shutdown => Ok(()),
            () = self.core_thread.ended() => Err(ServeError::CoreEnded),
            ended = self.server.ended() => return ended,
        };
        info!("shutting down");
        self.server.close();
        self.driver.stop().await;
        self.server.finish(SHUTDOWN_GRACE).await;
        if result.is_ok() && timeout(SHUTDOWN_GRACE, self.core_thread.ended()).await.is_err() {
            warn!("the core did not stop in time");
        }
        result
    }

    /// Shuts the allocator down now.
    ///
    /// # Errors
    /// As [`Running::until`].
    pub async fn stop(self) -> Result<(), ServeError> {
        self.until(std::future::ready(())).await
    }
}

/// Begins to lead: restores the state and serves it.
///
/// # Errors
/// The records or the configuration are refused.
pub(crate) async fn lead(
    config: &Config,
    socket: &Arc<Socket>,
    begun: Begun,
    lease: Lease,
    peers: &Peers,
) -> Result<Running, ServeError> {
    let seeds = seeds(config)?;
    let Begun { store, epoch, records } = begun;
    let mut machine = Machine::new(config.settings(), epoch).started_at(now_ms());
    let opener = Opener::new(config, epoch, &records);
    let epoch = epoch.number;
    info!(epoch, records = records.len(), registry = config.registry_name(), "loaded the registry");
    let mut history = History::new(config.completed.bounds());
    history.restore(&records);
    history.write_to(task_archive::write(&config.state_dir).map_err(ServeError::Thread)?);
    let recorder = Recorder::start(&config.state_dir, config.registry.is_some());
    let recorder = recorder.map_err(ServeError::Thread)?;
    history.report_lending_to(recorder.clone());
    let keys = records.iter().map(Record::key).collect();
    let is_new = records.is_empty() && socket.reaches_others() && !config.open;
    machine.restore(Time::ZERO, records.iter().cloned()).map_err(RegistryError::from)?;
    let now = Now { time: Time::ZERO, unix_ms: now_ms() };
    let restored = jobs::Jobs::restore(
        now,
        machine.state(),
        &records,
        Uuid::new_v4().as_u64_pair().1,
        Limits { store_retention_ms: millis(config.store_retention), ..Limits::default() },
    );
    let cluster_key = socket.tls.authority().cluster().clone();
    let tables =
        (history, restored.map_err(RegistryError::from)?.with_cluster_key(cluster_key.clone()));
    drop(records);
    let (key, access) = (socket.key(), &machine.state().access);
    // An operator has given the former key up.
    let is_replaced = access.is_closed() && access.cluster != key.fingerprint();
    // A backup from before the first invitation has not closed the cluster yet.
    let is_exposed =
        config.registry.is_none() && socket.has_members_port() && access.closing.is_none();
    let applied = seeds.apply(&mut machine, Time::ZERO, &keys);
    applied.map_err(|(name, source)| ServeError::Setting { name, source })?;
    let metrics = Arc::new(DriverMetrics::default());
    let started = Driver::start(machine, seeds, tables, store, Arc::clone(&metrics));
    let (driver, core_thread, requests) = started.map_err(ServeError::Thread)?;
    let spare_space = SpareSpace::new(&config.state_dir);
    let driver = driver.with_spare_space(spare_space.clone());
    if is_new || is_replaced || (is_exposed && !config.open) {
        close(config, &driver, &key).await?;
    }
    let (address, directory) = (socket.address, Directory::default());
    let files = FileStore::new(&driver, peers, config)?;
    let operator = OperatorService::new(
        &driver,
        &directory,
        peers,
        &config.state_dir,
        recorder.clone(),
        files.clone(),
    );
    let usage_sampler = operator.usage.clone();
    let images = Images::new(driver.clone(), directory.clone(), files.clone());
    let service = JobService {
        images: images.clone(),
        driver: driver.clone(),
        operator,
        store: files.clone(),
        directory: directory.clone(),
        cluster_key: cluster_key.clone(),
        slurm_partition: config.slurm_partition,
        slurm_aliases: (&config.slurm_aliases).into(),
        first_node_only_lends: config.first_node_only_lends,
    };
    let (mut jobs, log) = (JoinSet::new(), EventLog::open(&config.state_dir));
    let webhooks = Webhooks::start(&config.webhooks, &config.state_dir, &log, &mut jobs);
    let has_gap = config.registry.is_some() && events::note_epoch(&config.state_dir, epoch).await;
    let publisher = Publisher::new(driver.clone(), log.clone(), has_gap);
    jobs.spawn(publisher.await.map_err(|_| ServeError::CoreEnded)?.run(files.clone()));
    let pages = Pages {
        driver: driver.clone(),
        metrics,
        peers: peers.clone(),
        events: log,
        webhooks,
        store: files.clone(),
    };
    let pools = Pools::open(&driver, &files, &config.state_dir).await;
    let routes = services::routes(config, socket, service, &pools, pages).await;
    jobs.spawn(async { _ = pools.steer().await });
    tokio::spawn(members::part_with(driver.clone(), socket.table.clone()));
    let rights = Settings::new(config.docker_socket.clone(), driver.clone(), Arc::clone(socket));
    jobs.spawn(headroom_allocator_api::admission::serve(
        requests,
        driver.clone(),
        directory.clone(),
        Arc::new(rights),
    ));
    jobs.spawn(spare_space.maintain());
    jobs.spawn(usage_sampler.run());
    jobs.spawn(lending_report::keep_reading(driver.clone(), recorder));
    jobs.spawn(files.clone().maintain(opener));
    jobs.spawn(images.serve());
    jobs.spawn(files.collect(directory.clone()));
    jobs.spawn(
        LaterNodes { driver: driver.clone(), agents: directory.clone(), cluster_key }.serve(),
    );
    let server = HttpServer::open(socket, routes, lease, None)?;
    info!(%address, epoch, "listening");
    if socket.reaches_others() && !driver.access().is_closed() {
        warn!("{OPEN}");
    }
    record_changes(config);
    Ok(Running { address, epoch, driver, core_thread, server, _jobs: jobs, directory })
}

/// Closes the cluster for all who don't trust this allocator's key.
async fn close(config: &Config, driver: &Driver, key: &OwnKey) -> Result<(), ServeError> {
    let closed = AccessChange::Close(Closing::Closed, key.fingerprint().to_owned());
    driver.call(Command::Access(closed)).await.map_err(ServeError::NotClosed)?;
    OwnKey::is_entered(&config.state_dir);
    Ok(())
}

fn record_changes(config: &Config) {
    let record = config.state_dir.join("audit.log");
    if let Err(error) = log::audit_to(&record) {
        warn!("who changes what is not recorded in {}: {error}", record.display());
    }
}

fn seeds(config: &Config) -> Result<InitialConfig, ConfigError> {
    let seed = |(name, role): (&String, &RoleConfig)| {
        let value = |key: String| move |problem| ConfigError::Value { key, problem };
        let weight = weight_milli(role.weight).map_err(value(format!("roles.{name}.weight")))?;
        Ok(InitialValue {
            role: name.clone(),
            weight_milli: weight,
            opportunistic: role.opportunistic,
            gpu_shares: role.gpu_shares,
            quota: role.quota().map_err(value(format!("roles.{name}")))?,
        })
    };
    let grants = config.grants.iter().map(|(name, grant)| (name.clone(), grant.grant()));
    let roles = config.roles.iter().map(seed).collect::<Result<_, _>>()?;
    Ok(InitialConfig { roles, grants: grants.collect() })
}
