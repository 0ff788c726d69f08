//! The typed options of a container, each put where Docker's API has it.

use std::collections::{BTreeMap, HashMap};
use std::ops::Deref;

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use bollard::models::{
    ContainerCreateBody, DeviceMapping, DeviceRequest, EndpointIpamConfig, EndpointSettings,
    HealthConfig, HostConfig, HostConfigLogConfig, ResourcesUlimits,
};
use headroom_proto::v1::{DockerHealthcheck, DockerOptions};
use prost::Message as _;
use serde::{Deserialize, Serialize};

/// The options as the launch order has them. They are stored as that message, in base64.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Options(pub Box<DockerOptions>);

// The message has no floating-point field.
impl Eq for Options {}

impl Deref for Options {
    type Target = DockerOptions;

    fn deref(&self) -> &DockerOptions {
        &self.0
    }
}

impl From<Options> for String {
    fn from(options: Options) -> String {
        BASE64.encode(options.0.encode_to_vec())
    }
}

impl TryFrom<String> for Options {
    type Error = String;

    fn try_from(stored: String) -> Result<Options, String> {
        let bytes = BASE64.decode(stored).map_err(|error| error.to_string())?;
        let options = DockerOptions::decode(&bytes[..]).map_err(|error| error.to_string())?;
        Ok(Options(Box::new(options)))
    }
}

impl Options {
    /// Adds what needs no answer from Docker. `network`: the container's first one.
    pub(super) fn apply(&self, body: &mut ContainerCreateBody, network: &str) {
        body.entrypoint = self.entrypoint.clone().map(|it| it.words).or(body.entrypoint.take());
        body.user = text(&self.user).or(body.user.take());
        body.working_dir = text(&self.working_dir);
        body.domainname = text(&self.domainname);
        body.stop_signal = text(&self.stop_signal);
        body.tty = self.tty.then_some(true);
        body.open_stdin = self.stdin_open.then_some(true);
        body.healthcheck = self.healthcheck.as_ref().map(healthcheck);
        for (name, value) in &self.labels {
            body.labels
                .get_or_insert_default()
                .entry(name.clone())
                .or_insert_with(|| value.clone());
        }
        for ports in &self.expose {
            let each = (ports.first..=ports.last.min(u16::MAX.into()))
                .map(|port| format!("{port}/{}", ports.protocol));
            extend(&mut body.exposed_ports, each);
        }
        extend(&mut body.volumes, self.anonymous_volumes.iter().cloned());
        if let Some(endpoint) = self.endpoint(network) {
            let networks = body.networking_config.get_or_insert_default();
            networks.endpoints_config.get_or_insert_default().insert(network.to_owned(), endpoint);
        }
        let host = body.host_config.get_or_insert_default();
        self.apply_privileges(host);
        self.apply_limits(host);
        self.apply_devices(host);
        let hosts = self.extra_hosts.iter().map(|it| format!("{}:{}", it.name, it.address));
        extend(&mut host.extra_hosts, hosts);
        extend(&mut host.dns, self.dns.iter().cloned());
        extend(&mut host.dns_search, self.dns_search.iter().cloned());
        extend(&mut host.dns_options, self.dns_opt.iter().cloned());
        if let Some(logging) = &self.logging {
            let (typ, config) = (text(&logging.driver), map(&logging.options));
            host.log_config = Some(HostConfigLogConfig { typ, config });
        }
    }

    fn apply_privileges(&self, host: &mut HostConfig) {
        host.init = self.init.then_some(true);
        host.runtime = text(&self.runtime);
        host.readonly_rootfs = self.read_only.then_some(true);
        host.sysctls = map(&self.sysctls);
        host.uts_mode = text(&self.uts);
        host.userns_mode = text(&self.userns_mode).or(host.userns_mode.take());
        host.cgroupns_mode = text(&self.cgroup).and_then(|mode| mode.parse().ok());
        extend(&mut host.group_add, self.group_add.iter().cloned());
        extend(&mut host.cap_add, self.cap_add.iter().cloned());
        extend(&mut host.cap_drop, self.cap_drop.iter().cloned());
        // The last one counts, so the agent's own confinement comes after the task's options.
        let own = host.security_opt.take().unwrap_or_default();
        extend(&mut host.security_opt, self.security_opt.iter().cloned().chain(own));
    }

    fn apply_limits(&self, host: &mut HostConfig) {
        host.shm_size = positive(self.shm_bytes);
        host.pids_limit = positive(self.pids_limit.into());
        host.storage_opt = map(&self.storage_opt);
        if self.memswap_bytes != 0 {
            host.memory_swap = Some(self.memswap_bytes);
        }
        if self.oom_score_adj != 0 {
            host.oom_score_adj.get_or_insert(self.oom_score_adj.into());
        }
        let ulimits = self.ulimits.iter().map(|(name, limit)| ResourcesUlimits {
            name: Some(name.clone()),
            soft: Some(limit.soft),
            hard: Some(limit.hard),
        });
        extend(&mut host.ulimits, ulimits);
        for (path, options) in &self.tmpfs {
            host.tmpfs.get_or_insert_default().insert(path.clone(), options.words.join(","));
        }
    }

    fn apply_devices(&self, host: &mut HostConfig) {
        let gpus = host.device_requests.iter_mut().flatten();
        for capabilities in gpus.flat_map(|gpus| gpus.capabilities.iter_mut().flatten()) {
            capabilities.extend(self.gpu_capabilities.iter().cloned());
        }
        for device in &self.devices {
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
        extend(&mut host.device_cgroup_rules, self.device_cgroup_rules.iter().cloned());
    }

    /// The container's names and addresses in a network.
    pub(super) fn endpoint(&self, network: &str) -> Option<EndpointSettings> {
        let given = self.endpoints.get(network)?;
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
        extend(&mut endpoint.links, self.links.iter().map(|(alias, to)| format!("{to}:{alias}")));
        Some(endpoint)
    }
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
        options.apply(&mut body, "none");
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
