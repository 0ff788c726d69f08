//! Keeps the node's ports for its owners. The kernel refuses lent tasks the reserved ones, and reports each port that an
//! owner binds. This thread remembers those, and has the lent task killed that holds one.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the agent | the reserved ports stay closed to lent tasks; a lent task keeps any other until the next agent runs |
//! | the node | the next agent reserves the saved ports before it starts a task |
//! | the file of saved ports | it is set aside, and the ports that are in use are found again |
//! | the kernel's queue of reports is full | the owner's next try is reported, and a scan finds its listener |

pub(crate) mod ephemeral;

use crate::config::Config;
use headroom_agent_cgroups::{Controller, Group, Tree};
use headroom_agent_core::owner_ports::{OwnerPorts, Port, Reservation};
use headroom_agent_measure::probe::{LoadError, PortPrograms};
use headroom_agent_state::checkpoint;
use headroom_linux::clock::now;
use headroom_server::callers::{BoundSocket, Listing, bound_sockets};
use headroom_types::time::Time;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io, iter,
    os::{fd::AsFd as _, unix::fs::MetadataExt as _},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};
use thiserror::Error;
use tokio::sync::watch;
use tracing::{info, warn};

const FILE: &str = "owner_ports.json";
/// Local commands and agents trust whoever listens at the allocator's default address.
const ALLOCATOR_PORT: u16 = 5050;
const SCAN_INTERVAL: Duration = Duration::from_secs(5);
/// For the times that ports have left. A service's new port is saved at once.
const SAVE_INTERVAL: Duration = Duration::from_secs(3_600);
/// The pause after a round, in multiples of its duration, so that an owner that binds all the time costs little.
const PAUSE_FACTOR: u32 = 10;
/// With so many reports at once, the kernel's queue may have dropped others.
const BURST_PORTS: usize = 1_000;
const MAX_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Error)]
pub enum PortGuardError {
    #[error("it needs cgroup v2, alone or beside v1")]
    NoCgroupV2,
    #[error("it needs Linux 5.15 with eBPF for cgroups: {0}")]
    Load(#[from] LoadError),
    #[error("cannot set it up: {0}")]
    Start(#[from] io::Error),
}

/// Has the lent task with this cgroup killed, for this reason.
pub(crate) type Evict = Box<dyn Fn(PathBuf, String) + Send>;

/// A handle of the thread, which exits when the last one is dropped.
#[derive(Clone, Debug)]
pub struct PortGuard {
    reserved: watch::Receiver<BTreeSet<Port>>,
    must_forget: Arc<AtomicBool>,
}

impl PortGuard {
    /// Whether the kernel accepts the programs. It needs the agent's privileges.
    ///
    /// # Errors
    /// Why it does not.
    pub fn check() -> Result<(), PortGuardError> {
        Ok(PortPrograms::load(1).map(drop)?)
    }

    /// Returns when the known ports are reserved. `None`: the node's settings ask for no guard.
    pub(crate) fn start(
        config: &Config,
        tree: &Tree,
        evict: Evict,
    ) -> Result<Option<Self>, PortGuardError> {
        let lent: Vec<_> =
            tree.with_predecessors().map(|it| Group::clone(&it.revocable())).collect();
        let listed: Vec<_> = config.owner_ports.iter().map(|range| range.0.clone()).collect();
        if let Err(error) = ephemeral::reserve(&config.layout().meta(), &listed) {
            warn!("connections of lent tasks can take listed ports: {error}");
        }
        if !config.guards_ports() {
            // It fails where no earlier agent could attach anything either.
            v2_dirs(&lent).for_each(|dir| _ = PortPrograms::release(dir));
            return Ok(None);
        }
        let root =
            tree.hierarchy().mount_point(Controller::Unified).ok_or(PortGuardError::NoCgroupV2)?;
        let ephemeral = ephemeral::range();
        let half = (ephemeral.len() / 2).max(1) as u32;
        let programs = PortPrograms::load(config.lent_sockets_limit.unwrap_or(half))?;
        let file = config.layout().meta().join(FILE);
        let saved: Option<Vec<_>> = checkpoint::load_or_set_aside(&file).unwrap_or_else(|error| {
            warn!("the ports that owners used earlier are unknown: {error}");
            None
        });
        let ports = OwnerPorts::new(
            now(),
            listed.into_iter().flatten().chain([ALLOCATOR_PORT]),
            ephemeral,
            &saved.unwrap_or_default(),
        );
        let (published, reserved) = watch::channel(BTreeSet::new());
        let guard = Self { reserved, must_forget: Arc::default() };
        let mut watcher = Watcher {
            programs,
            ports,
            lent,
            supervisors: tree.with_predecessors().map(Tree::supervisors).collect(),
            seen: BTreeSet::new(),
            file,
            next_save: now(),
            has_changed: true,
            published,
            evict,
        };
        watcher.attach(root)?;
        let must_forget = Arc::clone(&guard.must_forget);
        thread::Builder::new()
            .name("headroom-ports".into())
            .spawn(move || watcher.run(&must_forget))?;
        Ok(Some(guard))
    }

    pub(crate) fn reserved(&self) -> watch::Ref<'_, BTreeSet<Port>> {
        self.reserved.borrow()
    }

    /// The next scan releases the ports that owners have used, but do not have now.
    pub(crate) fn forget(&self) {
        self.must_forget.store(true, Ordering::Relaxed);
    }
}

impl Config {
    /// Whether lent tasks are kept from the ports of owners.
    #[must_use]
    pub const fn guards_ports(&self) -> bool {
        self.lend_only
            || self.isolates_everybody()
            || !self.owner_ports.is_empty()
            || self.lent_sockets_limit.is_some()
    }
}

struct Watcher {
    programs: PortPrograms,
    ports: OwnerPorts,
    lent: Vec<Group>,
    supervisors: Vec<Group>,
    /// The cookies of the sockets that the last scan took for owners'.
    seen: BTreeSet<u64>,
    file: PathBuf,
    next_save: Time,
    /// Since the reserved ports were published.
    has_changed: bool,
    published: watch::Sender<BTreeSet<Port>>,
    evict: Evict,
}

impl Watcher {
    /// The programs of an earlier agent stay until these know all ports.
    fn attach(&mut self, root: &Path) -> io::Result<()> {
        let groups = self.lent.iter().chain(&self.supervisors);
        let not_owners: Vec<_> =
            groups.filter_map(|it| it.inode(Controller::Unified).ok()).collect();
        self.programs.watch_owners(root, &not_owners)?;
        self.ports.reserved().into_iter().try_for_each(|port| self.update_kernel(port))?;
        self.scan_twice()?;
        v2_dirs(&self.lent).try_for_each(|dir| self.programs.restrict(dir))?;
        for (socket, _) in self.lent_sockets(Listing::All)? {
            // It fails if the tasks have more than a new limit allows.
            let _ = self.programs.count_socket(socket.cookie);
        }
        self.publish();
        Ok(())
    }

    fn run(mut self, must_forget: &AtomicBool) {
        // Until then the agent has adopted the tasks that it finds, and can kill them.
        let mut next_scan = now() + SCAN_INTERVAL;
        let mut has_failed = false;
        while !self.published.is_closed() {
            let timeout =
                PollTimeout::try_from(next_scan.since(now())).unwrap_or(PollTimeout::ZERO);
            let _ = poll(&mut [PollFd::new(self.programs.as_fd(), PollFlags::POLLIN)], timeout);
            let started = now();
            let mut done = self.serve_owners();
            let pause = (now().since(started) * PAUSE_FACTOR).min(MAX_PAUSE);
            if next_scan.since(started) < Duration::from_millis(1) {
                next_scan = started + SCAN_INTERVAL;
                done = done.and(self.renew(must_forget.swap(false, Ordering::Relaxed)));
            }
            if let Some(error) = done.as_ref().err().filter(|_| !has_failed) {
                warn!("lent tasks may hold ports of owners: {error}");
            }
            has_failed = done.is_err();
            self.publish();
            thread::sleep(pause);
        }
    }

    fn serve_owners(&mut self) -> io::Result<()> {
        let wanted = iter::from_fn(|| self.programs.next_wanted()).take(u16::MAX.into());
        let wanted: BTreeSet<_> = wanted.collect();
        if wanted.is_empty() {
            return Ok(());
        }
        wanted.iter().try_for_each(|port| self.reserve(*port))?;
        if wanted.len() >= BURST_PORTS {
            self.scan_twice()?;
        }
        for (socket, cgroup) in self.lent_sockets(Listing::All)? {
            if wanted.contains(&port_of(&socket)) {
                self.evict(&socket, cgroup);
            }
        }
        Ok(())
    }

    fn renew(&mut self, must_forget: bool) -> io::Result<()> {
        let changed = if must_forget { self.ports.forget() } else { self.ports.expire(now()) };
        let scanned = self.scan();
        changed.into_iter().try_for_each(|port| self.update_kernel(port))?;
        if must_forget {
            self.next_save = now();
        }
        scanned
    }

    /// Reserves the ports of all present listeners.
    fn scan_twice(&mut self) -> io::Result<()> {
        self.scan().and_then(|()| self.scan())
    }

    /// Finds the ports that the kernel chose for owners, or that were bound before the agent started.
    fn scan(&mut self) -> io::Result<()> {
        let sockets = bound_sockets(Listing::Servers)?;
        let lent = cgroups_by_id(&self.lent);
        let supervisors = cgroups_by_id(&self.supervisors);
        let before = std::mem::take(&mut self.seen);
        for socket in sockets {
            let id = socket.cgroup.unwrap_or_default();
            if let Some(cgroup) = lent.get(&id) {
                // An owner may have a UDP port of the same number on another address, by chance.
                if socket.is_tcp && self.ports.reservation(port_of(&socket)) == Reservation::Full {
                    self.evict(&socket, cgroup.clone());
                }
            } else if !supervisors.contains_key(&id) {
                self.seen.insert(socket.cookie);
                // One that is seen once may be a client's, or that of a lent task that has just exited.
                if before.contains(&socket.cookie) {
                    self.reserve(port_of(&socket))?;
                }
            }
        }
        Ok(())
    }

    fn lent_sockets(&self, listing: Listing) -> io::Result<Vec<(BoundSocket, PathBuf)>> {
        let cgroups = cgroups_by_id(&self.lent);
        // Listing the connections of a busy server takes long.
        if cgroups.len() <= self.lent.len() {
            return Ok(Vec::new());
        }
        let sockets = bound_sockets(listing)?.into_iter();
        Ok(sockets
            .filter_map(|socket| Some((socket, cgroups.get(&socket.cgroup?)?.clone())))
            .collect())
    }

    fn reserve(&mut self, port: Port) -> io::Result<()> {
        if self.ports.note_use(now(), port) {
            self.update_kernel(port)?;
            if !self.ports.is_ephemeral(port) {
                self.next_save = now();
            }
        }
        Ok(())
    }

    fn update_kernel(&mut self, port: Port) -> io::Result<()> {
        self.has_changed = true;
        self.programs.set_reservation(port, self.ports.reservation(port))
    }

    fn evict(&self, socket: &BoundSocket, cgroup: PathBuf) {
        let port = port_of(socket);
        info!("a lent task has port {port}, which is reserved for owners");
        (self.evict)(cgroup, format!("the node's owner needs port {port}"));
    }

    fn publish(&mut self) {
        if std::mem::take(&mut self.has_changed) {
            self.published.send_replace(self.ports.reserved());
        }
        if now() >= self.next_save {
            self.next_save = now() + SAVE_INTERVAL;
            if let Err(error) = checkpoint::save(&self.file, &self.ports.save(now())) {
                warn!("a restart will forget the ports that owners have used of late: {error}");
            }
        }
    }
}

const fn port_of(socket: &BoundSocket) -> Port {
    if socket.is_tcp { Port::Tcp(socket.port) } else { Port::Udp(socket.port) }
}

fn v2_dirs(groups: &[Group]) -> impl Iterator<Item = &Path> {
    groups.iter().filter_map(|group| Some(group.dir(Controller::Unified)?.path.as_path()))
}

/// These cgroups and all below them.
fn cgroups_by_id(groups: &[Group]) -> BTreeMap<u64, PathBuf> {
    let dirs = groups.iter().flat_map(|group| group.subtree_in(Controller::Unified));
    dirs.filter_map(|dir| Some((fs::metadata(&dir).ok()?.ino(), dir))).collect()
}
