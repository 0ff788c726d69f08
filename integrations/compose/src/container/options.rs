//! The settings of a service's container, as the agent gets them.

use crate::file::{Health, HealthTest, Hook, Project, Service};
use headroom_proto::v1::{
    DockerDevice, DockerExposedPorts, DockerHealthcheck, DockerHook, DockerHost, DockerLogging,
    DockerNamespace, DockerOptions, DockerUlimit, Words, docker_namespace::Kind,
};

/// All but networks and mounts.
pub(super) fn of(project: &Project, service: &Service) -> DockerOptions {
    let own = service.container.clone();
    let logging = own.logging.map(|logging| DockerLogging {
        driver: logging.driver.unwrap_or_default(),
        options: logging.options,
    });
    DockerOptions {
        container_name: own.name.unwrap_or_default(),
        entrypoint: service.entrypoint.clone().map(|words| Words { words }),
        user: own.user.unwrap_or_default(),
        working_dir: own.working_dir.unwrap_or_default(),
        domainname: own.domainname.unwrap_or_default(),
        labels: own.labels,
        stop_signal: own.stop_signal.unwrap_or_default(),
        platform: own.platform.unwrap_or_default(),
        init: own.init,
        tty: own.tty,
        stdin_open: own.stdin_open,
        logging,
        healthcheck: service.health.as_ref().map(healthcheck),
        post_start: own.post_start.into_iter().map(hook).collect(),
        extra_hosts: own.extra_hosts.iter().filter_map(|text| host(text)).collect(),
        dns: own.dns,
        dns_search: own.dns_search,
        dns_opt: own.dns_opt,
        expose: own.expose.iter().filter_map(|text| exposed(text)).collect(),
        links: own.links,
        ..privileges(project, service)
    }
}

fn privileges(project: &Project, service: &Service) -> DockerOptions {
    let mut own = service.container.clone();
    let profile = own.seccomp_profile.map(|file| project.absolute(&file));
    own.security_opt.extend(profile.map(|file| format!("seccomp={}", file.display())));
    let devices = own.devices.into_iter().map(|device| DockerDevice {
        source: device.source,
        target: device.target,
        permissions: device.permissions,
    });
    // Only a shareable IPC namespace can be joined, and Docker's default is private.
    let joiner = format!("service:{}", service.name);
    let is_joined = project.services.iter().any(|it| it.container.ipc.as_ref() == Some(&joiner));
    DockerOptions {
        runtime: own.runtime.unwrap_or_default(),
        read_only: own.read_only,
        group_add: own.group_add,
        cap_add: own.cap_add,
        cap_drop: own.cap_drop,
        security_opt: own.security_opt,
        sysctls: own.sysctls,
        devices: devices.collect(),
        device_cgroup_rules: own.device_cgroup_rules,
        gpu_capabilities: service.gpus.iter().flat_map(|it| it.capabilities.clone()).collect(),
        ipc: own.ipc.as_deref().or(is_joined.then_some("shareable")).map(namespace),
        pid: own.pid.as_deref().map(namespace),
        uts: own.uts.unwrap_or_default(),
        userns_mode: own.userns_mode.unwrap_or_default(),
        cgroup: own.cgroup.unwrap_or_default(),
        ..limits(service)
    }
}

fn limits(service: &Service) -> DockerOptions {
    let own = &service.container;
    let ulimits = own
        .ulimits
        .iter()
        .map(|(name, limit)| (name.clone(), DockerUlimit { soft: limit.soft, hard: limit.hard }));
    DockerOptions {
        shm_bytes: own.shm_bytes.unwrap_or_default(),
        memswap_bytes: own.memswap_bytes.unwrap_or_default(),
        pids_limit: own.pids_limit.unwrap_or_default(),
        cpu_shares: own.cpu_shares.unwrap_or_default(),
        oom_score_adj: own.oom_score_adj.unwrap_or_default(),
        ulimits: ulimits.collect(),
        storage_opt: own.storage_opt.clone(),
        oom_kills_one_process: true,
        ..DockerOptions::default()
    }
}

pub(super) fn namespace(mode: &str) -> DockerNamespace {
    let kind = match mode.split_once(':') {
        Some(("service", name)) => Kind::Service(name.to_owned()),
        Some(("container", name)) => Kind::Container(name.to_owned()),
        _ => Kind::Mode(mode.to_owned()),
    };
    DockerNamespace { kind: Some(kind) }
}

fn healthcheck(health: &Health) -> DockerHealthcheck {
    let test = match &health.test {
        HealthTest::Image => Vec::new(),
        HealthTest::Disabled => vec!["NONE".to_owned()],
        HealthTest::Command(argv) => [&["CMD".to_owned()], &argv[..]].concat(),
        HealthTest::Shell(line) => vec!["CMD-SHELL".to_owned(), line.clone()],
    };
    DockerHealthcheck {
        test,
        interval_ms: health.interval_ms.unwrap_or_default(),
        timeout_ms: health.timeout_ms.unwrap_or_default(),
        start_period_ms: health.start_period_ms.unwrap_or_default(),
        start_interval_ms: health.start_interval_ms.unwrap_or_default(),
        retries: health.retries.unwrap_or_default(),
    }
}

fn hook(hook: Hook) -> DockerHook {
    DockerHook {
        argv: hook.command,
        user: hook.user.unwrap_or_default(),
        working_dir: hook.working_dir.unwrap_or_default(),
        privileged: hook.privileged,
        environment: hook.environment,
    }
}

/// The reader has checked the form, as it has that of the next one.
fn host(text: &str) -> Option<DockerHost> {
    let (name, address) = text.split_once('=').or_else(|| text.split_once(':'))?;
    Some(DockerHost { name: name.to_owned(), address: address.trim_matches(['[', ']']).to_owned() })
}

fn exposed(text: &str) -> Option<DockerExposedPorts> {
    let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
    let (first, last) = (first.trim().parse().ok()?, last.trim().parse().ok()?);
    Some(DockerExposedPorts { first, last, protocol: protocol.to_lowercase() })
}
