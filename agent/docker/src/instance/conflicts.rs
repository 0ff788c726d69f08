//! Keeps an instance from starting beside another writer of its data. Two database servers on one volume destroy it,
//! and their own lock files do not help: each sees only the process IDs of its own container.

use std::time::{Duration, Instant};

use headroom_agent_runtime::containers::docker::{Instance, Overlap};
use tokio::time::sleep;

use super::listing::Listed;
use crate::body::{FRAMEWORK_LABEL, TASK_LABEL};
use crate::error::refused;
use crate::{Daemon, DockerError};

/// Of containers whose successor may start while they run.
pub(crate) const OVERLAP_LABEL: &str = "headroom.overlap";
/// How much longer than its own grace period a container waits for the exit of another task.
const EXIT_MARGIN: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A container that is about to be created.
#[derive(Debug)]
pub(crate) struct Starting<'a> {
    pub(crate) instance: &'a Instance,
    pub(crate) framework: &'a str,
    pub(crate) task: &'a str,
    /// The Docker volumes that it writes.
    pub(crate) volumes: Vec<String>,
    /// It also writes files of the node.
    pub(crate) writes_host_paths: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Conflict {
    /// With a task, which is probably being killed.
    Passing(String),
    Lasting(String),
}

impl Starting<'_> {
    /// Returns the container of the same instance that may run on meanwhile, if there is one.
    pub(crate) async fn wait_for_turn(
        &self,
        daemon: &Daemon,
        grace: Duration,
    ) -> Result<Option<Listed>, DockerError> {
        let deadline = Instant::now() + grace + EXIT_MARGIN;
        loop {
            let mut running = daemon.containers().await?;
            running.retain(|other| other.is_running);
            match self.conflict(&running) {
                None => return Ok(running.into_iter().find(|other| self.succeeds(other))),
                Some(Conflict::Passing(_)) if Instant::now() < deadline => {
                    sleep(POLL_INTERVAL).await;
                }
                Some(Conflict::Passing(why) | Conflict::Lasting(why)) => {
                    return Err(refused("start it", &why));
                }
            }
        }
    }

    fn succeeds(&self, other: &Listed) -> bool {
        other.is_task() && other.label(TASK_LABEL) == self.task
    }

    fn conflict(&self, running: &[Listed]) -> Option<Conflict> {
        let earlier: Vec<_> = running.iter().filter(|other| self.succeeds(other)).collect();
        let may_overlap = |other: &Listed| {
            self.instance.overlap != Overlap::Never
                && other.label(FRAMEWORK_LABEL) == self.framework
                && other.labels.contains_key(OVERLAP_LABEL)
        };
        // An instance has two addresses, so a third container waits.
        let blocking = earlier.iter().find(|other| earlier.len() > 1 || !may_overlap(other));
        let blocking = blocking.map(|other| {
            Conflict::Passing(format!("its earlier container {} still runs", other.name))
        });
        running.iter().find_map(|other| self.data_conflict(other)).or(blocking)
    }

    fn data_conflict(&self, other: &Listed) -> Option<Conflict> {
        let Instance { project, service, shared_volumes, .. } = self.instance;
        let has_data = self.writes_host_paths || !self.volumes.is_empty();
        if has_data && other.compose_service(project) == Some(service) {
            return Some(Conflict::Lasting(format!(
                "Docker Compose runs {} on the same data; run `docker compose down` first",
                other.name
            )));
        }
        if other.is_task() && other.label(FRAMEWORK_LABEL) == self.framework {
            return None;
        }
        let mut own = self.volumes.iter().filter(|volume| !shared_volumes.contains(volume));
        let volume = own.find(|volume| other.writes(volume))?;
        let why = format!(
            "the container {} writes its volume {volume}; stop that, or declare the volume `external: true` \
             if both may write it",
            other.name
        );
        Some(if other.is_task() { Conflict::Passing(why) } else { Conflict::Lasting(why) })
    }
}

#[cfg(test)]
mod tests {
    use super::super::listing::MountedVolume;
    use super::*;
    use crate::body::OWNER_LABEL;

    fn container(labels: &[(&str, &str)], volume: Option<(&str, bool)>) -> Listed {
        let labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let volume = volume.map(|(name, is_writable)| MountedVolume {
            name: name.into(),
            path: "/data".into(),
            is_writable,
        });
        let (labels, volumes) = (labels.collect(), volume.into_iter().collect());
        Listed { name: "other".into(), labels, is_running: true, volumes, ..Listed::default() }
    }

    fn task(framework: &str, id: &str, volume: Option<(&str, bool)>) -> Listed {
        let labels = [(OWNER_LABEL, "/state"), (FRAMEWORK_LABEL, framework), (TASK_LABEL, id)];
        container(&labels, volume)
    }

    /// `None`: it starts. Else whether it waits.
    fn waits(overlap: Overlap, running: &[Listed]) -> Option<bool> {
        let (project, service) = ("shop".into(), "db".into());
        let shared_volumes = vec!["certs".into()];
        let instance = &Instance {
            project,
            service,
            number: 1,
            overlap,
            shared_volumes,
            ..Instance::default()
        };
        let volumes = vec!["shop_data".into(), "certs".into()];
        let (framework, task) = ("f2", "shop-db-1");
        let starting = Starting { instance, framework, task, volumes, writes_host_paths: false };
        starting.conflict(running).map(|conflict| matches!(conflict, Conflict::Passing(_)))
    }

    #[test]
    fn a_volume_has_writers_of_one_job_only() {
        let compose =
            [("com.docker.compose.project", "shop"), ("com.docker.compose.service", "db")];
        for (other, expected) in [
            (container(&compose, None), Some(false)),
            (container(&[], Some(("shop_data", true))), Some(false)),
            (container(&[], Some(("shop_data", false))), None),
            (container(&[], Some(("certs", true))), None),
            (task("f1", "shop-backup-1", Some(("shop_data", true))), Some(true)),
            (task("f2", "shop-backup-1", Some(("shop_data", true))), None),
        ] {
            assert_eq!(waits(Overlap::Never, std::slice::from_ref(&other)), expected, "{other:?}");
        }
    }

    #[test]
    fn two_containers_of_an_instance_overlap_only_if_both_allow_it() {
        let overlapping = |framework| {
            let mut other = task(framework, "shop-db-1", None);
            other.labels.insert(OVERLAP_LABEL.into(), String::new());
            other
        };
        assert_eq!(waits(Overlap::Redirected, &[overlapping("f2")]), None);
        assert_eq!(waits(Overlap::Never, &[overlapping("f2")]), Some(true));
        assert_eq!(waits(Overlap::Always, &[task("f2", "shop-db-1", None)]), Some(true));
        assert_eq!(waits(Overlap::Always, &[overlapping("f1")]), Some(true), "a stopped job's");
        assert_eq!(waits(Overlap::Always, &[overlapping("f2"), overlapping("f2")]), Some(true));
    }
}
