//! The keys of a service.

use crate::{project, service};
use headroom_compose::file::{Condition, HealthTest, HostPorts, MountSource, RestartWhen, Scale};

#[test]
fn values_without_quotes_are_read_as_yaml_1_1_means_them() {
    let web = service(
        "    restart: no\n    ports:\n      - 2222:22\n    environment:\n      ON: True\n      \
         VERSION: 1.10\n      MODE: 010\n      QUOTED: \"010\"\n      FROM_CALLER:\n      NOWHERE:",
    );
    assert_eq!(web.restart.expect("a rule").when, RestartWhen::Never);
    assert_eq!(web.ports[0].published, Some(HostPorts { first: 2222, last: 2222 }));
    let environment: Vec<_> = web.environment.iter().map(|(a, b)| format!("{a}={b}")).collect();
    let expected = ["FROM_CALLER=here", "MODE=8", "ON=true", "QUOTED=010", "VERSION=1.1"];
    assert_eq!(environment, expected);
}

#[test]
fn windows_line_ends_and_tabs_behind_values_are_allowed() {
    let text = "services:\r\n  web:\t\r\n    image: nginx\t# note\r\n    command: a b\t\r\n";
    let web = project(&[("compose.yaml", text)]).expect("a project").services.remove(0);
    assert_eq!(web.image.as_deref(), Some("nginx"));
    assert_eq!(web.command.expect("a command"), ["a", "b"]);
}

#[test]
fn mounts_know_their_places() {
    let web = service(
        "    volumes:\n      - ./conf:/etc/conf:ro\n      - ~/x:/x\n      - data:/data/\n      - /cache\n      \
         - {type: tmpfs, target: /run, tmpfs: {size: 1m}}\n      - /:/host",
    );
    let mounts: Vec<_> = web.mounts.iter().map(|it| (&*it.target, &it.source)).collect();
    let expected = [
        ("/etc/conf", MountSource::Path("conf".into())),
        ("/x", MountSource::Path("/home/ada/x".into())),
        ("/data", MountSource::Volume("data".to_owned())),
        ("/cache", MountSource::Anonymous),
        ("/run", MountSource::Memory { bytes: Some(1 << 20) }),
        ("/host", MountSource::Path("/".into())),
    ];
    assert_eq!(mounts, expected.each_ref().map(|(target, source)| (*target, source)));
    assert!(web.mounts[0].read_only && !web.mounts[1].read_only);
}

#[test]
fn health_scale_and_amounts() {
    let web = service(
        "    mem_limit: 1g\n    healthcheck:\n      test: curl -f http://localhost\n      interval: 1m30s\n    \
         deploy:\n      replicas: 3\n      restart_policy: {condition: on-failure, max_attempts: 5}\n      \
         resources: {reservations: {cpus: '0.5', memory: 64M}}\n      placement: {constraints: [a == b]}",
    );
    let health = web.health.expect("a check");
    assert_eq!(health.test, HealthTest::Shell("curl -f http://localhost".to_owned()));
    assert_eq!(health.interval_ms, Some(90_000));
    assert_eq!(web.scale, Scale::Replicas(3));
    assert_eq!((web.requests.cpus_milli, web.requests.memory_bytes), (Some(500), Some(64 << 20)));
    assert_eq!(web.limits.memory_bytes, Some(1 << 30));
    assert_eq!(web.restart.expect("a rule").max_attempts, Some(5));
    assert_eq!(web.constraints, ["a == b"]);
}

#[test]
fn services_start_after_those_that_they_wait_for() {
    let text = "services:\n  web:\n    image: a\n    depends_on: {db: {condition: service_healthy}, \
                tools: {condition: service_started, required: false}}\n  db: {image: b}\n  cache: {image: c}\n  \
                tools: {image: d, profiles: [dev]}\n";
    let project = project(&[("compose.yaml", text)]).expect("a project");
    let order: Vec<_> = project.services.iter().map(|it| (&*it.name, it.stage)).collect();
    assert_eq!(order, [("cache", 0), ("db", 0), ("web", 1)]);
    let needed = &project.services[2].depends_on;
    assert_eq!((needed.len(), needed[0].condition), (1, Condition::Healthy));
    assert_eq!(project.name, "shop");
}
