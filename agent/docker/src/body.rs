//! The container as Docker's API wants it described.

use std::collections::HashMap;

use bollard::models::{
    ContainerCreateBody, DeviceRequest, HostConfig, HostConfigLogConfig, Mount, PortBinding,
    PortMap,
};
use headroom_agent_cgroups::Class;
use headroom_agent_runtime::containers::{
    Command, ContainerSpec, SupervisorSpec,
    docker::{DockerContext, DockerSpec, Network, SANDBOX},
};
use headroom_linux::memory::page_bytes;

use super::options::text;
use super::{flags, parameter};

/// Whose container it is: the state directory, which one agent alone uses.
pub(super) const OWNER_LABEL: &str = "headroom.agent";
/// The agent's id of the container.
pub(super) const CONTAINER_LABEL: &str = "headroom.container";
pub(super) const FRAMEWORK_LABEL: &str = "headroom.framework";
pub(super) const TASK_LABEL: &str = "headroom.task";

/// The name of a container at Docker.
pub(super) fn name(id: &str) -> String {
    format!("headroom-{id}")
}

/// Describes the container of `launch`; the error is a sentence.
pub(super) fn body(
    launch: &SupervisorSpec,
    docker: &DockerSpec,
    place: &DockerContext,
    cgroup_parent: &str,
    mounts: Vec<Mount>,
) -> Result<ContainerCreateBody, String> {
    let spec = &launch.spec;
    let (entrypoint, cmd) = match &spec.command {
        Command::Shell(line) => {
            (Some(vec!["/bin/sh".into()]), Some(vec!["-c".into(), line.clone()]))
        }
        Command::Argv(words) => (None, Some(words.clone()).filter(|words| !words.is_empty())),
    };
    let mut body = ContainerCreateBody {
        image: Some(docker.tagged()),
        entrypoint,
        cmd,
        hostname: docker.hostname.clone(),
        user: docker.user.clone(),
        env: Some(environment(spec)),
        labels: Some(labels(spec, place)),
        host_config: Some(host_config(spec, docker, cgroup_parent, mounts)),
        ..ContainerCreateBody::default()
    };
    if !docker.ports.is_empty() {
        body.exposed_ports = Some(port_bindings(docker).into_keys().collect());
    }
    if let Some(options) = &docker.options {
        super::options::apply(options, &mut body, docker.network_mode());
    }
    for (key, value) in &docker.parameters {
        parameter::apply(&mut body, key, value)?;
    }
    body.host_config.as_mut().map_or(Ok(()), |host| flags::read_files(host, &launch.sandbox))?;
    body.host_config.iter_mut().for_each(fit_swap);
    Ok(body)
}

/// Adds to a limit on memory and swap what the memory limit has on top. A task that forbids swap would
/// otherwise have less of both than of memory.
fn fit_swap(host: &mut HostConfig) {
    if let Some(swap) = host.memory_swap.filter(|swap| *swap > 0) {
        host.memory_swap = swap.checked_add_unsigned(page_bytes());
    }
}

fn host_config(
    spec: &ContainerSpec,
    docker: &DockerSpec,
    cgroup_parent: &str,
    mounts: Vec<Mount>,
) -> HostConfig {
    let limit = spec.memory_bytes.max(DockerSpec::LEAST_MEMORY_BYTES).saturating_add(page_bytes());
    let memory = (!docker.grows).then_some(limit);
    // As `docker run --gpus device=...`.
    let gpus = (!spec.gpus.is_empty()).then(|| DeviceRequest {
        device_ids: Some(spec.gpus.clone()),
        capabilities: Some(vec![vec!["gpu".into()]]),
        ..DeviceRequest::default()
    });
    // With `userns-remap`, Docker refuses both in a namespace of users.
    let needs_own_users = docker.privileged || docker.network == Network::Host;
    HostConfig {
        userns_mode: needs_own_users.then(|| "host".to_owned()),
        device_requests: gpus.map(|gpus| vec![gpus]),
        cgroup_parent: Some(cgroup_parent.to_owned()),
        // Ours is the limit that holds, for all of the task; this one, a page above it, is for
        // programs that look up in their own group how much memory they may use.
        memory: memory.and_then(|bytes| i64::try_from(bytes).ok()),
        // The task's cgroup bounds swap.
        memory_swap: memory.map(|_| -1),
        network_mode: Some(docker.network_mode().to_owned()),
        port_bindings: Some(port_bindings(docker)).filter(|ports| !ports.is_empty()),
        extra_hosts: docker.names.as_ref().map(|names| names.hosts().collect()),
        mounts: Some(mounts),
        privileged: Some(docker.privileged),
        // What it writes goes to the sandbox, and only there.
        log_config: Some(HostConfigLogConfig { typ: Some("none".into()), config: None }),
        oom_score_adj: (spec.class == Class::Revocable).then_some(spec.class.oom_score().into()),
        security_opt: spec.no_new_privs.then(|| vec!["no-new-privileges:true".into()]),
        ..HostConfig::default()
    }
}

/// The task's own variables win over ours.
fn environment(spec: &ContainerSpec) -> Vec<String> {
    let mut env = spec.env.clone();
    env.entry("MESOS_SANDBOX".into()).or_insert_with(|| SANDBOX.into());
    let chosen = spec.docker_options().and_then(|options| text(&options.container_name));
    env.entry("MESOS_CONTAINER_NAME".into()).or_insert(chosen.unwrap_or_else(|| name(&spec.id)));
    env.into_iter().map(|(name, value)| format!("{name}={value}")).collect()
}

fn labels(spec: &ContainerSpec, place: &DockerContext) -> HashMap<String, String> {
    let own = [
        (OWNER_LABEL, &place.owner),
        (CONTAINER_LABEL, &spec.id),
        (FRAMEWORK_LABEL, &spec.framework),
        (TASK_LABEL, &spec.task),
    ];
    own.into_iter().map(|(key, value)| (key.to_owned(), value.clone())).collect()
}

fn port_bindings(docker: &DockerSpec) -> PortMap {
    let mut bindings = PortMap::new();
    for port in &docker.ports {
        // The ports have been checked against overflow.
        for step in 0..=port.more_ports {
            let inside = format!("{}/{}", port.container_port + step, port.protocol);
            let host_port = match port.last_host_port {
                Some(last) => format!("{}-{last}", port.host_port),
                None => (port.host_port + step).to_string(),
            };
            let outside = PortBinding { host_ip: port.host_ip.clone(), host_port: Some(host_port) };
            bindings.entry(inside).or_default().get_or_insert_default().push(outside);
        }
    }
    bindings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{docker, spec};
    use headroom_agent_runtime::containers::docker::{Options, PortMapping};

    fn made(spec: ContainerSpec, docker: &DockerSpec) -> ContainerCreateBody {
        let launch = SupervisorSpec {
            spec,
            sandbox: "/state/sandboxes/f/t/c".into(),
            home: None,
            cgroup: None,
            docker: None,
            fetch: None,
            rotation: Default::default(),
            boot_id: String::new(),
            disk_floor_bytes: None,
        };
        let place = DockerContext {
            socket: "/s".into(),
            owner: "/state".into(),
            config: None,
            volumes: Vec::new(),
        };
        body(&launch, docker, &place, "/headroom/guaranteed/c1", Vec::new()).expect("a body")
    }

    #[test]
    fn the_command_is_a_shell_s_or_the_image_s_own() {
        let shell = made(spec(), &docker("i"));
        assert_eq!(shell.entrypoint, Some(vec!["/bin/sh".into()]));
        assert_eq!(shell.cmd, Some(vec!["-c".into(), "true".into()]));
        let words = Command::Argv(vec!["ls".into(), "-l".into()]);
        let argv = made(ContainerSpec { command: words, ..spec() }, &docker("i"));
        assert_eq!((argv.entrypoint, argv.cmd), (None, Some(vec!["ls".into(), "-l".into()])));
        let none = ContainerSpec { command: Command::Argv(Vec::new()), ..spec() };
        let own = made(none, &docker("i"));
        assert_eq!((own.entrypoint, own.cmd), (None, None));
        assert_eq!(own.image.as_deref(), Some("i:latest"));
    }

    #[test]
    fn cpu_shares_can_only_lower_the_weight() {
        for (cpu_shares, weight_cpus) in [(0, 2.0), (256, 0.5), (4096, 2.0)] {
            let options = headroom_proto::v1::DockerOptions { cpu_shares, ..Default::default() };
            let options = Some(Options(Box::new(options)));
            let docker = Some(DockerSpec { options, ..docker("i") });
            let spec = ContainerSpec { request_cpus: 2.0, docker, ..spec() };
            assert_eq!(spec.weight_cpus(), weight_cpus);
        }
    }

    #[test]
    fn a_task_can_forbid_swap() {
        let spec = ContainerSpec { memory_bytes: 64 << 20, ..spec() };
        let parameters = vec![("memory-swap".to_owned(), "64m".to_owned())];
        let host = made(spec, &DockerSpec { parameters, ..docker("i") }).host_config;
        let host = host.expect("a host part");
        assert!(host.memory.is_some() && host.memory_swap == host.memory, "{host:?}");
    }

    #[test]
    fn it_lives_in_our_group_with_its_ports_and_labels() {
        let docker = DockerSpec {
            network: Network::Bridge,
            ports: vec![PortMapping {
                host_port: 31000,
                container_port: 80,
                protocol: "tcp".into(),
                ..PortMapping::default()
            }],
            ..docker("i")
        };
        let made = made(spec(), &docker);
        let env = made.env.expect("variables");
        assert!(env.contains(&"MESOS_SANDBOX=/mnt/mesos/sandbox".to_owned()), "{env:?}");
        assert_eq!(made.labels.expect("labels")[OWNER_LABEL], "/state");
        let host = made.host_config.expect("a host part");
        assert_eq!(host.cgroup_parent.as_deref(), Some("/headroom/guaranteed/c1"));
        assert!(host.memory > Some(1 << 20), "{:?}", host.memory);
        let ports = host.port_bindings.expect("ports");
        let bound = ports["80/tcp"].as_ref().expect("bound");
        assert_eq!(bound[0].host_port.as_deref(), Some("31000"));
    }
}
