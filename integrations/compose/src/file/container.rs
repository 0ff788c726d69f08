//! The keys of a service that become settings of its container.

use super::{
    deploy::{self, MEMORY},
    error::Error,
    fields::{Fields, Unread},
    health::{COUNT, DURATION},
    node::{Node, Value},
    ports, quantity,
    settings::{Container, Device, Hook, Logging, Ulimit},
    variables::Variables,
    words,
};
use std::collections::BTreeMap;

/// The weight of a container without `cpu_shares`.
const DEFAULT_CPU_SHARES: u64 = 1024;

/// The settings that also hold for a service without an image.
pub(super) fn of_process(fields: &mut Fields) -> Result<Container, Error> {
    let grace = fields.parsed("stop_grace_period", DURATION, quantity::milliseconds)?;
    Ok(Container {
        user: fields.word("user")?,
        working_dir: fields.word("working_dir")?,
        stop_grace_period_ms: grace,
        ..Container::default()
    })
}

pub(super) fn read(
    fields: &mut Fields,
    variables: &Variables,
    unread: &mut Unread,
) -> Result<Container, Error> {
    fields.refuse("pre_stop", "it would not run; do its work when the stop signal arrives")?;
    let mut container = Container {
        name: fields.word("container_name")?,
        platform: fields.word("platform")?,
        pull_policy: fields.word("pull_policy")?,
        runtime: fields.word("runtime")?,
        labels: fields.labels("labels")?,
        stop_signal: fields.word("stop_signal")?,
        post_start: hooks(fields, variables, unread)?,
        logging: logging(fields, unread)?,
        init: fields.flag("init")?,
        tty: fields.flag("tty")?,
        stdin_open: fields.flag("stdin_open")?,
        ..of_process(fields)?
    };
    names(fields, &mut container)?;
    privileges(fields, &mut container, unread)?;
    namespaces(fields, &mut container)?;
    limits(fields, &mut container, unread)?;
    Ok(container)
}

fn names(fields: &mut Fields, container: &mut Container) -> Result<(), Error> {
    container.hostname = fields.word("hostname")?;
    container.domainname = fields.word("domainname")?;
    container.dns = fields.texts("dns")?;
    container.dns.retain(|address| !address.is_empty());
    container.dns_search = fields.texts("dns_search")?;
    container.dns_opt = fields.texts("dns_opt")?;
    let is_host = |text: &str| {
        let pair = text.split_once('=').or_else(|| text.split_once(':'));
        pair.is_some_and(|(name, address)| !name.is_empty() && !address.is_empty())
    };
    container.extra_hosts = checked(fields, "extra_hosts", "NAME=ADDRESS", is_host)?;
    let is_port = |text: &str| text.split('/').next().and_then(ports::range).is_some();
    container.expose = checked(fields, "expose", "a port, such as 80 or 53/udp", is_port)?;
    for link in [fields.texts("links")?, fields.texts("external_links")?].concat() {
        if let Some((name, alias)) = link.split_once(':').filter(|(name, alias)| name != alias) {
            container.links.insert(alias.to_owned(), name.to_owned());
        }
    }
    Ok(())
}

/// A list whose texts all pass `is_valid`.
fn checked(
    fields: &mut Fields,
    key: &str,
    expected: &'static str,
    is_valid: impl Fn(&str) -> bool,
) -> Result<Vec<String>, Error> {
    if let Some(Node { value: Value::List(items), .. }) = fields.peek(key) {
        let is_wrong =
            |it: &&Node| !matches!(&it.value, Value::Text { text, .. } if is_valid(text));
        items.iter().find(is_wrong).map_or(Ok(()), |item| Err(item.wrong(key, expected)))?;
    }
    fields.texts(key)
}

fn privileges(
    fields: &mut Fields,
    container: &mut Container,
    unread: &mut Unread,
) -> Result<(), Error> {
    container.privileged = fields.flag("privileged")?;
    container.read_only = fields.flag("read_only")?;
    container.group_add = fields.texts("group_add")?;
    container.cap_add = fields.texts("cap_add")?;
    container.cap_drop = fields.texts("cap_drop")?;
    container.sysctls = fields.labels("sysctls")?;
    container.device_cgroup_rules = fields.texts("device_cgroup_rules")?;
    for node in fields.list("security_opt")? {
        let (place, option) = (node.place.clone(), node.into_text("security_opt")?);
        match option.split_once(['=', ':']) {
            Some(("seccomp", file)) if !["unconfined", "builtin"].contains(&file) => {
                container.seccomp_profile = Some(place.resolve(file));
            }
            _ if container.security_opt.contains(&option) => {}
            _ => container.security_opt.push(option),
        }
    }
    for node in fields.list("devices")? {
        let device = device(node, unread)?;
        container.devices.retain(|known| known.target != device.target);
        container.devices.push(device);
    }
    Ok(())
}

/// `HOST[:CONTAINER][:rwm]`, or a map.
fn device(node: Node, unread: &mut Unread) -> Result<Device, Error> {
    let wrong = node.wrong("devices", "HOST:CONTAINER, such as /dev/dri:/dev/dri");
    let (source, target, permissions) = if let Value::Text { text, .. } = &node.value {
        let mut parts: Vec<_> = text.split(':').map(str::to_owned).collect();
        let has_permissions = parts.len() > 1;
        let permissions = parts.pop_if(|last| has_permissions && !last.contains('/'));
        let mut parts = parts.into_iter();
        (parts.next(), parts.next(), permissions)
    } else {
        let mut fields = Fields::new(node, "devices.")?;
        let parts = (fields.word("source")?, fields.word("target")?, fields.word("permissions")?);
        fields.close(unread);
        parts
    };
    let permissions = permissions.unwrap_or_else(|| "rwm".to_owned());
    let is_valid = !permissions.is_empty() && permissions.chars().all(|c| "rwm".contains(c));
    let source = source.filter(|source| is_valid && source.contains('/')).ok_or(wrong)?;
    Ok(Device { target: target.unwrap_or_else(|| source.clone()), source, permissions })
}

fn namespaces(fields: &mut Fields, container: &mut Container) -> Result<(), Error> {
    let mut mode = |key, expected, words: &[&str]| {
        fields.skip_if(key, str::is_empty);
        fields.parsed(key, expected, |text| {
            let word = text.split_inclusive(':').next().unwrap_or_default();
            words.contains(&word).then(|| text.to_owned())
        })
    };
    let ipc = ["host", "private", "shareable", "none", "service:", "container:"];
    container.ipc = mode("ipc", "host, private, shareable, none or service:NAME", &ipc)?;
    container.pid = mode("pid", "host or service:NAME", &["host", "service:", "container:"])?;
    container.uts = mode("uts", "host", &["host"])?;
    container.userns_mode = mode("userns_mode", "host", &["host"])?;
    container.cgroup = mode("cgroup", "host or private", &["host", "private"])?;
    Ok(())
}

fn limits(
    fields: &mut Fields,
    container: &mut Container,
    unread: &mut Unread,
) -> Result<(), Error> {
    container.shm_bytes = deploy::amount(fields, "shm_size", MEMORY, quantity::bytes)?;
    let swap = fields.parsed("memswap_limit", MEMORY, |text| match text {
        "-1" => Some(-1),
        _ => i64::try_from(quantity::bytes(text)?).ok(),
    })?;
    container.memswap_bytes = swap.filter(|bytes| *bytes != 0);
    container.oom_score_adj = fields.parsed("oom_score_adj", "-1000 to 1000", |text| {
        text.parse().ok().filter(|score| (-1000..=1000).contains(score))
    })?;
    container.storage_opt = fields.labels("storage_opt")?;
    let place = fields.peek("cpu_shares").map(|node| node.place.clone());
    match deploy::amount(fields, "cpu_shares", COUNT, |text| text.parse().ok())?.zip(place) {
        Some((shares, place)) if shares > DEFAULT_CPU_SHARES => {
            let reason = "above 1024 it needs a reservation: deploy.resources.reservations.cpus";
            unread.add_because("cpu_shares", &place, reason);
        }
        shares => container.cpu_shares = shares.and_then(|(shares, _)| shares.try_into().ok()),
    }
    container.ulimits = ulimits(fields, unread)?;
    Ok(())
}

fn ulimits(service: &mut Fields, unread: &mut Unread) -> Result<BTreeMap<String, Ulimit>, Error> {
    const EXPECTED: &str = "a whole number, or `soft` and `hard` below it";
    let mut all = BTreeMap::new();
    for (name, node) in service.entries("ulimits")? {
        let wrong = node.wrong(&name, EXPECTED);
        let (soft, hard) = if let Value::Text { text, .. } = &node.value {
            (text.parse().ok(), text.parse().ok())
        } else {
            let mut fields = Fields::new(node, "ulimits.")?;
            let mut limit = |key| fields.parsed(key, COUNT, |text| text.parse().ok());
            let limits = (limit("soft")?, limit("hard")?);
            fields.close(unread);
            limits
        };
        let (soft, hard) = soft.zip(hard).ok_or(wrong)?;
        all.insert(name, Ulimit { soft, hard });
    }
    Ok(all)
}

fn logging(service: &mut Fields, unread: &mut Unread) -> Result<Option<Logging>, Error> {
    let Some(mut fields) = service.below("logging", "logging.")? else { return Ok(None) };
    let logging = Logging { driver: fields.word("driver")?, options: fields.labels("options")? };
    fields.close(unread);
    Ok(Some(logging))
}

fn hooks(
    service: &mut Fields,
    variables: &Variables,
    unread: &mut Unread,
) -> Result<Vec<Hook>, Error> {
    let mut hooks = Vec::new();
    for node in service.list("post_start")? {
        let wrong = node.wrong("post_start", "`command` too");
        let mut fields = Fields::new(node, "post_start.")?;
        let command = command(&mut fields, "command")?;
        hooks.push(Hook {
            command: command.filter(|words| !words.is_empty()).ok_or(wrong)?,
            user: fields.word("user")?,
            working_dir: fields.word("working_dir")?,
            privileged: fields.flag("privileged")?,
            environment: fields.pairs("environment", |name| variables.get(name).cloned())?,
        });
        fields.close(unread);
    }
    Ok(hooks)
}

pub(super) fn command(fields: &mut Fields, key: &str) -> Result<Option<Vec<String>>, Error> {
    let Some(node) = fields.take(key) else { return Ok(None) };
    let Value::Text { text, .. } = &node.value else {
        let words = node.into_list(key)?.into_iter().map(|word| word.into_text(key));
        return words.collect::<Result<_, _>>().map(Some);
    };
    let Some((words, rest)) = words::split(text) else {
        return Err(node.wrong(key, "the closing quote too"));
    };
    // Docker Compose drops the rest without a word, and the service succeeds without that work.
    if !["", ";", "&"].contains(&rest) {
        let why = "no shell reads the line, so all from its first ; & | < or > on would be dropped; write \
                   sh -c \"...\", or put that sign into quotes";
        return Err(node.place.refusal(key, why));
    }
    Ok(Some(words))
}
