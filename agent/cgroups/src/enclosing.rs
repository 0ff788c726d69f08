//! What the cgroups around the agent allow, such as those of a container.

use std::{fs, path::PathBuf};

use nix::unistd::{AccessFlags, access};

use super::{
    CgroupError, Controller, Hierarchy, control_file, creation::has_own_processes, group::make_dir,
};

impl Hierarchy {
    /// Creates a cgroup for each controller that lending needs, and removes it again.
    pub fn try_create(&self) -> Result<(), CgroupError> {
        for controller in [Controller::Cpu, Controller::Memory] {
            let name = format!("headroom-doctor-{}", std::process::id());
            let Some(place) = self.places().get(&controller) else {
                let reason = "no cgroup mount carries it".into();
                return Err(CgroupError::NoController {
                    controller: controller.name(),
                    group: "/".into(),
                    reason,
                });
            };
            let dir = place.mount.join(name);
            make_dir(&dir)?;
            fs::remove_dir(&dir).map_err(|error| CgroupError::file(&dir, "remove", error))?;
            if place.v2 && has_own_processes(&place.mount)? {
                return Err(CgroupError::InternalProcesses { path: place.mount.clone() });
            }
        }
        Ok(())
    }

    /// The lowest memory limit around all tasks.
    pub fn memory_limit_bytes(&self) -> Option<u64> {
        let dirs = self.enclosing_dirs(Controller::Memory).into_iter();
        let files =
            dirs.flat_map(|dir| ["memory.max", "memory.limit_in_bytes"].map(|it| dir.join(it)));
        files.filter_map(|file| control_file::read(&file).ok()?.trim().parse().ok()).min()
    }

    /// The top of the mount. If the agent cannot create cgroups there, tasks stay in its own, so those count too.
    pub(super) fn enclosing_dirs(&self, controller: Controller) -> Vec<PathBuf> {
        let Some(place) = self.places().get(&controller) else { return Vec::new() };
        let own = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let name = if place.v2 { "" } else { controller.name() };
        let mut lines = own.lines().filter_map(|line| line.split_once(':')?.1.split_once(":/"));
        match lines.find(|(names, _)| names.split(',').any(|it| it == name)) {
            Some((_, path)) if access(&place.mount, AccessFlags::W_OK).is_err() => {
                let own = place.mount.join(path);
                own.ancestors()
                    .take_while(|dir| dir.starts_with(&place.mount))
                    .map(PathBuf::from)
                    .collect()
            }
            _ => vec![place.mount.clone()],
        }
    }
}
