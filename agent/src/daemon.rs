//! Starts the parts of the agent, logs missing ones, and runs until a signal stops it.
//!
//! Tasks outlive it: stopping the agent ends no task.

pub mod boxed;
pub mod command;
pub mod control;
pub mod init;
pub mod lending_switch;
pub mod local_tasks;
mod node_report;
pub(crate) mod reload;
mod shutdown;
pub mod status;
pub mod teardown;

use crate::{
    config::{Config, ConfigError, Switch},
    guard::ports::PortGuard,
    http,
    link::{
        DOCKER, Link,
        directory_probe::DirectoryProber,
        downloads::Downloads,
        helper::{self, Helpers},
        membership::{self, MemberFile},
        pulls::Pulls,
        registration::Registration,
        uploads::Uploads,
    },
    meter::{self, Meter},
    node,
    tasks::{
        self, TaskManager, executors,
        gpus::{self, Gpu, GpuTable, Health},
    },
};
use headroom_agent_cgroups::{Class, Controller, Mode, Owner, OwnerError, Tree};
use headroom_agent_core::link::LinkSession;
use headroom_agent_measure::probe::{CgroupLayout, Probe, ProbeConfig};
use headroom_agent_runtime::containers::docker;
use headroom_agent_runtime::{
    containerizer::Containerizer,
    containers::ContainerError,
    inspection,
    sandboxes::{self, SandboxCollector},
    write_ahead,
};
use headroom_agent_state::{checkpoint::CheckpointError, identity::IdentityFile};
use headroom_linux::{pidfd, poller::Poller};
use headroom_proto::{jobs::SANDBOX_ACCESS, v1 as wire};
use headroom_tls::Membership;
use lending_switch::LOCK_FILE;
use nix::fcntl::{Flock, FlockArg};
use std::{
    convert::Infallible,
    fs::{self, File, Permissions},
    io,
    os::unix::fs::PermissionsExt as _,
    path::PathBuf,
    pin::Pin,
    sync::Arc,
    thread,
    time::Duration,
};
use thiserror::Error;
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::timeout,
};
use tracing::{info, warn};

/// Until the allocator says otherwise.
const FIRST_STEP: Duration = Duration::from_secs(1);
/// At the stop, for a disk that is slow.
const SAVE_TIMEOUT: Duration = Duration::from_secs(2);
/// As [`DOCKER`], for NVIDIA's library.
const GPUS: &str = "GPUs";

/// The agent cannot run.
#[derive(Debug, Error)]
pub enum DaemonError {
    /// The state directory can't be used.
    #[error("the state directory {}: {source}; choose another with --state-dir", path.display())]
    StateDir {
        /// The directory.
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// The kernel lacks what every task needs.
    #[error("the kernel has no descriptors of processes (pidfd_open); start Linux 5.3 or later")]
    Kernel,
    /// It would never run a task.
    #[error(
        "this node only lends, and cannot do that without cgroups; `headroom doctor` says how to get them, and without --lend-only tasks run unlimited"
    )]
    CannotLend,
    /// Another agent uses the state directory.
    #[error("another agent uses {}; stop it, or choose another with --state-dir", .0.display())]
    Locked(PathBuf),
    /// Another agent uses the parent cgroup.
    #[error(transparent)]
    Owner(#[from] OwnerError),
    /// The state directory can't be read.
    #[error(transparent)]
    Containers(#[from] ContainerError),
    /// A document of the agent can't be read.
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    /// The state directory can't be brought to the present format.
    #[error(transparent)]
    Migration(#[from] crate::migrate::MigrationError),
    /// A thread or runtime could not be started.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    /// A thread that the agent can't work without.
    #[error("the thread {0} has exited; tasks keep running, so start the agent again")]
    ThreadEnded(&'static str),
    /// The allocators can't be found, or not trusted.
    #[error(transparent)]
    NoAllocators(#[from] membership::NoAllocators),
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The agent's own key can't be used.
    #[error(transparent)]
    Key(#[from] headroom_tls::KeyError),
    /// The agent's own server can't listen.
    #[error(transparent)]
    Listen(#[from] http::ListenError),
}

/// Runs an agent until `stop` is done.
///
/// # Errors
/// It could not be started.
pub async fn run(config: Config, stop: impl Future<Output = ()>) -> Result<(), DaemonError> {
    if !pidfd::are_there() {
        return Err(DaemonError::Kernel);
    }
    let hours = config.hours()?;
    let _lock = lock(&config)?;
    write_ahead::replay(&config.layout())?;
    let migration = crate::migrate::begin(&config.layout())?;
    inspection::inspect(&config.layout())?;
    match headroom_server::descriptors::raise() {
        Ok(bound) => tracing::debug!("the limit on file descriptors is {bound}"),
        Err(errno) => warn!("cannot raise the limit on file descriptors: {errno}"),
    }
    let members = MemberFile::read(&config)?;
    let allocators = members.allocators().clone();
    let config = config.with_allocators(&allocators);
    let allocator = allocators.place();
    let listener =
        http::WebListener::open(config.listen.as_deref(), &allocator, &config.state_dir)?;
    let at = listener.as_ref().map(http::WebListener::address);
    let address = at.map(|address| address.to_string()).unwrap_or_default();
    let (identity_file, identity) = IdentityFile::load(&config.layout().meta())?;
    let key = Membership::key(&config.layout().meta())?.fingerprint().to_string();
    let closed = membership::Closed::default();
    let owner = Owner::new(&identity.instance, &config.state_dir);
    let (tree, _ownership) =
        headroom_agent_cgroups::set_up(&config.cgroup_parent, &owner, &config.layout().meta())?
            .unzip();
    if config.lend_only && tree.is_none() {
        return Err(DaemonError::CannotLend);
    }
    let own_tree = tree.clone();
    let probe = load_probe(&config, tree.as_ref());
    let network_filter = config.network_filter(tree.as_ref());
    let expects_isolation = config.isolates_everybody() || config.lends_only_with_isolation();
    let isolation_lack = match &network_filter {
        Some(filter) if expects_isolation && tree.is_some() => filter.get().err().cloned(),
        _ => None,
    };
    // The same program, though its file was replaced since.
    let exe = PathBuf::from("/proc/self/exe");
    let containerizer = Containerizer::new(config.layout(), exe, tree.clone())?
        .with_docker(docker_settings(&config), &headroom_agent_docker::Docker)
        .with_fetch(config.fetch())
        .with_swap(config.swap())
        .with_network_filter(network_filter.clone())
        .with_rotation(config.rotation());
    let launcher = containerizer.clone();
    let known_as = tasks::AgentIdentity { agent_id: identity.agent_id.clone(), address: at };

    let (tasks, task_inbox) = mpsc::channel(tasks::MAX_ORDERS);
    let (meter, meter_inbox) = mpsc::channel(meter::MAX_MESSAGES);
    let (statuses, status_queue) = mpsc::channel(tasks::MAX_ORDERS);
    let (messages, message_queue) = mpsc::channel(tasks::MAX_MESSAGES);
    let (reports, report) = watch::channel(None);
    let (timelines, seen_timelines) = watch::channel(Vec::new());
    let (lending, lending_change) = watch::channel(None);

    let mode = probe.mode();
    let manager = tasks.clone();
    let kills = Arc::new(move |kill: meter::KillOrder| manager.try_send(kill.into()).is_ok());
    let outputs = meter::Outputs { reports, lending, timelines, kills };
    let mut metering = Meter::new(&config, tree, probe, outputs);
    let hello = hello(&config, mode.letter(), metering.absences());
    let mut hello = wire::Hello {
        address,
        key,
        runs_images: config.image_refusal().is_none(),
        image_architecture: headroom_agent_fetcher::image::architecture(),
        ..hello
    };
    // Without cgroups, one warning has said that nothing is measured.
    if own_tree.is_some() {
        for absence in &hello.absences {
            warn!("{} is not measured: {}", absence.signal, absence.reason);
        }
    }
    let helpers = Helpers {
        tree: own_tree.clone(),
        meter: meter.clone(),
        network: network_filter.as_ref().and_then(|filter| filter.for_images()).cloned(),
    };
    let pulls = Arc::new(Pulls::new(&config, helpers.clone()));
    if let Some(reason) = isolation_lack.clone() {
        warn!("{reason}");
        hello.absences.push(wire::Absence { signal: "network filter".to_owned(), reason });
    }
    let ports = guard_ports(&config, own_tree.as_ref(), &meter, &mut hello);
    if let Err(error) = headroom_agent_runtime::sandbox::access::check(&config.state_dir) {
        warn!("{error}");
        hello
            .absences
            .push(wire::Absence { signal: SANDBOX_ACCESS.into(), reason: error.to_string() });
    }
    let has_slices = own_tree.as_ref().is_some_and(Tree::has_slices);
    let docker_absence = match config.access().check_docker() {
        Ok(()) => headroom_agent_docker::watch(config.docker_socket.clone(), has_slices).await,
        Err(reason) => watch::channel(Some(reason)).1,
    };
    if let Some(reason) = docker_absence.borrow().clone() {
        hello.absences.push(wire::Absence { signal: DOCKER.into(), reason });
    }
    if let Some(total) = &hello.total {
        let wire::Resources { cpus, memory_mib, disk_mib, .. } = total;
        info!(
            "offering {cpus} CPUs, {memory_mib} MiB of memory and {disk_mib} MiB of disk; measurement mode {mode}"
        );
    }
    let gpus = find_gpus(&config, own_tree.as_ref(), &mut hello);
    let lends_gpus = check_lent_gpus(&config, &gpus, &mut hello);
    let inbox = tasks.downgrade();
    let outputs = tasks::Outputs {
        meter: meter.clone(),
        statuses,
        messages,
        timelines: seen_timelines,
        inbox,
    };
    let recovered = TaskManager::recover(&config, containerizer, &known_as, outputs)?;
    let recovered =
        recovered.with_allocators(&allocators).with_docker_absence(docker_absence.clone());
    let recovered =
        recovered.with_enforceable_isolation(own_tree.is_some() && isolation_lack.is_none());
    let (lending_report, finished) =
        node_report::NodeReport::start(config.layout(), hello.hostname.clone(), report.clone())
            .map_err(DaemonError::Thread)?;
    let local_lending = lending_switch::current(&config.state_dir, hours.as_ref());
    let recovered = recovered.with_local_lending(local_lending, finished);
    let _ = meter
        .try_send(meter::Message::Lending(local_lending, lending_switch::describe(local_lending)));
    let journal = recovered.journal().clone();
    let directories = DirectoryProber::new(config.access(), recovered.isolation_policy());
    if config.lends_only_with_isolation() {
        metering.isolation_lack = isolation_lack;
    }
    let (gpu_health, gpu_faults) = Health::new(&gpus);
    let has_gpus = !gpus.is_empty();
    let recovered = recovered.with_gpus(GpuTable::new(gpus, gpu_faults.clone()));
    // Not before all adopted tasks are named to it: one that is missing in a step is forgotten.
    let meter_end = start_meter(metering, meter_inbox)?;
    let tasks_end = start_thread("headroom-tasks", move || recovered.run(task_inbox))?;
    if has_gpus {
        let tasks = tasks.downgrade();
        start_thread("headroom-gpus", move || gpus::watch(tasks, gpu_health))?;
    }
    let saves = meter.clone();
    let stop = {
        let tasks = tasks.clone();
        let layout = config.layout();
        let lent_time = Duration::from_secs(config.lent_shutdown_s);
        async move {
            stop.await;
            // The link still stands, and carries their last updates.
            shutdown::end_tasks((&layout, lent_time), &tasks, &saves).await;
            saves
        }
    };
    let switch =
        lending_switch::obey(config.state_dir.clone(), hours, meter.clone(), tasks.clone());
    let janitor = SandboxCollector::new(config.collector_settings());
    if let Some(migration) = migration {
        thread::Builder::new().spawn(move || migration.finish()).map_err(DaemonError::Thread)?;
    }
    let (deletions, deleted) = mpsc::channel(sandboxes::MAX_DELETED);
    start_thread("headroom-sandboxes", move || janitor.run(deleted))?;
    start_downloads(&config, Arc::clone(&pulls))?;
    if let Err(error) = status::serve(&config.state_dir, report.clone()) {
        warn!("`headroom doctor` cannot ask this agent: {error}");
    }
    let (registration, registered) = watch::channel(Registration::default());
    let control = control::Control {
        state: control::NodeState::of(&hello, &identity.agent_id, &allocators),
        reports: report.clone(),
        registration: registered.clone(),
        tasks: tasks.downgrade(),
        meter: meter.downgrade(),
        ports: ports.clone(),
        tree: own_tree.clone(),
        lending_report: lending_report.clone(),
    };
    if let Err(error) = control.serve(&config.layout().meta()) {
        warn!("commands with --local cannot ask this agent: {error}");
    }
    if let Some(listener) = listener {
        info!("serving sandboxes and metrics on http://{}", listener.address());
        let about = http::About::new(&config, &allocators, &hello, listener.address());
        let sources = http::Sources::new(about, tasks.downgrade(), report.clone(), registered);
        let shut = closed.clone();
        let router = http::router(&sources).merge(executors::router(tasks.downgrade()));
        tracing::trace!(target: "routes", "{router:?}");
        start_thread("headroom-web", move || http::run(listener, router, shut))?;
    }
    let link = Link {
        lease_terms: None,
        uploads: Uploads {
            layout: config.layout(),
            helpers,
            tasks: tasks.clone(),
            floor_bytes: config.disk_floor_bytes(),
        },
        pulls,
        ports,
        deletions,
        lends_gpus,
        members,
        closed,
        session: LinkSession::new(identity),
        identity: identity_file,
        hello,
        layout: config.layout(),
        access: config.access(),
        journal,
        stored: Vec::new(),
        tasks,
        meter,
        statuses: status_queue,
        messages: message_queue,
        reports: report,
        lending: lending_change,
        gpu_faults,
        docker_absence,
        docker: headroom_agent_docker::Requests::new(docker_settings(&config)),
        directories,
        registration,
    };
    tokio::select! {
        () = link.run() => {}
        () = switch => {}
        _ = meter_end => return Err(DaemonError::ThreadEnded("headroom-meter")),
        _ = tasks_end => return Err(DaemonError::ThreadEnded("headroom-tasks")),
        saves = stop => {
            save(&saves).await;
            let _ = timeout(SAVE_TIMEOUT, lending_report.save()).await;
            launcher.stop();
            leave(own_tree.as_ref());
        }
    }
    Ok(())
}

/// A node without the guard lends all the same, and says what it lacks.
fn guard_ports(
    config: &Config,
    tree: Option<&Tree>,
    meter: &mpsc::Sender<meter::Message>,
    hello: &mut wire::Hello,
) -> Option<PortGuard> {
    let meter = meter.downgrade();
    // If the queue is full, the owner's next try or the next scan repeats it.
    let evict = move |cgroup, why| {
        _ = meter.upgrade().map(|it| it.try_send(meter::Message::Evict(cgroup, why)))
    };
    PortGuard::start(config, tree?, Box::new(evict)).unwrap_or_else(|error| {
        let reason = format!("{error}; lent tasks can take the ports of the node's services");
        warn!("no port guard: {reason}");
        hello.absences.push(wire::Absence { signal: "port guard".into(), reason });
        None
    })
}

fn start_downloads(config: &Config, pulls: Arc<Pulls>) -> Result<(), DaemonError> {
    let downloads = Downloads::new(config.layout(), config.allocator.clone(), pulls);
    // On a full disk the agent has to start all the same.
    match downloads.listen() {
        Ok(listener) => _ = start_thread("headroom-inputs", move || downloads.serve(listener))?,
        Err(error) => warn!("tasks cannot get input files until the agent is restarted: {error}"),
    }
    Ok(())
}

/// Has the meter save its forecasts, unless the disk is too slow.
async fn save(meter: &mpsc::Sender<meter::Message>) {
    let (answer, saved) = oneshot::channel();
    if meter.try_send(meter::Message::Save(answer)).is_ok() {
        let _ = timeout(SAVE_TIMEOUT, saved).await;
    }
}

/// Removes the agent's cgroups unless tasks still run in them.
fn leave(tree: Option<&Tree>) {
    tree.into_iter().for_each(helper::clear_all);
    tree.into_iter().flat_map(Tree::with_predecessors).for_each(Tree::thaw_tasks);
    let remain = |tree: &Tree| Class::ALL.map(|class| tree.ids(class).unwrap_or_default().len());
    let running: usize = tree.into_iter().flat_map(Tree::with_predecessors).flat_map(remain).sum();
    info!(running, "shutting down; tasks keep running");
    if let Some(tree) = tree.filter(|_| running == 0)
        && let Err(error) = tree.remove()
    {
        warn!("cannot remove the agent's cgroups: {error}");
    }
}

fn lock(config: &Config) -> Result<Flock<File>, DaemonError> {
    let dir = &config.state_dir;
    let state_dir = |source| DaemonError::StateDir { path: dir.clone(), source };
    fs::create_dir_all(dir).map_err(state_dir)?;
    let file = File::create(dir.join(LOCK_FILE)).map_err(state_dir)?;
    // Whoever can open it can lock it, and keep the agent from starting.
    file.set_permissions(Permissions::from_mode(0o600)).map_err(state_dir)?;
    Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|_| DaemonError::Locked(dir.clone()))
}

fn load_probe(config: &Config, tree: Option<&Tree>) -> Probe {
    let layout = match tree.map(|tree| tree.hierarchy().mode()) {
        None => CgroupLayout::None,
        Some(Mode::V2) => CgroupLayout::Unified,
        Some(Mode::V1 | Mode::Hybrid) => CgroupLayout::Legacy,
    };
    let on = config.ebpf == Switch::On;
    let mut probe = Probe::load(&ProbeConfig {
        slots: config.ebpf_slots,
        guaranteed_parent_inode: tree
            .and_then(|tree| tree.guaranteed().inode(Controller::Cpu).ok()),
        revocable_parent_inode: tree.and_then(|tree| tree.revocable().inode(Controller::Cpu).ok()),
        layout,
        sched: on,
        block: on,
        page_reads: config.reclaim == Switch::On
            && headroom_linux::memory::has_multi_generation_lru(),
        interrupt: config.reclaim == Switch::On,
    });
    if let Some((io, tree)) = probe.io_mut().zip(tree) {
        io.classify_tree(tree);
    }
    probe
}

/// Runs a future on a separate thread with its own runtime, so that it can block nobody else. The receiver is
/// ready when the thread has ended, by a panic too.
fn start_thread<F, W>(name: &str, work: W) -> Result<oneshot::Receiver<Infallible>, DaemonError>
where
    W: FnOnce() -> F + Send + 'static,
    F: Future<Output = ()>,
{
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(DaemonError::Thread)?;
    spawn(name, move || {
        // Behind a pointer, or it is compiled again for each kind of tokio's schedulers.
        let work: Pin<Box<dyn Future<Output = ()>>> = Box::pin(work());
        runtime.block_on(work);
    })
}

/// The meter has an event loop of its own.
fn start_meter(
    meter: Meter,
    inbox: mpsc::Receiver<meter::Message>,
) -> Result<oneshot::Receiver<Infallible>, DaemonError> {
    let poller = Poller::new().map_err(DaemonError::Thread)?;
    let runtime = tokio::runtime::Handle::current();
    spawn("headroom-meter", move || meter.run(inbox, FIRST_STEP, poller, &runtime))
}

fn spawn(
    name: &str,
    work: impl FnOnce() + Send + 'static,
) -> Result<oneshot::Receiver<Infallible>, DaemonError> {
    let (alive, end) = oneshot::channel();
    thread::Builder::new()
        .name(name.to_owned())
        .spawn(move || {
            let _alive = alive;
            work();
        })
        .map(|_| end)
        .map_err(DaemonError::Thread)
}

/// Finds the node's GPUs and adds their number to the hello, unless the configuration has it.
fn find_gpus(config: &Config, tree: Option<&Tree>, hello: &mut wire::Hello) -> Vec<Gpu> {
    if config.gpus == Some(0) {
        return Vec::new();
    }
    match gpus::find() {
        Ok(mut found) => {
            if config.lend_only && found.iter().any(|gpu| gpu.is_among(&config.lent_gpus)) {
                found.retain(|gpu| gpu.is_among(&config.lent_gpus));
            }
            found.truncate(config.gpus.map_or(usize::MAX, |count| count as usize));
            if let Err(error) = headroom_agent_cgroups::can_limit_gpus(tree) {
                let reason = format!("a task could open the GPUs of others: {error}");
                hello.absences.push(wire::Absence { signal: GPUS.into(), reason });
                found.iter_mut().for_each(|gpu| gpu.minor = None);
            }
            for Gpu { uuid, name, memory_mib, .. } in &found {
                info!("offering GPU {uuid}, {name} with {memory_mib} MiB");
            }
            if let Some(total) = &mut hello.total {
                total.gpus = found.len() as f64;
            }
            found
        }
        Err(error) => {
            let reason = match config.gpus {
                Some(_) => format!("GPUs are only counted, no task has one to itself: {error}"),
                // Most nodes have neither GPUs nor the library.
                None if gpus::is_without_library(&error) => return Vec::new(),
                None => format!("NVIDIA's driver names none: {error}"),
            };
            warn!("{GPUS}: {reason}");
            hello.absences.push(wire::Absence { signal: GPUS.into(), reason });
            Vec::new()
        }
    }
}

/// Whether the node lends these GPUs. Reports the entries of `lent_gpus` that it cannot lend.
fn check_lent_gpus(config: &Config, gpus: &[Gpu], hello: &mut wire::Hello) -> bool {
    let is_lent = |uuid: &&String| config.lend_only && gpus.iter().any(|gpu| gpu.is_among(&[uuid]));
    let (lent, others): (Vec<_>, Vec<_>) = config.lent_gpus.iter().partition(is_lent);
    if let Some(uuid) = others.first() {
        let reason = match config.lend_only {
            true => format!(
                "lent_gpus has {uuid:?}, which is not among the UUIDs that `nvidia-smi -L` shows"
            ),
            false => "lent_gpus is ignored without lend_only".to_owned(),
        };
        warn!("{reason}");
        hello.absences.push(wire::Absence { signal: GPUS.into(), reason });
    }
    !lent.is_empty()
}

fn hello(config: &Config, mode_letter: char, absences: Vec<wire::Absence>) -> wire::Hello {
    wire::Hello {
        hostname: node::hostname(config),
        total: Some(node::total(config)),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        rung: mode_letter.to_string(),
        absences,
        attributes: config.node_attributes(),
        domain: config.region.clone().zip(config.zone.clone()).map(domain),
        reserved: headroom_server::wire::parts_out(&config.reservations().unwrap_or_default()),
        lends_only: config.lend_only,
        ..Default::default()
    }
}

fn docker_settings(config: &Config) -> docker::Settings {
    docker::Settings { socket: config.docker_socket.clone(), config: config.docker_config.clone() }
}

fn domain((region, zone): (String, String)) -> wire::Domain {
    wire::Domain { region, zone }
}

#[cfg(test)]
mod tests {
    use super::start_thread;

    #[tokio::test]
    async fn the_panic_of_a_thread_is_noticed() {
        let end = start_thread("test", || async { panic!("as the test wants") }).expect("a thread");
        assert!(end.await.is_err());
    }
}
