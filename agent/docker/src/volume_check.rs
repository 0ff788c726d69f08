//! Whether the node's volumes are what a container's options ask for. Docker would create a missing one, reuse one
//! that lies elsewhere, and ignore options that it is too old for.

use std::collections::HashMap;

use super::daemon::found;
use super::error::refused;
use super::{Daemon, DockerError};
use headroom_agent_runtime::containers::docker::{DockerSpec, DockerVolume, Instance};

/// The first version of Docker's API with subpaths, that of Docker 26.
const SUBPATH_API: (usize, usize) = (1, 45);

const LOST: &str = "the project has used it on this node, and Docker no longer has it; restore it, or start without \
                    its data by `headroom job stop` and `headroom job run`";

impl Daemon {
    /// Fails if the instance had anonymous volumes on this node, and has none now.
    pub(super) async fn check_anonymous_volumes(
        &self,
        instance: &Instance,
    ) -> Result<(), DockerError> {
        let is_lost = instance.has_used_anonymous_volumes
            && !self
                .volumes(Some(&instance.project))
                .await?
                .iter()
                .any(|it| instance.owns(&it.labels));
        if is_lost { Err(refused("mount its anonymous volume", LOST)) } else { Ok(()) }
    }

    pub(super) async fn check_volumes(&self, docker: &DockerSpec) -> Result<(), DockerError> {
        let api = self.quick.client_version();
        for volume in &docker.volumes {
            let Some(named) = &volume.named else { continue };
            let asked = docker.mount_options(volume);
            let what = format!("mount the volume {}", named.name);
            if !asked.subpath.is_empty() && (api.major_version, api.minor_version) < SUBPATH_API {
                return Err(refused(&what, "`subpath` needs Docker 26 or newer"));
            }
            let was_used = docker.instance.iter().any(|it| it.used_volumes.contains(&named.name));
            let is_plain = named.driver.is_empty() && named.options.is_empty();
            if !asked.must_exist && !was_used && is_plain {
                continue;
            }
            let found = self.quickly(&what, found(self.quick.inspect_volume(&named.name)));
            let problem = match found.await? {
                None if asked.must_exist => Some(format!(
                    "it is external, and this node does not have it; create it with `docker volume \
                     create {}`",
                    named.name
                )),
                None if was_used => Some(LOST.to_owned()),
                Some(found) if !asked.must_exist && !is_plain => {
                    difference(named, &found.driver, &found.options)
                }
                _ => None,
            };
            problem.map_or(Ok(()), |problem| Err(refused(&what, &problem)))?;
        }
        Ok(())
    }
}

/// The values of options can be passwords, so none is named.
fn difference(
    asked: &DockerVolume,
    driver: &str,
    options: &HashMap<String, String>,
) -> Option<String> {
    let bare = |driver: &str| driver.trim_end_matches(":latest").to_owned();
    let is_local = asked.driver.is_empty();
    let what = if bare(driver) != bare(if is_local { "local" } else { &asked.driver }) {
        format!("the driver {driver}")
    } else if is_local && *options != asked.options.iter().cloned().collect::<HashMap<_, _>>() {
        "other `driver_opts`".to_owned()
    } else {
        return None;
    };
    Some(format!(
        "it exists with {what}, so its data is not where the file says; copy the data and remove the \
         volume, or give the new one another name"
    ))
}
