//! Confines lent tasks to some CPUs.
//!
//! The cpuset controller is not among the tree's, because most nodes never need it. So nothing is touched before the
//! first limit.
//!
//! - On cgroup v2 the lent parent's `cpuset.cpus` binds everything in it. systemd may undo that at a
//!   reload, so the caller repeats it in each step.
//! - On v1 cpusets are a hierarchy of their own, in which Docker's containers stay after a promotion. So
//!   each container that is still lent is narrowed, and not their parent.

use std::collections::BTreeSet;

use std::fs;

use std::path::{Path, PathBuf};

use headroom_linux::cpu_list::{self, Cpus};
use nix::sys::utsname::uname;

use super::group::{children, make_dir, read_procs, subtree};
use super::{CgroupError, Controller, Hierarchy, Tree, control_file};
use super::{ceiling, creation::enable};

const CPUS: &str = "cpuset.cpus";
const MEMS: &str = "cpuset.mems";

/// Before this release, to enable the controller resets the CPU affinity of every process of the machine
/// (cpuset_attach, kernel/cgroup/cpuset.c).
const HARMLESS_TO_ENABLE: (u32, u32) = (6, 2);

/// The mount point of the hierarchy with cpusets.
enum Mount<'a> {
    V1(&'a Path),
    V2(&'a Path),
}

impl Hierarchy {
    /// Why lent tasks cannot be confined to some CPUs. `None`: they can.
    #[must_use]
    pub fn why_no_cpusets(&self) -> Option<&'static str> {
        self.cpusets().err()
    }

    /// The mount point of the hierarchy that has the owners' cpusets.
    #[must_use]
    pub fn cpuset_root(&self) -> Option<&Path> {
        self.cpusets().ok().map(|(Mount::V1(mount) | Mount::V2(mount))| mount)
    }

    fn cpusets(&self) -> Result<Mount<'_>, &'static str> {
        let is_v1 = |mount: &&PathBuf| mount.join("cpuset.cpu_exclusive").exists();
        if let Some(mount) = self.others().iter().find(is_v1) {
            return Ok(Mount::V1(mount));
        }
        let unified = self.mount_point(Controller::Unified);
        let Some(mount) = unified.filter(|mount| lists_cpuset(&mount.join("cgroup.controllers")))
        else {
            return Err("no cgroup mount has the cpuset controller");
        };
        let release = uname().map(|names| names.release().to_string_lossy().into_owned());
        if lists_cpuset(&mount.join("cgroup.subtree_control"))
            || release.is_ok_and(|release| is_harmless_to_enable(&release))
        {
            return Ok(Mount::V2(mount));
        }
        Err(
            "the cpuset controller is off, and before Linux 6.2 to enable it resets the CPU affinity of all processes",
        )
    }
}

impl Tree {
    /// Lets lent tasks run only on `cpus`, which are among `all` of the node. Call it again for tasks that
    /// were started or promoted since. It can take many milliseconds.
    pub fn confine_lent(&self, cpus: &Cpus, all: &Cpus) -> Result<(), CgroupError> {
        let lent = self.revocable();
        match self.hierarchy.cpusets() {
            Ok(Mount::V1(mount)) => {
                create_v1(mount, lent.name())?;
                self.set_containers_v1(mount, Some(cpus), all)
            }
            Ok(Mount::V2(mount)) => {
                let above: Vec<_> = Path::new(lent.name()).ancestors().skip(1).collect();
                above.iter().rev().try_for_each(|dir| enable(&mount.join(dir), "cpuset"))?;
                narrow_v2(&mount.join(lent.name()), Some(cpus))
            }
            Err(reason) => Err(CgroupError::NoController {
                controller: "cpuset",
                group: lent.name().to_owned(),
                reason: reason.into(),
            }),
        }
    }

    /// Undoes [`Self::confine_lent`], also that of an earlier agent.
    pub fn release_lent_cpus(&self, all: &Cpus) -> Result<(), CgroupError> {
        match self.hierarchy.cpusets() {
            Ok(Mount::V1(mount)) => self.set_containers_v1(mount, None, all),
            Ok(Mount::V2(mount)) => narrow_v2(&mount.join(self.revocable().name()), None),
            Err(_) => Ok(()),
        }
    }

    /// An error of one container does not hold up the others.
    fn set_containers_v1(
        &self,
        mount: &Path,
        cpus: Option<&Cpus>,
        all: &Cpus,
    ) -> Result<(), CgroupError> {
        let lent = self.revocable();
        let (parent, tasks) = (mount.join(lent.name()), &lent.need(Controller::Cpu)?.path);
        let dirs = children(&parent)?.into_iter().chain(children(tasks)?);
        let names: BTreeSet<_> = dirs.filter_map(|dir| Some(dir.file_name()?.to_owned())).collect();
        let results = names.iter().map(|name| {
            let (cpuset, task) = (parent.join(name), tasks.join(name));
            let pids = procs(&task)?;
            let result = match cpus {
                Some(cpus) if !pids.is_empty() => narrow_v1(&cpuset, cpus, &pids),
                _ => widen_v1(&cpuset, all),
            };
            if task.exists() {
                return result;
            }
            // It was removed meanwhile, perhaps before its cpuset was created.
            let _ = fs::remove_dir(&cpuset);
            Ok(())
        });
        results.collect::<Vec<_>>().into_iter().collect()
    }
}

/// Stays within an `AllowedCPUs=` of the operator. `None` restores that.
fn narrow_v2(dir: &Path, cpus: Option<&Cpus>) -> Result<(), CgroupError> {
    let file = dir.join(CPUS);
    // systemd may have switched the controller off.
    if cpus.is_none() && !file.exists() {
        return Ok(());
    }
    let tighten = |ceiling: &str| match (cpu_list::parse(ceiling).unwrap_or_default(), cpus) {
        // An empty list stands for the parent's CPUs.
        (allowed, Some(cpus)) if allowed.is_empty() => cpu_list::format(cpus),
        (allowed, Some(cpus)) if !allowed.is_disjoint(cpus) => cpu_list::format(&(&allowed & cpus)),
        _ => ceiling.to_owned(),
    };
    ceiling::apply(dir, "cpus", &cpu_list::format(&get(dir)?), tighten, |list| {
        match control_file::write(&file, &format!("{list}\n")) {
            // The list of a cgroup with processes may not become empty (validate_change).
            Err(error) if error.errno() == Some(libc::ENOSPC) => {
                let all = control_file::read(&Path::new(cpu_list::TOPOLOGY).join("possible"))?;
                control_file::write(&file, &all)
            }
            result => result,
        }
    })
}

/// A new cpuset of v1 has neither CPUs nor memory, and takes no process.
fn create_v1(parent: &Path, name: impl AsRef<Path>) -> Result<(), CgroupError> {
    let mut above = parent.to_owned();
    for part in name.as_ref() {
        let dir = above.join(part);
        make_dir(&dir)?;
        for file in [MEMS, CPUS] {
            if control_file::read(&dir.join(file))?.trim().is_empty() {
                control_file::write(&dir.join(file), &control_file::read(&above.join(file))?)?;
            }
        }
        above = dir;
    }
    Ok(())
}

/// `pids` must have been read before: a process that was forked since is where its parent is.
fn narrow_v1(dir: &Path, cpus: &Cpus, pids: &BTreeSet<i32>) -> Result<(), CgroupError> {
    if let (Some(parent), Some(name)) = (dir.parent(), dir.file_name()) {
        create_v1(parent, name)?;
    }
    // A child's CPUs must be among its parent's at all times.
    widen_v1(dir, cpus)?;
    subtree(dir)?.iter().rev().try_for_each(|dir| set(dir, cpus))?;
    for pid in pids.difference(&procs(dir)?) {
        match control_file::write(&dir.join("cgroup.procs"), &pid.to_string()) {
            Err(error) if error.errno() == Some(libc::ESRCH) => {}
            moved => moved?,
        }
    }
    Ok(())
}

/// Adds CPUs to a cpuset and its descendants, if it exists.
fn widen_v1(dir: &Path, cpus: &Cpus) -> Result<(), CgroupError> {
    let dirs = subtree(dir)?;
    dirs.iter().filter(|dir| dir.exists()).try_for_each(|dir| set(dir, &(&get(dir)? | cpus)))
}

fn procs(dir: &Path) -> Result<BTreeSet<i32>, CgroupError> {
    let mut pids = BTreeSet::new();
    subtree(dir)?.iter().try_for_each(|dir| read_procs(dir, &mut pids))?;
    Ok(pids)
}

fn get(dir: &Path) -> Result<Cpus, CgroupError> {
    Ok(cpu_list::parse(&control_file::read(&dir.join(CPUS))?).unwrap_or_default())
}

/// Writes only a change: the kernel may rebuild its scheduling domains.
fn set(dir: &Path, cpus: &Cpus) -> Result<(), CgroupError> {
    if get(dir)? == *cpus {
        return Ok(());
    }
    control_file::write(&dir.join(CPUS), &(cpu_list::format(cpus) + "\n"))
}

fn lists_cpuset(file: &Path) -> bool {
    control_file::read(file).is_ok_and(|text| text.split_whitespace().any(|word| word == "cpuset"))
}

fn is_harmless_to_enable(release: &str) -> bool {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit()).map_while(|it| it.parse().ok());
    numbers.next().zip(numbers.next()).is_some_and(|version| version >= HARMLESS_TO_ENABLE)
}

#[cfg(test)]
mod tests;
