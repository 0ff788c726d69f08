//! One service of the merged tree.

use super::{
    deploy, env_file,
    error::{Error, Fault},
    fields::{Fields, Unread},
    health, mounts,
    node::{Node, Place, Value},
    own, ports,
    project::{Attachment, Build, Condition, Container, Dependency, MountSource, Service, Shared},
    quantity,
    reader::Reader,
    scalar,
    shared::Contents,
    variables::Variables,
    words,
};
use std::collections::BTreeMap;

/// What all services of a project share.
pub(super) struct Context<'a> {
    pub(super) reader: &'a Reader<'a>,
    pub(super) variables: &'a Variables,
    pub(super) contents: &'a Contents,
    pub(super) networks: &'a BTreeMap<String, Shared>,
    pub(super) volumes: &'a BTreeMap<String, Shared>,
}

impl Context<'_> {
    /// Refuses a service without anything to run, or one that uses what the file does not declare.
    fn check(&self, service: &Service, place: &Place) -> Result<(), Error> {
        let undeclared = |kind, name: &String| {
            let next = match name.split_once('/') {
                Some(_) => format!("write ./{name} if you mean a folder of the host"),
                None => format!("add it below `{kind}s:` at the top level"),
            };
            Err(place.error(Fault::Unknown { kind, name: name.clone(), next }))
        };
        let mut networks = service.networks.iter().map(|network| &network.network);
        if let Some(name) = networks.find(|name| !self.networks.contains_key(*name)) {
            return undeclared("network", name);
        }
        let mut volumes = service.mounts.iter().filter_map(|mount| match &mount.source {
            MountSource::Volume(name) => Some(name),
            _ => None,
        });
        match volumes.find(|name| !self.volumes.contains_key(*name)) {
            Some(name) => undeclared("volume", name),
            None if service.image.is_none()
                && service.build.is_none()
                && service.process.is_none() =>
            {
                Err(place.error(Fault::NothingToRun { service: service.name.clone() }))
            }
            None => Ok(()),
        }
    }
}

/// A service, and which of its dependencies may be missing.
pub(super) fn read(
    name: &str,
    node: Node,
    context: &Context<'_>,
    unread: &mut Unread,
) -> Result<(Service, Vec<String>), Error> {
    let (place, mut fields) = (node.place.clone(), Fields::new(node, "")?);
    let outside = |name: &str| context.variables.get(name).cloned();
    let deploy = deploy::read(&mut fields, unread)?;
    let network_mode = fields.text("network_mode")?;
    let (depends_on, optional) = dependencies(&mut fields, network_mode.as_deref(), unread)?;
    let service = Service {
        name: name.to_owned(),
        stage: 0,
        image: fields.text("image")?.filter(|image| !image.is_empty()),
        build: build(&mut fields, &outside, unread)?,
        process: own::process(&mut fields, unread)?,
        entrypoint: command(&mut fields, "entrypoint", unread)?,
        command: command(&mut fields, "command", unread)?,
        environment: environment(&mut fields, context, unread)?,
        ports: ports::read(&mut fields, unread)?,
        mounts: mounts::read(&mut fields, outside("HOME").as_deref(), unread)?,
        files: context.contents.of(&mut fields, unread)?,
        depends_on,
        health: health::check(&mut fields, unread)?,
        restart: deploy.restart,
        scale: deploy.scale,
        requests: deploy.requests,
        limits: deploy.limits,
        networks: networks(&mut fields, network_mode.is_some(), unread)?,
        network_mode,
        constraints: deploy.constraints,
        container: container(&mut fields)?,
    };
    // Containers of one network reach all ports of each other.
    fields.skip(&["profiles", "expose"]);
    fields.close(unread);
    context.check(&service, &place)?;
    Ok((service, optional))
}

fn command(
    fields: &mut Fields,
    key: &str,
    unread: &mut Unread,
) -> Result<Option<Vec<String>>, Error> {
    let Some(node) = fields.take(key) else { return Ok(None) };
    let Value::Text { text, .. } = &node.value else {
        let words = node.into_list(key)?.into_iter().map(|word| word.into_text(key));
        return words.collect::<Result<_, _>>().map(Some);
    };
    let Some((words, rest)) = words::split(text) else {
        return Err(node.wrong(key, "the closing quote too"));
    };
    if !rest.is_empty() {
        // No shell reads the command. Compose drops this without a word.
        unread.add(&format!("{key}: {rest}"), &node.place);
    }
    Ok(Some(words))
}

/// Variables of `env_file`, and over them those of `environment`.
fn environment(
    fields: &mut Fields,
    context: &Context<'_>,
    unread: &mut Unread,
) -> Result<BTreeMap<String, String>, Error> {
    let project = |name: &str| context.variables.get(name).cloned();
    let own = fields.pairs("environment", project)?;
    let outside = |name: &str| project(name).or_else(|| own.get(name).cloned());
    let files = fields.take("env_file").map(|node| node.into_list("env_file")).transpose()?;
    let mut all = BTreeMap::new();
    for node in files.unwrap_or_default() {
        all.extend(env_file(node, context.reader, &outside, unread)?);
    }
    all.extend(own);
    Ok(all)
}

fn env_file(
    node: Node,
    reader: &Reader<'_>,
    outside: env_file::Outside<'_>,
    unread: &mut Unread,
) -> Result<Variables, Error> {
    let place = node.place.clone();
    let (path, required) = match node.value {
        Value::Text { text, .. } => (text, true),
        _ => {
            let wrong = node.wrong("env_file", "`path` too");
            let mut fields = Fields::new(node, "env_file.")?;
            let required = fields.parsed("required", "true or false", scalar::boolean)?;
            let path = fields.text("path")?.ok_or(wrong)?;
            fields.close(unread);
            (path, required.unwrap_or(true))
        }
    };
    let file = place.resolve(&path);
    match reader.env_file(&file, outside)? {
        None if required => {
            let next = "create it, or write `required: false` below its `path`".to_owned();
            Err(place.error(Fault::Unknown { kind: "file", name: path, next }))
        }
        found => Ok(found.unwrap_or_default()),
    }
}

fn build(
    fields: &mut Fields,
    outside: &dyn Fn(&str) -> Option<String>,
    unread: &mut Unread,
) -> Result<Option<Build>, Error> {
    let Some(mut fields) = fields.below("build", "build.")? else { return Ok(None) };
    let context = fields.text("context")?.unwrap_or_else(|| ".".to_owned());
    let build = Build {
        // Git's addresses are no paths.
        context: if context.contains("://") {
            context.into()
        } else {
            fields.place.resolve(&context)
        },
        dockerfile: fields.text("dockerfile")?,
        target: fields.text("target")?,
        args: fields.pairs("args", outside)?,
    };
    fields.close(unread);
    Ok(Some(build))
}

/// What the service waits for, and which of that may be missing.
fn dependencies(
    fields: &mut Fields,
    network_mode: Option<&str>,
    unread: &mut Unread,
) -> Result<(Vec<Dependency>, Vec<String>), Error> {
    const EXPECTED: &str = "service_started, service_healthy or service_completed_successfully";
    let (mut conditions, mut optional) = (BTreeMap::new(), Vec::new());
    let map = fields.take("depends_on").map(|node| node.into_map("depends_on")).transpose()?;
    for (service, node) in map.unwrap_or_default() {
        let mut fields = Fields::new(node, "depends_on.")?;
        let condition = fields.parsed("condition", EXPECTED, |text| match text {
            "service_started" => Some(Condition::Started),
            "service_healthy" => Some(Condition::Healthy),
            "service_completed_successfully" => Some(Condition::Completed),
            _ => None,
        })?;
        if fields.parsed("required", "true or false", scalar::boolean)? == Some(false) {
            optional.push(service.clone());
        }
        fields.close(unread);
        conditions.insert(service, condition.unwrap_or(Condition::Started));
    }
    // Who uses another service's name or network starts after it.
    let links = fields.texts("links")?;
    let links = links.iter().filter_map(|link| link.split(':').next());
    for service in links.chain(network_mode.and_then(|mode| mode.strip_prefix("service:"))) {
        conditions.entry(service.to_owned()).or_insert(Condition::Started);
    }
    let dependency = |(service, condition)| Dependency { service, condition };
    Ok((conditions.into_iter().map(dependency).collect(), optional))
}

fn networks(
    fields: &mut Fields,
    has_mode: bool,
    unread: &mut Unread,
) -> Result<Vec<Attachment>, Error> {
    let map = fields.take("networks").map(|node| node.into_map("networks")).transpose()?;
    let mut networks = Vec::new();
    for (network, node) in map.unwrap_or_default() {
        let mut fields = Fields::new(node, "networks.")?;
        networks.push(Attachment { network, aliases: fields.texts("aliases")? });
        fields.close(unread);
    }
    if networks.is_empty() && !has_mode {
        networks.push(Attachment { network: "default".to_owned(), aliases: Vec::new() });
    }
    Ok(networks)
}

fn container(fields: &mut Fields) -> Result<Container, Error> {
    let size = |text: &str| quantity::bytes(text);
    Ok(Container {
        name: fields.text("container_name")?,
        hostname: fields.text("hostname")?,
        user: fields.text("user")?,
        working_dir: fields.text("working_dir")?,
        platform: fields.text("platform")?,
        pull_policy: fields.text("pull_policy")?,
        labels: fields.pairs("labels", |_| Some(String::new()))?,
        stop_signal: fields.text("stop_signal")?,
        stop_grace_period_ms: fields.parsed(
            "stop_grace_period",
            health::DURATION,
            quantity::milliseconds,
        )?,
        shm_bytes: fields.parsed("shm_size", "a size, such as 64m", size)?,
        init: fields.flag("init")?,
        privileged: fields.flag("privileged")?,
        read_only: fields.flag("read_only")?,
        tty: fields.flag("tty")?,
        stdin_open: fields.flag("stdin_open")?,
        cap_add: fields.texts("cap_add")?,
        cap_drop: fields.texts("cap_drop")?,
        extra_hosts: fields.texts("extra_hosts")?,
    })
}

/// The profiles that a service starts with.
pub(super) fn profiles(node: &Node) -> Result<Vec<String>, Error> {
    let Value::Map(map) = &node.value else { return Ok(Vec::new()) };
    let Some(profiles) = map.get("profiles") else { return Ok(Vec::new()) };
    let profiles = profiles.clone().into_list("profiles")?;
    profiles.into_iter().map(|profile| profile.into_text("profiles")).collect()
}
