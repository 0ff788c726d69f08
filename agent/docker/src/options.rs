//! The typed options of a container, each put where Docker's API has it.

use std::collections::{BTreeMap, HashMap};

use bollard::models::{
    ContainerCreateBody, DeviceMapping, DeviceRequest, EndpointIpamConfig, EndpointSettings,
    HealthConfig, HostConfig, HostConfigLogConfig, ResourcesUlimits,
};
use headroom_agent_runtime::containers::docker::Options;
use headroom_proto::v1::DockerHealthcheck;

/// Adds what needs no answer from Docker. `network`: the container's first one.
pub(super) fn apply(options: &Options, body: &mut ContainerCreateBody, network: &str) {
    body.entrypoint = options.entrypoint.clone().map(|it| it.words).or(body.entrypoint.take());
    body.user = text(&options.user).or(body.user.take());
    body.working_dir = text(&options.working_dir);
    body.domainname = text(&options.domainname);
    body.stop_signal = text(&options.stop_signal);
    body.tty = options.tty.then_some(true);
    body.open_stdin = options.stdin_open.then_some(true);
    body.healthcheck = options.healthcheck.as_ref().map(healthcheck);
    for (name, value) in &options.labels {
        body.labels.get_or_insert_default().entry(name.clone()).or_insert_with(|| value.clone());
    }
    for ports in &options.expose {
        let each = (ports.first..=ports.last.min(u16::MAX.into()))
            .map(|port| format!("{port}/{}", ports.protocol));
        extend(&mut body.exposed_ports, each);
    }
    extend(&mut body.volumes, options.anonymous_volumes.iter().cloned());
    if let Some(endpoint) = endpoint(options, network) {
        let networks = body.networking_config.get_or_insert_default();
        networks.endpoints_config.get_or_insert_default().insert(network.to_owned(), endpoint);
    }
    let host = body.host_config.get_or_insert_default();
    apply_privileges(options, host);
    apply_limits(options, host);
    apply_devices(options, host);
    let hosts = options.extra_hosts.iter().map(|it| format!("{}:{}", it.name, it.address));
    extend(&mut host.extra_hosts, hosts);
    extend(&mut host.dns, options.dns.iter().cloned());
    extend(&mut host.dns_search, options.dns_search.iter().cloned());
    extend(&mut host.dns_options, options.dns_opt.iter().cloned());
    if let Some(logging) = &options.logging {
        let typ = text(&logging.driver);
        let config = map(&logging.options);
        host.log_config = Some(HostConfigLogConfig { typ, config });
    }
}

fn apply_privileges(options: &Options, host: &mut HostConfig) {
    host.init = options.init.then_some(true);
    host.runtime = text(&options.runtime);
    host.readonly_rootfs = options.read_only.then_some(true);
    host.sysctls = map(&options.sysctls);
    host.uts_mode = text(&options.uts);
    host.userns_mode = text(&options.userns_mode).or(host.userns_mode.take());
    host.cgroupns_mode = text(&options.cgroup).and_then(|mode| mode.parse().ok());
    extend(&mut host.group_add, options.group_add.iter().cloned());
    extend(&mut host.cap_add, options.cap_add.iter().cloned());
    extend(&mut host.cap_drop, options.cap_drop.iter().cloned());
    // The last one counts, so the agent's own confinement comes after the task's options.
    let own = host.security_opt.take().unwrap_or_default();
    extend(&mut host.security_opt, options.security_opt.iter().cloned().chain(own));
}

fn apply_limits(options: &Options, host: &mut HostConfig) {
    host.shm_size = positive(options.shm_bytes);
    host.pids_limit = positive(options.pids_limit.into());
    host.storage_opt = map(&options.storage_opt);
    if options.memswap_bytes != 0 {
        host.memory_swap = Some(options.memswap_bytes);
    }
    if options.oom_score_adj != 0 {
        host.oom_score_adj.get_or_insert(options.oom_score_adj.into());
    }
    let ulimits = options.ulimits.iter().map(|(name, limit)| ResourcesUlimits {
        name: Some(name.clone()),
        soft: Some(limit.soft),
        hard: Some(limit.hard),
    });
    extend(&mut host.ulimits, ulimits);
    for (path, options) in &options.tmpfs {
        host.tmpfs.get_or_insert_default().insert(path.clone(), options.words.join(","));
    }
}

fn apply_devices(options: &Options, host: &mut HostConfig) {
    let gpus = host.device_requests.iter_mut().flatten();
    for capabilities in gpus.flat_map(|gpus| gpus.capabilities.iter_mut().flatten()) {
        capabilities.extend(options.gpu_capabilities.iter().cloned());
    }
    for device in &options.devices {
        if device.source.starts_with('/') {
            host.devices.get_or_insert_default().push(DeviceMapping {
                path_on_host: text(&device.source),
                path_in_container: text(&device.target),
                cgroup_permissions: text(&device.permissions),
            });
        } else {
            host.device_requests.get_or_insert_default().push(DeviceRequest {
                driver: text("cdi"),
                device_ids: Some(vec![device.source.clone()]),
                ..DeviceRequest::default()
            });
        }
    }
    extend(&mut host.device_cgroup_rules, options.device_cgroup_rules.iter().cloned());
}

/// The container's names and addresses in a network.
pub(super) fn endpoint(options: &Options, network: &str) -> Option<EndpointSettings> {
    let given = options.endpoints.get(network)?;
    let fixed = EndpointIpamConfig {
        ipv4_address: text(&given.ipv4_address),
        ipv6_address: text(&given.ipv6_address),
        link_local_ips: None,
    };
    let mut endpoint = EndpointSettings {
        aliases: Some(given.aliases.clone()),
        ipam_config: Some(fixed).filter(|fixed| *fixed != EndpointIpamConfig::default()),
        ..EndpointSettings::default()
    };
    extend(&mut endpoint.links, options.links.iter().map(|(alias, to)| format!("{to}:{alias}")));
    Some(endpoint)
}

fn healthcheck(given: &DockerHealthcheck) -> HealthConfig {
    let nanoseconds = |ms: u64| positive(ms.saturating_mul(1_000_000));
    HealthConfig {
        test: Some(given.test.clone()).filter(|test| !test.is_empty()),
        interval: nanoseconds(given.interval_ms),
        timeout: nanoseconds(given.timeout_ms),
        start_period: nanoseconds(given.start_period_ms),
        start_interval: nanoseconds(given.start_interval_ms),
        retries: positive(given.retries.into()),
    }
}

pub(super) fn text(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

pub(super) fn map(map: &BTreeMap<String, String>) -> Option<HashMap<String, String>> {
    (!map.is_empty()).then(|| map.clone().into_iter().collect())
}

fn positive(number: u64) -> Option<i64> {
    (number > 0).then(|| i64::try_from(number).unwrap_or(i64::MAX))
}

fn extend<T>(list: &mut Option<Vec<T>>, items: impl Iterator<Item = T>) {
    items.for_each(|item| list.get_or_insert_default().push(item));
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_proto::v1::DockerOptions;

    #[test]
    fn options_cannot_undo_what_the_agent_sets() {
        let options = Options(Box::new(DockerOptions {
            security_opt: vec!["no-new-privileges:false".into()],
            labels: [("headroom.agent".to_owned(), "other".to_owned())].into(),
            oom_score_adj: -1000,
            ..DockerOptions::default()
        }));
        let host_config = Some(HostConfig {
            security_opt: Some(vec!["no-new-privileges:true".into()]),
            oom_score_adj: Some(1000),
            ..HostConfig::default()
        });
        let labels = Some([("headroom.agent".to_owned(), "/state".to_owned())].into());
        let mut body = ContainerCreateBody { host_config, labels, ..Default::default() };
        apply(&options, &mut body, "none");
        assert_eq!(body.labels.expect("labels")["headroom.agent"], "/state");
        let host = body.host_config.expect("a host part");
        assert_eq!(host.oom_score_adj, Some(1000));
        assert_eq!(
            host.security_opt.expect("options").pop().as_deref(),
            Some("no-new-privileges:true")
        );
        let stored = serde_json::to_string(&options).expect("JSON");
        assert_eq!(serde_json::from_str::<Options>(&stored).expect("options"), options);
    }
}
