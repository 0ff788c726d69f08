//! One service of the merged tree.

use super::{
    container::{self, command},
    contents::Contents,
    deploy, environment,
    error::{Error, Problem},
    fields::{Fields, Unread},
    gpus, health, mounts, networks,
    node::{Node, Place, Value},
    own, ports,
    project::{Build, Condition, Dependency, PullPolicy, Service},
    quantity,
    reader::Reader,
    resources::{MountSource, Network, Volume},
    scalar,
    settings::Container,
    variables::Variables,
};
use std::collections::BTreeMap;

/// What all services of a project share.
pub(super) struct Context<'a> {
    pub(super) reader: &'a Reader<'a>,
    pub(super) variables: &'a Variables,
    pub(super) contents: &'a Contents,
    pub(super) networks: &'a BTreeMap<String, Network>,
    pub(super) volumes: &'a BTreeMap<String, Volume>,
}

impl Context<'_> {
    /// Refuses a service without anything to run, or one that uses what the file does not declare.
    fn check(&self, service: &Service, place: &Place) -> Result<(), Error> {
        let undeclared = |kind, name: &String| {
            let next = match name.split_once('/') {
                Some(_) => format!("write ./{name} if you mean a folder of the host"),
                None => format!("add it below `{kind}s:` at the top level"),
            };
            Err(place.error(Problem::Unknown { kind, name: name.clone(), next }))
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
                Err(place.error(Problem::NothingToRun { service: service.name.clone() }))
            }
            None => Ok(()),
        }
    }
}

/// Takes the keys that it reads out of `fields`.
pub(super) fn read(
    name: &str,
    fields: &mut Fields,
    context: &Context<'_>,
    unread: &mut Unread,
) -> Result<Service, Error> {
    let process = own::process(fields, context.networks, unread)?;
    let (linked, pull) = (linked(fields)?, pull(fields)?);
    let network_mode = network_mode(fields, unread)?;
    let container = container(fields, process.is_some(), context, unread)?;
    let deploy = deploy::read(fields, unread)?;
    let service = Service {
        name: name.to_owned(),
        stage: 0,
        image: fields.word("image")?,
        build: build(fields, context, unread)?,
        process,
        pull,
        entrypoint: command(fields, "entrypoint")?,
        command: command(fields, "command")?,
        environment: environment::read(fields, context.reader, context.variables, unread)?,
        ports: ports::read(fields, unread)?,
        mounts: mounts::read(fields, unread)?,
        files: context.contents.of(fields, context.variables, container.read_only, unread)?,
        depends_on: dependencies(fields, unread)?,
        health: health::check(fields, unread)?,
        restart: deploy.restart,
        scale: deploy.scale,
        update_order: deploy.update_order,
        update_parallelism: deploy.update_parallelism,
        update_delay_ms: deploy.update_delay_ms,
        max_per_node: deploy.max_per_node,
        gpus: deploy.gpus,
        requests: deploy.requests,
        limits: deploy.limits,
        networks: networks::joined(fields, network_mode.is_some(), unread)?,
        network_mode,
        constraints: deploy.constraints,
        container: Container { pids_limit: deploy.pids_limit, ..container },
    };
    context.check(&service, &fields.place).map(|()| with_implied(service, linked, context))
}

/// Adds what follows from other keys. `linked`: the services in `links`.
fn with_implied(mut service: Service, linked: Vec<String>, context: &Context<'_>) -> Service {
    // Who uses another service's name or namespace starts after it.
    let joined: Vec<_> = service.joined_services().map(str::to_owned).collect();
    for name in linked.into_iter().chain(joined.iter().cloned()) {
        if service.depends_on.iter().all(|needed| needed.service != name) {
            let (condition, required, restart) = (Condition::Started, true, false);
            service.depends_on.push(Dependency { service: name, condition, required, restart });
        }
    }
    // A namespace ends with its container.
    service.depends_on.iter_mut().for_each(|it| it.restart |= joined.contains(&it.service));
    service.depends_on.sort_by(|a, b| a.service.cmp(&b.service));
    for mount in &mut service.mounts {
        let MountSource::Volume(name) = &mount.source else { continue };
        let option = |key: &str| context.volumes.get(name)?.driver_opts.get(key);
        let is_bind = option("o").is_some_and(|all| all.split(',').any(|it| it == "bind"));
        mount.options.bound_to = option("device").filter(|_| is_bind).cloned();
    }
    if service.gpus.is_none() {
        let visible = service.environment.get("NVIDIA_VISIBLE_DEVICES").map(String::as_str);
        service.gpus = gpus::of_runtime(service.container.runtime.as_deref(), visible);
    }
    service
}

fn container(
    fields: &mut Fields,
    is_process: bool,
    context: &Context<'_>,
    unread: &mut Unread,
) -> Result<Container, Error> {
    if is_process {
        return container::of_process(fields);
    }
    let mut labels = Variables::new();
    for node in fields.list("label_file")? {
        environment::env_file(node, context.reader, &|_| None, &mut labels, unread)?;
    }
    let mut container = container::read(fields, context.variables, unread)?;
    labels.append(&mut container.labels);
    Ok(Container { labels, ..container })
}

/// Leaves the key to be read with the container's.
fn pull(fields: &mut Fields) -> Result<PullPolicy, Error> {
    const EXPECTED: &str = "missing, always, never, build, daily, weekly or every_12h";
    let Some(node) = fields.peek("pull_policy").cloned() else { return Ok(PullPolicy::Missing) };
    let wrong = node.wrong("pull_policy", EXPECTED);
    let every = |text: &str| {
        quantity::milliseconds(text).map(|interval_ms| PullPolicy::Every { interval_ms })
    };
    let policy = match node.into_text("pull_policy")?.as_str() {
        "" | "missing" | "if_not_present" => Some(PullPolicy::Missing),
        "always" => Some(PullPolicy::Always),
        "never" => Some(PullPolicy::Never),
        "build" => Some(PullPolicy::Build),
        "daily" => every("1d"),
        "weekly" => every("1w"),
        "refresh" => every(&fields.text("pull_refresh_after")?.unwrap_or_else(|| "0".into())),
        other => other.strip_prefix("every_").and_then(every),
    };
    policy.ok_or(wrong)
}

/// The services in `links`, which is left to be read with the container's keys.
fn linked(fields: &Fields) -> Result<Vec<String>, Error> {
    let links = fields.peek("links").cloned().map(|node| node.into_list("links")).transpose()?;
    let name = |link: String| link.split(':').next().unwrap_or_default().to_owned();
    links.into_iter().flatten().map(|link| link.into_text("links").map(name)).collect()
}

/// The mode, after which some other keys have no effect.
fn network_mode(fields: &mut Fields, unread: &mut Unread) -> Result<Option<String>, Error> {
    let Some(mode) = fields.word("network_mode")? else { return Ok(None) };
    for key in ["links", "external_links"] {
        fields.ignore(key, "names need a network of the project, not `network_mode`", unread);
    }
    if mode.contains(':') {
        fields.refuse("ports", "it shares another container's network; publish the port there")?;
    }
    if let ("host" | "none", Some(ports)) = (mode.as_str(), fields.peek("ports")) {
        let reason = "this `network_mode` publishes none, in Docker Compose neither";
        unread.add_because("ports", &ports.place, reason);
    }
    Ok(Some(mode))
}

fn build(
    fields: &mut Fields,
    shared: &Context<'_>,
    unread: &mut Unread,
) -> Result<Option<Build>, Error> {
    let Some(mut fields) = fields.below("build", "build.")? else { return Ok(None) };
    // Paths start at the file that names them.
    let place = fields.peek("context").map_or(&fields.place, |node| &node.place).clone();
    let context = fields.text("context")?.unwrap_or_else(|| ".".to_owned());
    let is_remote =
        context.contains("://") || ["git@", "github.com/"].iter().any(|it| context.starts_with(it));
    let mut unsupported = Vec::new();
    for key in ["additional_contexts", "dockerfile_inline", "no_cache_filter", "platforms"] {
        unsupported.extend(fields.peek(key).map(|_| key));
        fields.ignore(
            key,
            "Headroom will not build this image; run `docker compose build`",
            unread,
        );
    }
    let secrets = shared.contents.of_build(&mut fields, shared.variables, unread)?;
    unsupported.extend(secrets.is_none().then_some("secrets"));
    let build = Build {
        context: if is_remote { context.into() } else { place.resolve(&context) },
        is_remote,
        dockerfile: fields.word("dockerfile")?,
        target: fields.word("target")?,
        args: fields.pairs("args", |name| shared.variables.get(name).cloned())?,
        cache_from: fields.texts("cache_from")?,
        secrets: secrets.unwrap_or_default(),
        no_cache: fields.flag("no_cache")?,
        pull: fields.flag("pull")?,
        unsupported,
    };
    fields.close(unread);
    Ok(Some(build))
}

fn dependencies(fields: &mut Fields, unread: &mut Unread) -> Result<Vec<Dependency>, Error> {
    const EXPECTED: &str = "service_started, service_healthy or service_completed_successfully";
    let mut all = Vec::new();
    for (service, node) in fields.entries("depends_on")? {
        let mut fields = Fields::new(node, "depends_on.")?;
        let condition = fields.parsed("condition", EXPECTED, |text| match text {
            "service_started" => Some(Condition::Started),
            "service_healthy" => Some(Condition::Healthy),
            "service_completed_successfully" => Some(Condition::Completed),
            _ => None,
        })?;
        let required = fields.parsed("required", "true or false", scalar::boolean)? != Some(false);
        let (condition, restart) =
            (condition.unwrap_or(Condition::Started), fields.flag("restart")?);
        fields.close(unread);
        all.push(Dependency { service, condition, required, restart });
    }
    Ok(all)
}

/// The profiles that a service starts with.
pub(super) fn profiles(node: &Node) -> Result<Vec<String>, Error> {
    let Value::Map(map) = &node.value else { return Ok(Vec::new()) };
    let Some(profiles) = map.get("profiles") else { return Ok(Vec::new()) };
    let profiles = profiles.clone().into_list("profiles")?;
    profiles.into_iter().map(|profile| profile.into_text("profiles")).collect()
}
