//! The flags that put a task into a Docker container.

use std::path::{Component, Path};

use clap::Args;
use headroom_proto::v1::{
    Container, DockerContainer, DockerNetwork, DockerParameter, DockerVolume, MountPropagation,
    PortMapping, container,
};

/// Heading of the flags that need `--docker`.
const HEADING: &str = "Docker";

/// The supported flags of `docker run`.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = HEADING)]
pub(super) struct DockerArgs {
    /// Run in a container of this image; without COMMAND, the image's default command runs
    #[arg(long = "docker", value_name = "IMAGE", value_parser = image)]
    pub(super) image: Option<String>,
    /// Network: `host`, `none`, `bridge`, or the name of a Docker network
    #[arg(long, requires = "image", value_name = "NETWORK", default_value = "host")]
    network: String,
    /// Publish a container port, such as 80 or 53/udp, on the next port of --ports
    #[arg(long, requires = "image", value_name = "PORT[/udp]", value_parser = publish)]
    publish: Vec<(u16, String)>,
    // The brackets are no link: this is the help.
    #[allow(rustdoc::broken_intra_doc_links)]
    /// Mount a directory or file of the node: HOST:CONTAINER[:MODE]
    ///
    /// HOST is absolute, or a part of the task's sandbox. MODE is ro, rw, rslave or rshared, or several of them with
    /// commas.
    #[arg(long, requires = "image", value_name = "VOLUME", value_parser = volume)]
    volume: Vec<DockerVolume>,
    /// Another flag of `docker run`, without its dashes: cap-drop=ALL
    #[arg(long, requires = "image", value_name = "NAME=VALUE", value_parser = parameter)]
    docker_parameter: Vec<DockerParameter>,
    /// Run a privileged container
    #[arg(long, requires = "image")]
    privileged: bool,
    /// Pull the image even if the node has it
    #[arg(long, requires = "image")]
    pull: bool,
}

impl DockerArgs {
    /// Number of the node's ports that the flags need.
    pub(super) fn ports(&self) -> u32 {
        u32::try_from(self.publish.len()).unwrap_or(u32::MAX)
    }

    /// Checks the combination of flags.
    pub(super) fn check(&self, ports: u32) -> Result<(), String> {
        if self.ports() > 0 && ["host", "none"].contains(&self.network.as_str()) {
            return Err("--publish needs --network bridge, or one of Docker's".into());
        }
        if self.ports() > ports {
            return Err(format!("--publish is given {} times, and --ports {ports}", self.ports()));
        }
        Ok(())
    }

    /// The container without the node's ports, which each start adds.
    pub(super) fn container(&self) -> Option<Container> {
        let (network, name) = match self.network.as_str() {
            "host" => (DockerNetwork::Host, ""),
            "none" => (DockerNetwork::None, ""),
            "bridge" => (DockerNetwork::Bridge, ""),
            name => (DockerNetwork::User, name),
        };
        let mapping = |(port, protocol): &(u16, String)| PortMapping {
            host_port: 0,
            container_port: u32::from(*port),
            protocol: protocol.clone(),
            ..PortMapping::default()
        };
        let docker = DockerContainer {
            image: self.image.clone()?,
            network: network.into(),
            port_mappings: self.publish.iter().map(mapping).collect(),
            volumes: self.volume.clone(),
            parameters: self.docker_parameter.clone(),
            privileged: self.privileged,
            force_pull: self.pull,
            network_name: name.to_owned(),
            ..DockerContainer::default()
        };
        Some(Container { kind: Some(container::Kind::Docker(docker)) })
    }
}

fn image(text: &str) -> Result<String, String> {
    match text.is_empty() || text.contains(char::is_whitespace) {
        true => Err("is not a valid image name".into()),
        false => Ok(text.into()),
    }
}

fn publish(text: &str) -> Result<(u16, String), String> {
    let (port, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    match port.parse() {
        Ok(port) if port > 0 && ["tcp", "udp"].contains(&protocol) => Ok((port, protocol.into())),
        _ => Err("write it as 80, 80/tcp or 53/udp".into()),
    }
}

fn volume(text: &str) -> Result<DockerVolume, String> {
    let mut parts = text.splitn(3, ':');
    let (host, inside) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let is_absolute = host.starts_with('/') || inside.starts_with('/');
    if host.is_empty() || inside.is_empty() || !is_absolute {
        return Err("write it as /on/the/node:/in/the/container, with :ro behind it or not".into());
    }
    if matches!(Path::new(host).components().next(), Some(Component::CurDir | Component::ParentDir))
    {
        return Err(format!(
            "a node does not know this directory; write $PWD/... if {host:?} is there too, or send files \
             with --upload"
        ));
    }
    let mut volume = DockerVolume {
        host_path: host.into(),
        container_path: inside.into(),
        ..Default::default()
    };
    for mode in parts.next().iter().flat_map(|modes| modes.split(',')) {
        match mode {
            "ro" => volume.read_only = true,
            "rw" => volume.read_only = false,
            "rslave" => volume.set_propagation(MountPropagation::HostToContainer),
            "rshared" => volume.set_propagation(MountPropagation::Bidirectional),
            other => {
                return Err(format!("the mode {other:?} is none of ro, rw, rslave and rshared"));
            }
        }
    }
    Ok(volume)
}

/// A flag without a value counts as set.
fn parameter(text: &str) -> Result<DockerParameter, String> {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    match key.trim_start_matches('-') {
        "" => Err("write it as NAME=VALUE".into()),
        key => Ok(DockerParameter { key: key.into(), value: value.into() }),
    }
}

#[cfg(test)]
mod tests {
    use super::super::{args::tests::parse, plan::Plan};
    use super::*;

    fn docker(line: &[&str]) -> DockerContainer {
        let plan = Plan::of(&parse(line).expect("a line")).expect("a plan");
        let task = plan.task;
        let Some(Container { kind: Some(container::Kind::Docker(docker)) }) = task.container else {
            panic!("no container: {task:?}");
        };
        docker
    }

    #[test]
    fn the_flags_make_the_container() {
        let line = ["--docker", "web:2", "--network", "bridge", "--publish", "80", "--publish"];
        let line =
            [&line[..], &["53/udp", "--volume", "/a:/b:ro,rslave", "--volume", "/c:d"]].concat();
        let made = docker(&[&line[..], &["--docker-parameter", "init", "--pull"]].concat());
        assert_eq!((made.image.as_str(), made.network()), ("web:2", DockerNetwork::Bridge));
        let ports: Vec<_> =
            made.port_mappings.iter().map(|p| (p.container_port, p.protocol.as_str())).collect();
        assert_eq!(ports, [(80, "tcp"), (53, "udp")]);
        assert!(made.volumes[0].read_only && !made.volumes[1].read_only && made.force_pull);
        assert_eq!(made.volumes[0].propagation(), MountPropagation::HostToContainer);
        assert_eq!(made.volumes[1].container_path, "d");
        assert_eq!(made.parameters[0].key, "init");
        let made = docker(&["--docker", "web", "--network", "blue"]);
        assert_eq!((made.network(), made.network_name.as_str()), (DockerNetwork::User, "blue"));
    }

    #[test]
    fn the_image_s_own_command_user_and_name_will_do() {
        let plan = Plan::of(&parse(&["--docker", "host:5/team/web:2"]).expect("a line"));
        let plan = plan.expect("a plan");
        assert!(plan.task_id.starts_with("web-"), "{}", plan.task_id);
        let command = plan.task.command.expect("a command");
        assert!(command.argv.is_empty() && command.user.is_empty(), "{command:?}");
    }

    #[test]
    fn wrong_flags_are_named() {
        for line in [
            &["--docker", ""][..],
            &["--docker", "i", "--publish", "0"],
            &["--docker", "i", "--volume", "a:b"],
            &["--docker", "i", "--volume", ".:/data"],
            &["--docker", "i", "--volume", "../x:/data"],
            &["--docker", "i", "--volume", "/a:/b:ro,z"],
            &["--docker", "i", "--docker-parameter", "=x"],
            &["--network", "none", "true"],
            &["--pull", "true"],
        ] {
            assert!(parse(line).is_err(), "{line:?}");
        }
        let line = ["--docker", "i", "--publish", "80"];
        assert!(Plan::of(&parse(&line).expect("a line")).is_err(), "no bridge");
        let line =
            [&line[..], &["--network", "bridge", "--publish", "81", "--ports", "1"]].concat();
        assert!(Plan::of(&parse(&line).expect("a line")).is_err(), "too few ports");
    }
}
