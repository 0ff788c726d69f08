//! The programs of the node that Headroom did not start: what they use, how long they wait for a CPU
//! or a disk, and how often a lent task ran instead. The agent reads their cgroups and never
//! writes there.

mod names;
mod owner_meter;
mod search;

use crate::{
    cgroup::{Controller, Group, Hierarchy, Tree},
    measure::{
        files::{Cadence, Reader, TaskFiles, TaskSampler},
        probe::{CgroupInodes, IoClass, Probe, SchedKey},
    },
};
use headroom_allocator_core::time::Time;
use headroom_proto::v1 as wire;
use names::Names;
use owner_meter::OwnerMeter;
use search::{Found, search};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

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
    measurements: u64,
}

impl Owners {
    /// Finds nobody yet.
    #[must_use]
    pub fn new(tree: Option<&Tree>, docker_socket: PathBuf) -> Self {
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
            names: Names::new(docker_socket),
            sampler: TaskSampler::for_owners(),
            files: Vec::new(),
            meters: Vec::new(),
            measurements: 0,
        }
    }

    /// Notices owners that have come and gone.
    pub fn search(&mut self, reader: &mut Reader, probe: &mut Probe) {
        let Some((hierarchy, root)) = &self.place else { return };
        let found = search(root, &self.own).into_iter();
        let mut found: BTreeMap<_, _> = found.map(|one| (one.path.clone(), one)).collect();
        let mut at = 0;
        while let Some(meter) = self.meters.get_mut(at) {
            // A service that was restarted has a new cgroup with the same path.
            let is_same = |known: &Found| known.inodes.first() == meter.inodes.first();
            match found.get(&meter.path).filter(|known| is_same(known)) {
                Some(known) => {
                    meter.follow(&known.inodes);
                    found.remove(&meter.path);
                    at += 1;
                }
                None => {
                    let account = self.meters.swap_remove(at).account;
                    probe.io_mut().zip(account).into_iter().for_each(|(io, id)| io.close(id));
                    self.files.swap_remove(at).close(reader);
                }
            }
        }
        for Found { path, owner, inodes } in found.into_values() {
            let group = Group::of_others(hierarchy, &path.to_string_lossy());
            self.files.push(TaskFiles::open_basic(reader, &group));
            let cgroup = CgroupInodes::of(&group);
            let account =
                probe.io_mut().and_then(|io| io.open(cgroup, IoClass::Owned, &owner.name));
            self.meters.push(OwnerMeter::new(path, owner, &inodes, account));
        }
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
            if meter.is_counted() {
                files.leave_out_waits(reader);
            }
        }
    }

    /// The names and keys of those that used at least so many CPUs at the last measurement.
    pub fn busy(&mut self, cpus_milli: u64) -> impl Iterator<Item = (String, &SchedKey)> {
        let names = &mut self.names;
        self.meters.iter().filter_map(move |meter| {
            meter.sched_if_busy(cpus_milli).map(|key| (names.of(&meter.owner), key))
        })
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

/// The cgroups that hold all others of the agent.
fn own(tree: &Tree) -> Vec<String> {
    let tops = |tree: &Tree| [tree.parent().to_owned(), tree.revocable().name().to_owned()];
    tree.with_predecessors().flat_map(tops).collect()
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

/// Whether a cgroup is one of the agent's own.
fn is_own(path: &Path, own: &[String]) -> bool {
    own.iter().any(|own| path == Path::new(own))
}

#[cfg(test)]
mod tests;
