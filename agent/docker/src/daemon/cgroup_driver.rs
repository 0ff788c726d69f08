//! Gives Docker the task's cgroup as the parent of its container, in the form that its cgroup driver takes.
//!
//! The driver is looked up at each start, because Docker may have been restarted with another one.

use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;

use bollard::models::{ContainerCreateBody, SystemInfo};
use headroom_agent_cgroups::SliceUnit;
use tokio::time::{sleep, timeout};

use super::{Daemon, DockerError};

/// Longer than one call to systemd may take, and a reload of systemd on a slow node.
const SLICE_TIMEOUT: Duration = Duration::from_secs(30);
const SLICE_PAUSE: Duration = Duration::from_millis(10);
/// Among the security options of a Docker that does not run as root.
const ROOTLESS: &str = "name=rootless";

/// How Docker creates cgroups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CgroupDriver {
    /// It creates directories below any path.
    Cgroupfs,
    /// It asks systemd for a scope in a slice.
    Systemd,
}

impl CgroupDriver {
    /// The driver of a daemon whose containers can have limits.
    fn of(info: &SystemInfo) -> Result<CgroupDriver, DockerError> {
        if info.security_options.iter().flatten().any(|option| option == ROOTLESS) {
            return Err(DockerError::Rootless);
        }
        // An unknown driver has no variant in the enum.
        let driver = info.cgroup_driver.map_or(String::new(), |driver| driver.to_string());
        match driver.as_str() {
            "cgroupfs" => Ok(CgroupDriver::Cgroupfs),
            "systemd" => Ok(CgroupDriver::Systemd),
            _ => Err(DockerError::CgroupDriver { driver }),
        }
    }
}

impl Daemon {
    /// Whether this daemon can run containers in the cgroups of some agent.
    ///
    /// # Errors
    /// It cannot, for this reason.
    pub async fn check(&self) -> Result<(), DockerError> {
        self.check_for(true).await
    }

    /// As [`Self::check`], for one agent. `has_slices`: its cgroups are slices of systemd.
    pub(crate) async fn check_for(&self, has_slices: bool) -> Result<(), DockerError> {
        match self.cgroup_driver().await? {
            CgroupDriver::Systemd if !has_slices => Err(DockerError::NoSlices),
            CgroupDriver::Systemd | CgroupDriver::Cgroupfs => Ok(()),
        }
    }

    async fn cgroup_driver(&self) -> Result<CgroupDriver, DockerError> {
        if let Some(known) = self.cgroup_driver.get() {
            return Ok(*known);
        }
        if self.is_rootless_podman().await? {
            return Err(DockerError::Rootless);
        }
        let driver = CgroupDriver::of(&self.quickly("describe itself", self.quick.info()).await?)?;
        Ok(*self.cgroup_driver.get_or_init(|| driver))
    }

    /// Podman 4 does not say so in its security options. The socket's owner alone could be a proxy to a usable daemon.
    async fn is_rootless_podman(&self) -> Result<bool, DockerError> {
        if !self.socket.metadata().is_ok_and(|socket| socket.uid() != 0) {
            return Ok(false);
        }
        let version = self.quickly("tell its version", self.quick.version()).await?;
        Ok(version.components.iter().flatten().any(|part| part.name.starts_with("Podman")))
    }

    /// `body` has the path of the task's cgroup as its parent. The driver `systemd` needs the name of that slice.
    pub(super) async fn translate_cgroup_parent(
        &self,
        body: &mut ContainerCreateBody,
    ) -> Result<(), DockerError> {
        let parent = body.host_config.as_mut().and_then(|host| host.cgroup_parent.as_mut());
        let (Some(parent), CgroupDriver::Systemd) = (parent, self.cgroup_driver().await?) else {
            return Ok(());
        };
        let slice = SliceUnit::at(parent).ok_or(DockerError::NoSlices)?;
        // Docker would have systemd start the slice without limits, which overwrites those in its files.
        let started = async {
            while !slice.is_active() {
                sleep(SLICE_PAUSE).await;
            }
        };
        if timeout(SLICE_TIMEOUT, started).await.is_err() {
            return Err(DockerError::SliceTimeout { slice: slice.name, waited: SLICE_TIMEOUT });
        }
        *parent = slice.name;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn driver(name: &str, option: &str) -> Result<CgroupDriver, String> {
        let info = json!({"CgroupDriver": name, "SecurityOptions": ["name=seccomp", option]});
        CgroupDriver::of(&serde_json::from_value(info).unwrap()).map_err(|error| error.to_string())
    }

    #[test]
    fn each_daemon_is_used_or_refused_with_its_cause() {
        assert_eq!(driver("systemd", "name=cgroupns"), Ok(CgroupDriver::Systemd));
        assert_eq!(driver("cgroupfs", "name=userns"), Ok(CgroupDriver::Cgroupfs));
        assert!(driver("none", "").unwrap_err().contains("\"none\""));
        for name in ["systemd", "cgroupfs", "none"] {
            assert!(driver(name, ROOTLESS).unwrap_err().contains("rootless"), "{name}");
        }
    }
}
