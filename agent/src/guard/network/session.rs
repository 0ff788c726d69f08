//! Runs the controllers of both directions, from the start of lent traffic until it has stopped.

use super::{interfaces::Interfaces, owner_name::owner_name};
use headroom_agent_cgroups::{Class, Controller, Tree};
use headroom_agent_core::guard::{
    ActiveLimit, Protection, Resource,
    network::{
        Direction, MIN_BYTES_PER_S, OwnerActivity, Pacer, Sample, paths::Paths, queue_delay,
    },
};
use headroom_agent_ebpf::network::{PATHS, PEER_SLOTS, Pace, RECEIVED, SENT, SocketClass, Traffic};
use headroom_agent_measure::probe::Pacing;
use headroom_linux::{clock::now, mutex::lock};
use headroom_types::time::Time;
use std::{collections::BTreeSet, io, sync::Mutex, thread::sleep, time::Duration};
use tracing::info;

/// The time between two samples: while owners may be waiting in a queue, and otherwise.
const URGENT_INTERVAL: Duration = Duration::from_millis(100);
const CALM_INTERVAL: Duration = Duration::from_millis(400);
/// Without a limit, the session ends after this time without lent traffic.
const IDLE_TIME: Duration = Duration::from_secs(10);
/// The time between two searches for promoted tasks.
const PROMOTIONS_INTERVAL: Duration = Duration::from_secs(2);

/// What the meter's thread and the session share.
pub(super) struct Shared {
    pub(super) pacing: Pacing,
    tree: Tree,
    protection: Protection,
    /// `None`: the agent stops.
    limits: Mutex<Option<Vec<ActiveLimit>>>,
    /// The lent cgroups of tasks that have become guaranteed. Only sessions use it.
    promoted: Mutex<BTreeSet<u64>>,
}

impl Shared {
    pub(super) fn new(pacing: Pacing, tree: Tree, protection: Protection) -> Self {
        let (limits, promoted) = (Mutex::new(Some(Vec::new())), Mutex::default());
        Self { pacing, tree, protection, limits, promoted }
    }

    pub(super) fn limits(&self) -> Vec<ActiveLimit> {
        lock(&self.limits).clone().unwrap_or_default()
    }

    /// Ends the session. Its limits stay.
    pub(super) fn stop(&self) {
        *lock(&self.limits) = None;
    }

    /// Returns false if the agent stops.
    fn apply(&self, pace: Pace, new: Vec<ActiveLimit>) -> io::Result<bool> {
        let mut limits = lock(&self.limits);
        let Some(limits) = limits.as_mut() else { return Ok(false) };
        *limits = new;
        let queue_delay_us = queue_delay(self.protection).as_micros() as u64;
        self.pacing.set(Pace { queue_delay_us, ..pace })?;
        Ok(true)
    }

    /// A promoted task has a cgroup in both classes, and its earlier sockets stay in the lent one.
    fn free_promoted_tasks(&self) -> io::Result<()> {
        let mut found = BTreeSet::new();
        for tree in self.tree.with_predecessors() {
            for id in tree.ids(Class::Revocable).unwrap_or_default() {
                let inode = |class| tree.open_existing(class, &id)?.inode(Controller::Unified);
                found.extend(inode(Class::Guaranteed).and_then(|_| inode(Class::Revocable)));
            }
        }
        let mut known = lock(&self.promoted);
        for id in known.symmetric_difference(&found) {
            self.pacing.set_class(*id, found.contains(id).then_some(SocketClass::Promoted))?;
        }
        *known = found;
        Ok(())
    }
}

pub(super) struct Session<'a> {
    shared: &'a Shared,
    interfaces: Interfaces,
    owners: OwnerActivity,
    /// Indexed by [`SENT`] and [`RECEIVED`].
    paths: [Paths<PATHS, PEER_SLOTS>; 2],
    limits: [Option<ActiveLimit>; 2],
    /// The interface of each path that has a limit.
    carriers: [[Option<String>; PATHS]; 2],
    traffic: Traffic,
    sampled: Time,
    /// When lent traffic last flowed.
    busy_at: Time,
}

impl<'a> Session<'a> {
    pub(super) fn run(shared: &'a Shared) -> io::Result<()> {
        let _watching = shared.pacing.watch_owners()?;
        let result = Self::new(shared).and_then(Self::control);
        result.and(shared.apply(Pace::UNLIMITED, Vec::new()).map(drop))
    }

    fn new(shared: &'a Shared) -> io::Result<Self> {
        let now = now();
        let paths = |direction| Paths::new(direction, shared.protection, now);
        Ok(Self {
            shared,
            interfaces: Interfaces::open()?,
            owners: OwnerActivity::default(),
            paths: [Direction::Upload, Direction::Download].map(paths),
            carriers: Default::default(),
            limits: [None, None],
            traffic: shared.pacing.traffic(),
            sampled: now,
            busy_at: now,
        })
    }

    fn control(mut self) -> io::Result<()> {
        let (mut interval, mut promotions_at) = (URGENT_INTERVAL, self.sampled);
        loop {
            if self.sampled >= promotions_at {
                self.shared.free_promoted_tasks()?;
                promotions_at = self.sampled + PROMOTIONS_INTERVAL;
            }
            let rate = |pacer: &Pacer| pacer.limit().map_or(0, |it| it.socket_bytes_per_s as u64);
            let limits: Vec<_> = self.limits.iter().flatten().cloned().collect();
            let is_over = limits.is_empty() && self.sampled.since(self.busy_at) >= IDLE_TIME;
            let pace = Pace {
                socket_bytes_per_s: self
                    .paths
                    .each_ref()
                    .map(|paths| paths.pacers.each_ref().map(rate)),
                path_of_peer: self.paths.each_ref().map(|paths| paths.path_of_peer),
                ..Pace::UNLIMITED
            };
            if is_over || !self.shared.apply(pace, limits)? {
                return Ok(());
            }
            sleep(interval);
            self.sample()?;
            let is_urgent = self.paths.iter().flat_map(|paths| &paths.pacers).any(Pacer::is_urgent);
            interval = if is_urgent { URGENT_INTERVAL } else { CALM_INTERVAL };
        }
    }

    fn sample(&mut self) -> io::Result<()> {
        self.interfaces.sample()?;
        let (now, traffic) = (now(), self.shared.pacing.traffic());
        let before = std::mem::replace(&mut self.traffic, traffic);
        let elapsed = now.since(std::mem::replace(&mut self.sampled, now));
        let seconds = elapsed.as_secs_f64();
        self.owners.observe(elapsed, traffic.owner_packets - before.owner_packets);
        for direction in [SENT, RECEIVED] {
            let mut carriers = std::mem::take(&mut self.carriers[direction]);
            let samples = std::array::from_fn(|path| {
                let bytes = traffic.bytes[direction][path] - before.bytes[direction][path];
                let queued =
                    traffic.queued_bytes[direction][path] - before.queued_bytes[direction][path];
                let (interface, link_bytes) =
                    self.interfaces.carrier(direction, bytes, carriers[path].as_deref());
                if bytes > 0 {
                    carriers[path] = Some(interface);
                }
                Sample {
                    lent_bytes_per_s: bytes as f64 / seconds,
                    queued_share: queued as f64 / bytes.max(1) as f64,
                    link_bytes_per_s: link_bytes as f64 / seconds,
                    owners_are_active: self.owners.is_active(),
                }
            });
            let [new, old] = [&traffic, &before].map(|it| &it.queued_bytes_of_peer[direction]);
            self.paths[direction].observe(now, &samples, |peer| new[peer] != old[peer]);
            if samples.iter().any(|sample| sample.lent_bytes_per_s >= MIN_BYTES_PER_S) {
                self.busy_at = now;
            }
            // A new path has come from the default one.
            self.carriers[direction] = std::array::from_fn(|path| {
                self.paths[direction].pacers[path].limit()?;
                carriers[path].clone().or_else(|| carriers[0].clone())
            });
            self.describe(direction);
        }
        Ok(())
    }

    /// Updates what operators see: the sum of the paths' limits. The device is the interface and the direction.
    fn describe(&mut self, direction: usize) {
        let limits = || self.paths[direction].pacers.iter().filter_map(Pacer::limit);
        let Some((limit, interface)) =
            limits().next().zip(self.carriers[direction].iter().flatten().next())
        else {
            if let Some(ActiveLimit { device, .. }) = self.limits[direction].take() {
                info!(device, "lifted the limit on lent traffic");
            }
            return;
        };
        let bytes_per_s = limits().map(|limit| limit.bytes_per_s as u64).sum();
        let shown = self.limits[direction].get_or_insert_with(|| {
            let owner = owner_name(&self.shared.tree, self.traffic.owner_cgroup_id);
            let way = if direction == SENT { "upload" } else { "download" };
            let device = format!("{interface} ({way})");
            info!(device, owner, bytes_per_s, "limiting lent traffic");
            ActiveLimit { device, ..ActiveLimit::new(Resource::Network, owner, limit.since) }
        });
        shown.bytes_per_s = Some(bytes_per_s);
    }
}
