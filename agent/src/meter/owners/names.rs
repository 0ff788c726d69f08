//! The names by which operators know containers, pods and users. Cgroups have only their numbers.

use headroom_agent_core::owners::{Owner, OwnerKind, is_container_id, printable};
use headroom_agent_docker::Daemon;
use headroom_linux::mutex::lock;
use nix::unistd::{Uid, User};
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};
use tokio::task::spawn_blocking;

/// Where the kubelet has a directory for each pod: `NAMESPACE_NAME_UID`.
const PODS: &str = "/var/log/pods";
/// Where Podman keeps its containers' names.
const PODMAN: &str = "/var/lib/containers/storage/overlay-containers/containers.json";
/// Maximum number of names. Beyond it they are forgotten.
const MAX_NAMES: usize = 10_000;
/// Pause before the next look for a name that was missing.
const AGAIN: Duration = Duration::from_secs(60);
/// How much of an unknown number is shown, as in `docker ps`.
const SHORT: usize = 12;

type Known = Arc<Mutex<BTreeMap<Owner, Name>>>;

/// What an owner is called. `is_found`: else it is a part of its number.
#[derive(Clone)]
struct Name {
    text: String,
    is_found: bool,
}

pub(super) struct Names {
    docker_socket: PathBuf,
    known: Known,
    unknown: Vec<Owner>,
    looked_up: Option<Instant>,
}

impl Names {
    pub(super) fn new(docker_socket: PathBuf) -> Self {
        Self { docker_socket, known: Known::default(), unknown: Vec::new(), looked_up: None }
    }

    /// The name, or a part of the number until [`Self::resolve`] has found it.
    pub(super) fn of(&mut self, owner: &Owner) -> String {
        if !has_number(owner) {
            return owner.name.clone();
        }
        let known = lock(&self.known).get(owner).cloned();
        // A pod's directory and a container's name can come later than its cgroup.
        if known.as_ref().is_none_or(|name| !name.is_found) {
            self.unknown.push(owner.clone());
        }
        known.map_or_else(|| short(owner), |name| name.text)
    }

    /// Looks up new names on another thread: Docker and the users' directory may be slow.
    pub(super) fn resolve(&mut self) {
        let unknown = std::mem::take(&mut self.unknown);
        let is_new = |owner| !lock(&self.known).contains_key(owner);
        let is_due = self.looked_up.is_none_or(|at| at.elapsed() >= AGAIN);
        if unknown.is_empty() || !(is_due || unknown.iter().any(is_new)) {
            return;
        }
        self.looked_up = Some(Instant::now());
        {
            let mut known = lock(&self.known);
            if known.len() + unknown.len() > MAX_NAMES {
                known.clear();
            }
            let number = |owner: &Owner| Name { text: short(owner), is_found: false };
            known.extend(unknown.iter().map(|owner| (owner.clone(), number(owner))));
        }
        let (known, socket) = (Arc::clone(&self.known), self.docker_socket.clone());
        tokio::spawn(async move {
            let has_containers = unknown.iter().any(|owner| owner.kind == OwnerKind::Container);
            let containers =
                if has_containers { of_docker(&socket).await } else { BTreeMap::new() };
            let _ = spawn_blocking(move || {
                let names = Directory::read(containers);
                let name = |text: String| Name { text: printable(&text), is_found: true };
                let found = unknown
                    .into_iter()
                    .filter_map(|owner| Some((name(names.find(&owner)?), owner)));
                lock(&known).extend(found.map(|(name, owner)| (owner, name)));
            })
            .await;
        });
    }
}

/// Whether its cgroup is called by a number.
fn has_number(owner: &Owner) -> bool {
    match owner.kind {
        OwnerKind::Pod | OwnerKind::Login => true,
        OwnerKind::Container => is_container_id(&owner.name),
        OwnerKind::Service | OwnerKind::Machine | OwnerKind::Other => false,
    }
}

fn short(owner: &Owner) -> String {
    owner.name.chars().take(SHORT).collect()
}

async fn of_docker(socket: &Path) -> BTreeMap<String, String> {
    // Without Docker there is nothing to say.
    match Daemon::connect(socket).await {
        Ok(daemon) => daemon.names().await.unwrap_or_default(),
        Err(_) => BTreeMap::new(),
    }
}

/// Names by number.
struct Directory {
    containers: BTreeMap<String, String>,
    pods: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct PodmanContainer {
    id: String,
    #[serde(default)]
    names: Vec<String>,
}

impl Directory {
    fn read(mut containers: BTreeMap<String, String>) -> Self {
        let text = fs::read(PODMAN).unwrap_or_default();
        let listed: Vec<PodmanContainer> = serde_json::from_slice(&text).unwrap_or_default();
        let named =
            |container: PodmanContainer| Some((container.id, container.names.into_iter().next()?));
        containers.extend(listed.into_iter().filter_map(named));
        let entries = fs::read_dir(PODS).into_iter().flatten().flatten();
        let pods = entries.filter_map(|entry| pod(&entry.file_name().to_string_lossy()));
        Self { containers, pods: pods.collect() }
    }

    fn find(&self, owner: &Owner) -> Option<String> {
        match owner.kind {
            OwnerKind::Container => self.containers.get(&owner.name).cloned(),
            OwnerKind::Pod => self.pods.get(&owner.name).cloned(),
            OwnerKind::Login => {
                let user = User::from_uid(Uid::from_raw(owner.name.parse().ok()?)).ok()??;
                Some(user.name)
            }
            OwnerKind::Service | OwnerKind::Machine | OwnerKind::Other => None,
        }
    }
}

/// A pod's UID, and its name after that of its namespace.
fn pod(directory: &str) -> Option<(String, String)> {
    let mut parts = directory.splitn(3, '_');
    let (namespace, name, uid) = (parts.next()?, parts.next()?, parts.next()?);
    Some((uid.to_owned(), format!("{namespace}/{name}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_and_users_have_names() {
        let uid = "8d2f4a1e-0c3b-4d5e-9f60-718293a4b5c6";
        let found = pod(&format!("kube-system_coredns-5d78_{uid}"));
        assert_eq!(found, Some((uid.to_owned(), "kube-system/coredns-5d78".to_owned())));
        assert_eq!(pod("lost+found"), None);
        let names = Directory { containers: BTreeMap::new(), pods: found.into_iter().collect() };
        let of = |kind, name: &str| names.find(&Owner { kind, name: name.to_owned() });
        assert_eq!(of(OwnerKind::Pod, uid).as_deref(), Some("kube-system/coredns-5d78"));
        assert_eq!(of(OwnerKind::Login, "0").as_deref(), Some("root"));
        assert_eq!(of(OwnerKind::Container, "unknown"), None);
    }
}
