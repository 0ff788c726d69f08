//! The programs of the node that Headroom did not start: what they use, how long they wait for a CPU
//! or a disk, and how often a lent task ran instead. The agent reads their cgroups and never
//! writes there.
//!
//! A node can have thousands of owners, most of them asleep. Only some have a meter, with open files and slots in the
//! eBPF programs. Of the others the CPU time is polled, and one that wakes up takes the meter of a sleeper.

mod names;
mod owner_meter;
mod search;

use crate::config::Config;
use headroom_agent_cgroups::{Controller, Group, Hierarchy, Tree};
use headroom_agent_measure::{
    files::{Cadence, FileId, Reader, TaskFiles, TaskSampler},
    probe::{CgroupInodes, IoClass, Probe, SchedClass, SchedKey},
};
use headroom_linux::{cpu_list::Cpus, parse::cpu_usage_ns};
use headroom_proto::v1 as wire;
use headroom_types::time::Time;
use names::Names;
use owner_meter::OwnerMeter;
use search::{Found, search};
use std::{collections::HashSet, fs, path::PathBuf, time::Duration};

/// No cores are kept free for those who use less, so that idle services cost nothing.
pub(super) const BUSY_CPUS_MILLI: u64 = 10;
/// An owner that uses this much deserves a meter. One that mostly waits for a disk uses little.
const ACTIVE_CPUS_MILLI: u64 = 2;
/// It then keeps the meter for this long.
const ACTIVE_TIME: Duration = Duration::from_secs(8);
/// Maximum number of rows. The last one is for all other owners.
const MAX_ROWS: usize = 200;
/// Owners that use less CPU and less memory, and sync less often, have a row together.
const LEAST_CPUS: f64 = 0.005;
const LEAST_MEMORY_MIB: f64 = 8.0;
const LEAST_FSYNCS_PER_S: f64 = 1.0;
/// In measurements. At one of them, expensive files are read too.
const EXPENSIVE_FILES_PERIOD: u64 = 6;

/// Whether lent tasks could run since the last measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lent {
    Running,
    Paused,
    /// That changed meanwhile.
    Mixed,
}

/// An owner without a meter.
struct Unmetered {
    found: Found,
    /// Its CPU time.
    file: Option<FileId>,
    cpu_ns: Option<u64>,
    /// Between the last two searches.
    cpus_milli: u64,
}

/// All owners of the node.
pub struct Owners {
    /// Where their cgroups are. `None`: there are no cgroups.
    place: Option<(Hierarchy, PathBuf)>,
    /// The agent's own top cgroups.
    own: Vec<String>,
    names: Names,
    sampler: TaskSampler,
    /// `files` and `meters` have one entry for each owner, at the same index.
    files: Vec<TaskFiles>,
    meters: Vec<OwnerMeter>,
    max_meters: usize,
    unmetered: Vec<Unmetered>,
    searched: Time,
    measurements: u64,
}

impl Owners {
    /// Finds nobody yet.
    #[must_use]
    pub fn new(tree: Option<&Tree>, config: &Config) -> Self {
        let place = tree.and_then(|tree| {
            let hierarchy = Hierarchy::detect().ok()?;
            let root = hierarchy.mount_point(Controller::Cpu);
            let root = root.or(hierarchy.mount_point(Controller::Cpuacct))?.to_owned();
            Some((hierarchy, root, own(tree)))
        });
        let (place, own) = match place {
            Some((hierarchy, root, own)) => (Some((hierarchy, root)), own),
            None => Default::default(),
        };
        Self {
            place,
            own,
            names: Names::new(config.docker_socket.clone()),
            sampler: TaskSampler::for_owners(),
            files: Vec::new(),
            meters: Vec::new(),
            max_meters: config.ebpf_slots as usize / 2,
            unmetered: Vec::new(),
            searched: Time::ZERO,
            measurements: 0,
        }
    }

    /// Notices owners that have come and gone.
    pub fn search(&mut self, now: Time, reader: &mut Reader, probe: &mut Probe) {
        let Some((hierarchy, root)) = self.place.clone() else { return };
        let known =
            self.meters.iter().map(|it| &it.found).chain(self.unmetered.iter().map(|it| &it.found));
        // A service that was restarted has a new cgroup with the same path.
        let mut gone: HashSet<u64> = known.map(|found| found.inode).collect();
        let new = search(&root, &self.own, |inode| !gone.remove(&inode));
        for at in (0..self.meters.len()).rev() {
            if gone.contains(&self.meters[at].found.inode) {
                self.close_meter(at, reader, probe);
            }
        }
        let removed = self.unmetered.extract_if(.., |it| gone.contains(&it.found.inode));
        removed.filter_map(|it| it.file).for_each(|file| reader.close(file));
        self.unmetered
            .extend(new.into_iter().map(|found| Unmetered::open(found, &hierarchy, reader)));
        self.poll_unmetered(now, reader);
        self.assign_meters(now, &hierarchy, reader, probe);
    }

    fn poll_unmetered(&mut self, now: Time, reader: &mut Reader) {
        let elapsed_us = now.since(std::mem::replace(&mut self.searched, now)).as_micros() as u64;
        let files: Vec<_> = self.unmetered.iter().filter_map(|it| it.file).collect();
        let mut owners = self.unmetered.iter_mut().filter(|it| it.file.is_some());
        reader.read(&files, |_, text| {
            let Some(owner) = owners.next() else { return };
            let before = std::mem::replace(&mut owner.cpu_ns, text.ok().and_then(cpu_usage_ns));
            let used_ns =
                owner.cpu_ns.zip(before).map_or(0, |(now, before)| now.saturating_sub(before));
            owner.cpus_milli = used_ns / elapsed_us.max(1);
        });
    }

    /// The busiest come first.
    fn assign_meters(
        &mut self,
        now: Time,
        hierarchy: &Hierarchy,
        reader: &mut Reader,
        probe: &mut Probe,
    ) {
        self.unmetered.sort_by_key(|owner| owner.cpus_milli);
        let mut displaced = Vec::new();
        while let Some(next) = self.unmetered.pop() {
            let is_active = next.cpus_milli >= ACTIVE_CPUS_MILLI;
            if self.meters.len() >= self.max_meters {
                let idle = |at: &usize| now.since(self.meters[*at].last_active);
                let idlest = (0..self.meters.len()).max_by_key(idle);
                let Some(at) = idlest.filter(|at| is_active && idle(at) > ACTIVE_TIME) else {
                    self.unmetered.push(next);
                    break;
                };
                displaced.push(Unmetered::open(
                    self.close_meter(at, reader, probe),
                    hierarchy,
                    reader,
                ));
            }
            next.file.into_iter().for_each(|file| reader.close(file));
            let group = Group::of_others(hierarchy, &next.found.path.to_string_lossy());
            self.files.push(TaskFiles::open_basic(reader, &group));
            let cgroup = CgroupInodes::of(&group);
            let account = probe
                .io_mut()
                .and_then(|io| io.open(cgroup, IoClass::Owned, &next.found.owner.name));
            let sched = cgroup.cpu.and_then(|inode| probe.watch(inode, SchedClass::Other));
            self.meters.push(OwnerMeter::new(
                next.found,
                if is_active { now } else { Time::ZERO },
                account,
                sched,
            ));
        }
        self.unmetered.append(&mut displaced);
    }

    fn close_meter(&mut self, at: usize, reader: &mut Reader, probe: &mut Probe) -> Found {
        let meter = self.meters.swap_remove(at);
        probe.io_mut().zip(meter.account).into_iter().for_each(|(io, id)| io.close(id));
        probe.unwatch(meter.sched);
        self.files.swap_remove(at).close(reader);
        meter.found
    }

    /// The CPUs to which owners are pinned, with their names.
    pub fn cpusets(&mut self) -> Vec<(String, Cpus)> {
        let root = self.place.as_ref().and_then(|(hierarchy, _)| hierarchy.cpuset_root());
        let Some(root) = root else { return Vec::new() };
        let mut all = Vec::new();
        // Another agent pins its lent tasks to keep them away, not to give them something.
        let is_owner = |found: &&Found| !found.path.to_string_lossy().contains("revocable");
        for found in search(root, &self.own, |_| true).iter().filter(is_owner) {
            let cpusets = search::cpusets(&root.join(&found.path)).into_iter();
            all.extend(cpusets.map(|cpus| (self.names.of(&found.owner), cpus)));
        }
        all
    }

    /// Measures all owners. `is_observed`: a trial or a person needs all metrics each time.
    pub fn measure(
        &mut self,
        now: Time,
        reader: &mut Reader,
        probe: &Probe,
        lent: Lent,
        is_observed: bool,
    ) {
        let cadence = match is_observed || self.measurements.is_multiple_of(EXPENSIVE_FILES_PERIOD)
        {
            true => Cadence::All,
            false => Cadence::Fast,
        };
        self.measurements += 1;
        self.sampler.sample(reader, &mut self.files, cadence);
        for (meter, files) in self.meters.iter_mut().zip(&mut self.files) {
            if cadence == Cadence::All || meter.refaults.is_none() {
                meter.refaults = files.sample().refaults.map(|pages| (pages, now));
            }
            meter.measure(now, files.sample(), probe, lent);
            if meter.sched.is_some() {
                files.leave_out_waits(reader);
            }
        }
    }

    /// The names of those that were busy at the last measurement, and their keys if their waits are counted.
    pub fn busy(&mut self) -> impl Iterator<Item = (String, Option<&SchedKey>)> {
        let metered =
            self.meters.iter().filter(|it| it.is_busy()).map(|it| (&it.found, it.sched.as_ref()));
        let others = self
            .unmetered
            .iter()
            .filter(|it| it.cpus_milli >= BUSY_CPUS_MILLI)
            .map(|it| (&it.found, None));
        metered.chain(others).map(|(found, key)| (self.names.of(&found.owner), key))
    }

    /// One row for each of the largest owners, and one for all others.
    pub fn rows(&mut self, probe: &mut Probe) -> Vec<wire::Owner> {
        let names = &mut self.names;
        let mut rows: Vec<_> = self.meters.iter().map(|meter| meter.row(names)).collect();
        names.resolve();
        if let Some(io) = probe.io_mut() {
            for (meter, row) in self.meters.iter().zip(&rows) {
                meter.account.into_iter().for_each(|account| io.rename(account, &row.name));
            }
        }
        rows.sort_by(|a, b| size(b).total_cmp(&size(a)));
        let large = rows.iter().take_while(|row| is_large(row)).count().min(MAX_ROWS - 1);
        let small = rows.split_off(large);
        rows.extend(owner_meter::sum(&small));
        rows
    }
}

impl Unmetered {
    fn open(found: Found, hierarchy: &Hierarchy, reader: &mut Reader) -> Self {
        let path = Group::of_others(hierarchy, &found.path.to_string_lossy()).cpu_usage_file();
        Self {
            found,
            file: path.and_then(|path| reader.open(&path).ok()),
            cpu_ns: None,
            cpus_milli: 0,
        }
    }
}

/// The cgroups that hold all others of the agent, and its unit. A login that it was started from stays an owner.
fn own(tree: &Tree) -> Vec<String> {
    let tops = |tree: &Tree| [tree.parent().to_owned(), tree.revocable().name().to_owned()];
    let cgroups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let paths = cgroups.lines().filter_map(|line| Some(line.split_once(":/")?.1));
    let unit = paths.filter(|path| path.contains("headroom") && path.ends_with(".service"));
    tree.with_predecessors().flat_map(tops).chain(unit.map(str::to_owned)).collect()
}

/// By the CPUs that an owner uses, and then by its memory.
fn size(row: &wire::Owner) -> f64 {
    let usage = row.usage.unwrap_or_default();
    let cpus = usage.cpus.unwrap_or_default();
    // A service that mostly waits for a disk can use next to no CPU.
    let syncs = row.io.as_ref().and_then(|io| io.fsyncs_per_s) >= Some(LEAST_FSYNCS_PER_S);
    if cpus >= LEAST_CPUS || syncs { 1e9 + cpus } else { usage.memory_mib.unwrap_or_default() }
}

fn is_large(row: &wire::Owner) -> bool {
    size(row) >= LEAST_MEMORY_MIB
}

#[cfg(test)]
mod tests;
