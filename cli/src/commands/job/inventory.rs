//! What the nodes have of a project: its volumes, and containers of Docker Compose.

use std::collections::{BTreeMap, BTreeSet};

use headroom_compose::file::Project;
use headroom_proto::v1::{
    AgentState, EndedTask, FindProject, ProjectOnNode, TaskState, docker_reply::Result as Reply,
    docker_request::Kind,
};

use super::listing::{self, Known};
use super::node_docker::{self, Answer, Request};
use super::past_runs;
use crate::client::Client;
use crate::failure::Failure;
use headroom_compose::spreading;

#[derive(Debug, Default)]
pub(super) struct Inventory {
    /// By hostname. An error says why the node cannot tell.
    pub(super) nodes: BTreeMap<String, Result<ProjectOnNode, String>>,
    /// The project's last run left anonymous volumes.
    pub(super) had_own_volumes: bool,
    /// The nodes were told to keep the anonymous volumes of the project's present containers for its instances.
    pub(super) has_adopted: bool,
}

/// Whether the caller may ask the nodes' Docker daemons.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Access {
    Allowed,
    Denied,
}

/// Docker's names of the named volumes that services mount.
pub(super) fn declared(project: &Project) -> BTreeSet<&str> {
    let keys = project.services.iter().flat_map(spreading::volumes);
    keys.filter_map(|key| Some(project.volumes.get(key)?.name.as_str())).collect()
}

/// The name of a volume that was made under the project's name as it is written, and not as Docker Compose spells it.
pub(super) fn former_name(project: &Project, volume: &str) -> Option<String> {
    let key = volume.strip_prefix(&project.name)?.strip_prefix('_')?;
    Some(format!("{}_{key}", project.written_name.as_ref()?))
}

fn request(project: &Project, known: Option<&Known>, adopts: bool) -> FindProject {
    let names = declared(project).into_iter();
    let volumes =
        names.flat_map(|name| [Some(name.to_owned()), former_name(project, name)]).flatten();
    FindProject {
        project: project.name.clone(),
        volumes: volumes.collect(),
        adopt: adopts && known.is_none(),
    }
}

impl Inventory {
    /// `adopts`: the job is going to run, and is not only planned.
    pub(super) async fn take(
        client: &Client,
        project: &Project,
        nodes: &[AgentState],
        known: Option<&Known>,
        adopts: bool,
    ) -> Result<Self, Failure> {
        let mut inventory = Self { has_adopted: adopts, ..Self::default() };
        if project.services.iter().all(|service| service.process.is_some()) {
            return Ok(inventory);
        }
        // An allocator that has restarted knows no attributes of a node until that returns.
        let may_have_docker =
            |node: &&AgentState| node.has_docker() || !node.connected && node.attributes.is_empty();
        let nodes: Vec<_> = nodes.iter().filter(may_have_docker).collect();
        let find = &request(project, known, adopts);
        if let Some(current) = known.and_then(Known::node) {
            let own: Vec<_> =
                nodes.iter().copied().filter(|node| node.hostname == current).collect();
            inventory.ask(client, find, &own).await?;
            if declared(project).iter().all(|volume| inventory.holders(volume).next().is_some()) {
                return Ok(inventory);
            }
        }
        let access = inventory.ask(client, find, &nodes).await?;
        // After a denial no node has answered, so the history would make them look lost.
        if known.is_none() && access == Access::Allowed {
            let ended = past_runs::of(client, &listing::framework_name(&project.name)).await;
            inventory.add_last_run(project, &ended.unwrap_or_default());
        }
        Ok(inventory)
    }

    async fn ask(
        &mut self,
        client: &Client,
        find: &FindProject,
        nodes: &[&AgentState],
    ) -> Result<Access, Failure> {
        let requests = nodes.iter().map(|node| Request::to(node, Kind::FindProject(find.clone())));
        for (node, answer) in
            nodes.iter().zip(node_docker::ask_all(client, requests.collect()).await?)
        {
            let found = match answer {
                Answer::Docker(Reply::Project(found)) => Ok(found),
                Answer::Docker(Reply::Error(why)) => Err(why),
                Answer::Silent => Err("its agent does not answer".to_owned()),
                Answer::Denied => return Ok(Access::Denied),
                Answer::Docker(Reply::ImageId(_)) => continue,
            };
            // No service runs on a node that only lends. A node that was installed anew has two agents for a while.
            if found.is_ok() || !node.lends_only && !self.nodes.contains_key(&node.hostname) {
                self.nodes.insert(node.hostname.clone(), found);
            }
        }
        Ok(Access::Allowed)
    }

    /// A lost node is in no list of the cluster, but the history has where each task ran last.
    fn add_last_run(&mut self, project: &Project, ended: &[EndedTask]) {
        let ran: Vec<_> = ended
            .iter()
            .filter(|one| {
                (one.started_ms.is_some() || one.state() == TaskState::Lost)
                    && !one.hostname.is_empty()
            })
            .cloned()
            .collect();
        for last in past_runs::last_ends(&ran) {
            let stem = last.task_id.rsplit_once('-').map(|(stem, _)| stem).unwrap_or_default();
            let service =
                project.services.iter().find(|it| stem == format!("{}-{}", project.name, it.name));
            let mut keys = service.into_iter().flat_map(spreading::volumes);
            let has_named_volumes = keys.any(|key| project.volumes.contains_key(key));
            if service.is_none() || !has_named_volumes && !last.has_own_volumes {
                continue;
            }
            self.had_own_volumes |= last.has_own_volumes;
            self.nodes.entry(last.hostname.clone()).or_insert_with(|| {
                Err(format!(
                    "{} ran there last, and the node is lost or has no Docker now",
                    last.task_id
                ))
            });
        }
    }

    pub(super) fn answered(&self) -> impl Iterator<Item = (&str, &ProjectOnNode)> {
        self.nodes.iter().filter_map(|(name, node)| Some((name.as_str(), node.as_ref().ok()?)))
    }

    /// The hostnames of the nodes that have a volume.
    pub(super) fn holders(&self, volume: &str) -> impl Iterator<Item = &str> {
        let has_it = move |node: &ProjectOnNode| node.volumes.iter().any(|one| one.name == volume);
        self.answered().filter(move |(_, node)| has_it(node)).map(|(name, _)| name)
    }
}
