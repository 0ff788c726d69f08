//! Where the services of a project may run if it has several nodes, and which of them reach each other.

use std::collections::BTreeSet;

use crate::file::{MountSource, Project, Scale, Service};
use headroom_proto::jobs::ARCH_ATTRIBUTE;
use headroom_proto::v1::{AgentState, ReachedService, ServiceNames};

/// Maximum number of nodes named for a task: a job's description has a bound.
const MAX_HOSTNAMES: usize = 32;

/// Every node has these.
const COMMON_DEVICES: [&str; 2] = ["/dev/net/tun", "/dev/fuse"];

/// The nodes of the cluster, for a project that may use several.
#[derive(Debug, Default)]
pub struct Spread {
    pub nodes: Vec<AgentState>,
    /// The hostname of this machine, if a service needs it.
    pub here: Option<String>,
}

impl Spread {
    /// The nodes that will do for a service. An error is a sentence about it.
    pub fn nodes_for(&self, service: &Service) -> Result<Vec<&AgentState>, String> {
        let mut nodes = Vec::new();
        let here = self.here.as_ref().filter(|_| of_this_machine(service).is_some());
        for node in &self.nodes {
            let met = service.constraints.iter().map(|constraint| meets(node, constraint));
            let is_met = met.collect::<Result<Vec<_>, _>>()?.into_iter().all(|is_met| is_met);
            let can_run = service.process.is_some() || node.has_docker();
            if is_met
                && can_run
                && !node.lends_only
                && here.is_none_or(|here| *here == node.hostname)
            {
                nodes.push(node);
            }
        }
        Ok(nodes)
    }

    /// Their hostnames. Empty: all will do, also those that join later.
    pub fn hostnames(&self, service: &Service) -> Result<Vec<String>, String> {
        if service.constraints.is_empty() && of_this_machine(service).is_none() {
            return Ok(Vec::new());
        }
        let names: BTreeSet<_> =
            self.nodes_for(service)?.iter().map(|node| node.hostname.clone()).collect();
        if names.is_empty() {
            return Err(
                "no node with Docker meets its placement; `headroom nodes` lists them".into()
            );
        }
        Ok(names.into_iter().take(MAX_HOSTNAMES).collect())
    }
}

/// A constraint of Swarm, such as `node.labels.disk == ssd`.
fn meets(node: &AgentState, constraint: &str) -> Result<bool, String> {
    let equal = constraint.split_once("==").map(|sides| (sides, true));
    let sides = equal.or_else(|| constraint.split_once("!=").map(|sides| (sides, false)));
    let ((key, wanted), is_equal) =
        sides.ok_or_else(|| format!("{constraint:?} has neither == nor !="))?;
    let value = match key.trim() {
        "node.hostname" => Some(node.hostname.as_str()),
        "node.platform.os" => Some("linux"),
        "node.platform.arch" => node.attributes.get(ARCH_ATTRIBUTE).map(String::as_str),
        // Every node is as good as a manager, and as a worker.
        "node.role" => return Ok(true),
        key => {
            let label =
                key.strip_prefix("node.labels.").or_else(|| key.strip_prefix("engine.labels."));
            let next = "write node.hostname, or node.labels.NAME for an attribute";
            let label = label.ok_or_else(|| format!("Headroom can't place by {key}; {next}"))?;
            node.attributes.get(label).map(String::as_str)
        }
    };
    Ok(value.is_some_and(|value| value.eq_ignore_ascii_case(wanted.trim())) == is_equal)
}

/// What of a service only exists on this machine.
pub fn of_this_machine(service: &Service) -> Option<String> {
    let mount = service.mounts.iter().find_map(|mount| match &mount.source {
        MountSource::Path(path) => Some(path.display().to_string()),
        _ => mount.options.bound_to.clone(),
    });
    let built = service.build.as_ref().filter(|_| service.process.is_none());
    let built = built.map(|build| build.context.display().to_string());
    let file = service.files.iter().find(|file| file.text.is_none());
    mount
        .or(built)
        .or_else(|| file.map(|file| file.target.clone()))
        .or_else(|| local_setting(service))
}

/// A device, a seccomp profile or another container that a service's settings name.
fn local_setting(service: &Service) -> Option<String> {
    let own = &service.container;
    let devices = own.devices.iter().map(|device| &device.source);
    let devices = devices.filter(|path| !COMMON_DEVICES.contains(&path.as_str()));
    let modes = [&service.network_mode, &own.ipc, &own.pid].into_iter().flatten();
    let mut named = devices.chain(modes.filter(|mode| mode.starts_with("container:")));
    named.next().cloned().or_else(|| Some(own.seccomp_profile.as_ref()?.display().to_string()))
}

pub fn volumes(service: &Service) -> impl Iterator<Item = &String> {
    service.mounts.iter().filter_map(|mount| match &mount.source {
        MountSource::Volume(name) => Some(name),
        _ => None,
    })
}

/// One name for all volumes that have to be on one node with those of this service. Empty: it has none.
pub fn data(project: &Project, service: &Service) -> String {
    let mut shared: BTreeSet<_> = volumes(service).collect();
    loop {
        let shares = |other: &&Service| volumes(other).any(|name| shared.contains(name));
        let all: BTreeSet<_> = project.services.iter().filter(shares).flat_map(volumes).collect();
        if all.len() <= shared.len() {
            return shared.first().map(|name| (*name).clone()).unwrap_or_default();
        }
        shared = all;
    }
}

/// The services that share a network with this one. `None`: it has no network of the project's.
pub fn names(project: &Project, service: &Service) -> Option<ServiceNames> {
    let reached = project
        .services
        .iter()
        .filter(|other| other.name != service.name && other.process.is_none());
    let reached = reached.filter_map(|other| {
        let is_shared = |name: &String| service.networks.iter().any(|own| own.network == *name);
        let shared: Vec<_> =
            other.networks.iter().filter(|joined| is_shared(&joined.network)).collect();
        let aliases = shared.iter().flat_map(|joined| &joined.aliases);
        let own =
            [&other.name].into_iter().chain(&other.container.name).chain(&other.container.hostname);
        let links = service.container.links.iter().filter(|(_, to)| **to == other.name);
        let own = own.chain(links.map(|(alias, _)| alias));
        let mut names: BTreeSet<_> = own.chain(aliases).cloned().collect();
        // A name leads to any instance of its service.
        if other.scale == Scale::Replicas(1) {
            names.insert(format!("{}-{}-1", project.name, other.name));
        }
        let names = names.into_iter().collect();
        (!shared.is_empty()).then(|| ReachedService { service: other.name.clone(), names })
    });
    let names = ServiceNames { service: service.name.clone(), reached: reached.collect(), port: 0 };
    (!names.reached.is_empty()).then_some(names)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::project;

    #[test]
    fn services_that_share_volumes_share_a_node_and_networks_keep_others_apart() {
        let text = "services:\n  a: {image: i, volumes: ['x:/x'], networks: [front]}\n  \
                    b: {image: i, volumes: ['x:/x', 'w:/w'], networks: {front: {aliases: [api]}, back: }}\n  \
                    c: {image: i, volumes: ['w:/w'], networks: [back]}\n  d: {image: i}\n\
                    volumes: {x: , w: }\nnetworks: {front: , back: }\n";
        let project = project(text);
        let data: Vec<_> = project.services.iter().map(|service| data(&project, service)).collect();
        assert_eq!(data, ["w", "w", "w", ""]);
        let reached = |at: usize| {
            let names = names(&project, &project.services[at]).unwrap_or_default();
            names.reached.into_iter().flat_map(|one| one.names).collect::<Vec<_>>()
        };
        assert_eq!(
            [reached(0), reached(1), reached(2)],
            [
                vec!["api", "b", "shop-b-1"],
                vec!["a", "shop-a-1", "c", "shop-c-1"],
                vec!["b", "shop-b-1"]
            ]
        );
        assert!(reached(3).is_empty());
    }

    #[test]
    fn swarm_s_constraints_name_attributes() {
        let attributes = [("disk".to_owned(), "ssd".to_owned())].into();
        let node = AgentState { hostname: "n1".into(), attributes, ..AgentState::default() };
        for (constraint, is_met) in [
            ("node.labels.disk == SSD", true),
            ("node.labels.rack!=r7", true),
            ("node.hostname != n1", false),
            ("node.role == manager", true),
        ] {
            assert_eq!(meets(&node, constraint), Ok(is_met), "{constraint}");
        }
        assert!(meets(&node, "node.id == 7").is_err() && meets(&node, "ssd").is_err());
    }
}
