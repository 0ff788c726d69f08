//! Ties a project's services to the nodes that have their data, or refuses to start them.

use std::collections::{BTreeMap, BTreeSet};

use headroom_compose::file::{MountSource, Project, Volume};
use headroom_jobs::data_location::{Conflict, NodeVolumes, Wanted, locate};
use headroom_proto::v1::{Job, JobTask, NodeVolume, ProjectOnNode};

use super::inventory::{self, Inventory};
use super::listing::Known;
use super::plan::some;
use headroom_compose::{spreading, tasks};

/// Maximum number of containers in a message.
const MAX_NAMED: usize = 3;

pub(super) struct Situation<'a> {
    pub(super) project: &'a Project,
    pub(super) inventory: &'a Inventory,
    pub(super) known: Option<&'a Known>,
    /// This machine, if the project needs its files.
    pub(super) here: Option<&'a String>,
    /// `--node`
    pub(super) chosen: Option<&'a str>,
}

/// What stands for all anonymous volumes of a task, whose names differ from node to node.
fn own_volumes(task: &str) -> String {
    format!("of {task}")
}

/// Every node that mounts such a volume sees the same data.
fn is_remote(volume: &Volume) -> bool {
    let kind = volume.driver_opts.get("type").map(String::as_str);
    volume.driver.as_ref().is_some_and(|driver| driver != "local")
        || matches!(kind, Some("nfs" | "nfs4" | "cifs"))
}

impl Situation<'_> {
    /// An error is a sentence.
    pub(super) fn place(&self, job: &mut Job) -> Result<(), String> {
        self.check_names()?;
        let owned = self.volumes_by_node();
        let nodes = Vec::from_iter(self.inventory.nodes.iter().map(|(hostname, node)| {
            let names = owned.get(hostname.as_str()).into_iter().flatten().map(String::as_str);
            let names = node.as_ref().map(|_| names.collect()).map_err(String::as_str);
            NodeVolumes { hostname, names }
        }));
        for one in &mut job.tasks {
            let own = own_volumes(tasks::id_of(one));
            one.has_own_volumes = owned.values().any(|names| names.contains(&own));
        }
        let placed = if job.on_one_node {
            self.place_whole(job, &nodes)
        } else {
            self.place_groups(job, &nodes)
        };
        placed.map_err(|conflict| conflict.to_string())?;
        let is_spread_or_free = !job.on_one_node || job.hostname.is_empty();
        for (hostname, node) in self.inventory.answered() {
            let is_home =
                job.hostname == hostname || job.homes.values().any(|home| home == hostname);
            if is_home || is_spread_or_free {
                self.check_compose(hostname, node, is_home)?;
            }
            node.volumes
                .iter()
                .filter(|_| is_home)
                .try_for_each(|volume| self.check_writers(hostname, volume))?;
        }
        Ok(())
    }

    fn volumes_by_node(&self) -> BTreeMap<&str, BTreeSet<String>> {
        let name = |volume: &NodeVolume| match volume.service.as_str() {
            "" => volume.name.clone(),
            service => own_volumes(&tasks::id(self.project, service, volume.number)),
        };
        let answered = self.inventory.answered();
        answered
            .map(|(hostname, node)| (hostname, node.volumes.iter().map(name).collect()))
            .collect()
    }

    /// The volumes that tie these tasks to a node.
    fn volumes_of(&self, tasks: &[&JobTask]) -> Vec<String> {
        let services = self
            .project
            .services
            .iter()
            .filter(|it| tasks.iter().any(|one| one.service == it.name));
        let named =
            services.flat_map(spreading::volumes).filter_map(|key| self.project.volumes.get(key));
        let named = named.filter(|volume| !is_remote(volume)).map(|volume| volume.name.clone());
        let own = tasks
            .iter()
            .filter(|one| one.has_own_volumes)
            .map(|one| own_volumes(tasks::id_of(one)));
        BTreeSet::from_iter(named.chain(own)).into_iter().collect()
    }

    fn place_whole(&self, job: &mut Job, nodes: &[NodeVolumes<'_>]) -> Result<(), Conflict> {
        let volumes = self.volumes_of(&Vec::from_iter(&job.tasks));
        let allowed = Vec::from_iter(self.here.cloned());
        let wanted = Wanted {
            volumes: &Vec::from_iter(volumes.iter().map(String::as_str)),
            may_have_more: self.inventory.had_own_volumes,
            current: self.known.and_then(Known::node),
            chosen: self.chosen,
            allowed: &allowed,
        };
        let found = locate(&wanted, nodes)?.or(self.here.map(String::as_str));
        job.stays |= self.chosen.is_some() || job.tasks.iter().any(|one| one.has_own_volumes);
        job.hostname = found.filter(|_| job.stays).unwrap_or_default().to_owned();
        Ok(())
    }

    fn place_groups(&self, job: &mut Job, nodes: &[NodeVolumes<'_>]) -> Result<(), Conflict> {
        for one in job.tasks.iter_mut().filter(|one| one.has_own_volumes && one.data.is_empty()) {
            one.data = tasks::id_of(one).to_owned();
        }
        let mut groups: BTreeMap<&str, Vec<&JobTask>> = BTreeMap::new();
        job.tasks.iter().for_each(|one| groups.entry(&one.data).or_default().push(one));
        for (data, group) in groups {
            let volumes = self.volumes_of(&group);
            let has_data = !data.is_empty();
            let tied = self.known.iter().flat_map(|known| &known.tasks).filter(|_| has_data);
            let mut tied = tied.filter(|task| group.iter().any(|one| tasks::id_of(one) == task.id));
            let limited = group
                .iter()
                .map(|one| &one.hostnames)
                .filter(|names| has_data && !names.is_empty());
            let wanted = Wanted {
                volumes: &Vec::from_iter(volumes.iter().map(String::as_str)),
                may_have_more: self.inventory.had_own_volumes,
                current: tied
                    .find_map(|task| Some(task.home.as_str()).filter(|home| !home.is_empty())),
                chosen: None,
                allowed: limited.min_by_key(|names| names.len()).map_or(&[], |names| &names[..]),
            };
            // Here --node only settles what is in doubt.
            let found = locate(&wanted, nodes)
                .or_else(|_| locate(&Wanted { chosen: self.chosen, ..wanted }, nodes))?;
            job.homes
                .extend(found.filter(|_| has_data).map(|home| (data.to_owned(), home.to_owned())));
        }
        Ok(())
    }

    /// A volume must not be created while its data is there under another name, nor if it is external.
    fn check_names(&self) -> Result<(), String> {
        let (project, inventory) = (self.project, self.inventory);
        let is_complete = inventory.answered().count() == inventory.nodes.len().max(1);
        for name in inventory::declared(project) {
            if let Some(former) = inventory::former_name(project, name)
                && let Some(holder) = inventory.holders(&former).next()
            {
                let written = project.written_name.as_deref().unwrap_or_default();
                return Err(format!(
                    "{holder} has the volume {former}, which Docker Compose calls {name}; use that data with \
                     `-p {written}`, or leave it with `-p {}`",
                    project.name
                ));
            }
            if self.is_external(name) && is_complete && inventory.holders(name).next().is_none() {
                return Err(format!(
                    "the volume {name} is external, and no node has it; run `docker volume create {name}` on one"
                ));
            }
        }
        Ok(())
    }

    fn is_external(&self, name: &str) -> bool {
        self.project.volumes.values().any(|volume| volume.external && volume.name == name)
    }

    /// Stopped containers count for a new job on their data: with `restart: always` they return with Docker.
    fn check_compose(
        &self,
        hostname: &str,
        node: &ProjectOnNode,
        is_home: bool,
    ) -> Result<(), String> {
        let counts = node
            .compose_containers
            .iter()
            .filter(|one| one.is_running || is_home && self.known.is_none());
        let names: Vec<_> = counts.map(|one| one.name.clone()).collect();
        if names.is_empty() {
            return Ok(());
        }
        let has_anonymous = node.compose_containers.iter().any(|one| one.has_anonymous_volumes);
        let next = match (has_anonymous && self.known.is_none(), self.inventory.has_adopted) {
            (false, _) => "run",
            (true, true) => "their anonymous volumes are noted and will be used, so run",
            (true, false) => {
                "`headroom job run` has to note their anonymous volumes; only then run"
            }
        };
        Err(format!(
            "Docker Compose has containers of this project on {hostname}: {}; {next} `docker compose down` there, \
             without --volumes, and try again",
            some(&names, MAX_NAMED)
        ))
    }

    /// The agent refuses such a start too, but only after the old instance has stopped.
    fn check_writers(&self, hostname: &str, volume: &NodeVolume) -> Result<(), String> {
        let is_it = |key| {
            self.project.volumes.get(key).is_some_and(|it| it.name == volume.name && !it.external)
        };
        let mut mounts = self.project.services.iter().flat_map(|service| &service.mounts);
        let is_written = mounts.any(|it| {
            !it.read_only && matches!(&it.source, MountSource::Volume(key) if is_it(key))
        });
        if volume.writers.is_empty() || !is_written {
            return Ok(());
        }
        Err(format!(
            "the container {} on {hostname} writes the volume {}; stop it, or declare the volume `external: true` if \
             both may write it",
            some(&volume.writers, MAX_NAMED),
            volume.name
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::job::tests::project;
    use headroom_compose::spreading::Spread;
    use headroom_proto::v1::NodeContainer;

    const SHOP: &str = "services:\n  db: {image: i, volumes: ['data:/d']}\n  cache: {image: i}\nvolumes: {data: }\n";

    fn named() -> NodeVolume {
        NodeVolume { name: "shop_data".into(), ..NodeVolume::default() }
    }

    fn anonymous() -> NodeVolume {
        NodeVolume { name: "f00".into(), service: "cache".into(), number: 1, writers: Vec::new() }
    }

    fn place(text: &str, is_spread: bool, nodes: [ProjectOnNode; 2]) -> Result<Job, String> {
        let project = &project(text);
        let nodes = ["a", "b"].map(String::from).into_iter().zip(nodes.map(Ok)).collect();
        let inventory = &Inventory { nodes, ..Inventory::default() };
        let mut job = tasks::job(project, is_spread.then_some(&Spread::default()))?;
        Situation { project, inventory, known: None, here: None, chosen: None }.place(&mut job)?;
        Ok(job)
    }

    fn with(volumes: &[NodeVolume]) -> ProjectOnNode {
        ProjectOnNode { volumes: volumes.to_vec(), ..ProjectOnNode::default() }
    }

    #[test]
    fn named_and_anonymous_volumes_decide_the_node() {
        let whole = place(SHOP, false, [with(&[]), with(&[anonymous()])]).expect("a job");
        assert_eq!((whole.stays, whole.hostname.as_str()), (true, "b"));
        let apart = || [with(&[named()]), with(&[anonymous()])];
        assert!(
            place(SHOP, false, apart())
                .expect_err("two nodes")
                .contains("volume shop_data is on a")
        );
        let homes = place(SHOP, true, apart()).expect("a job").homes;
        assert_eq!(
            Vec::from_iter(homes),
            [("data".into(), "a".into()), ("shop-cache-1".into(), "b".into())]
        );
    }

    #[test]
    fn other_users_of_the_data_and_missing_external_volumes_are_refused() {
        let refusal =
            |text: &str, node| place(text, false, [node, with(&[])]).expect_err("a refusal");
        let stopped = NodeContainer { name: "shop-db-1".into(), ..NodeContainer::default() };
        let composed = ProjectOnNode { compose_containers: vec![stopped], ..with(&[named()]) };
        assert!(refusal(SHOP, composed).contains("docker compose down"));
        let written = with(&[NodeVolume { writers: vec!["backup".into()], ..named() }]);
        assert!(refusal(SHOP, written).contains("backup on a writes the volume shop_data"));
        let external = SHOP.replace("{data: }", "{data: {external: true}}");
        assert!(refusal(&external, with(&[])).contains("docker volume create data"));
    }
}
