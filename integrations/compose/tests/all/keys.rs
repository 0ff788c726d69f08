//! Each key is applied, named as ignored, or refused.

use crate::{project, service, with};
use headroom_compose::file::{Amounts, Project, PullPolicy, Service, Ulimit, UpdateOrder};

fn file(text: &str) -> Project {
    project(&[("compose.yaml", text)]).expect("a project")
}

/// The only service of two files.
fn merged(base: &str, over: &str) -> Service {
    let base = format!("services:\n  web: {{image: a, {base}}}\nsecrets: {{key: {{file: k}}}}");
    let over = format!("services:\n  web: {{{over}}}");
    let files = [("compose.yaml", base.as_str()), ("over.yaml", over.as_str())];
    with(&files, &files, &[], false).expect("a project").services.remove(0)
}

#[test]
fn env_files_keep_a_leading_hash_and_see_each_other() {
    let text =
        "services:\n  web: {image: a, env_file: [a, b, {path: c, format: raw}], user: $PASS}";
    let files = [
        ("compose.yaml", text),
        (".env", "PASS=#s3cret"),
        ("a", "A=one"),
        ("b", "B=${A}-$MISSING"),
        ("c", "C='$A' # c"),
    ];
    let project = project(&files).expect("a project");
    let web = &project.services[0];
    assert_eq!(web.container.user.as_deref(), Some("#s3cret"));
    assert_eq!((&*web.environment["B"], &*web.environment["C"]), ("one-", "'$A' # c"));
    assert_eq!(project.blank, ["MISSING"]);
}

#[test]
fn a_later_entry_replaces_the_earlier_one() {
    let web = merged("environment: {FROM_CALLER: dev}", "environment: [FROM_CALLER]");
    assert_eq!(web.environment["FROM_CALLER"], "here");
    assert_eq!(merged("secrets: [key]", "secrets: [key]").files.len(), 1);
    assert_eq!(merged("tmpfs: /run", "tmpfs: ['/run:exec']").mounts.len(), 1);
    let web = merged("ulimits: {nofile: {soft: 1, hard: 2}}", "ulimits: {nofile: 3}");
    assert_eq!(web.container.ulimits["nofile"], Ulimit { soft: 3, hard: 3 });
    let web = merged("logging: {driver: local, options: {a: b}}", "logging: {driver: none}");
    assert!(web.container.logging.expect("a driver").options.is_empty());
}

#[test]
fn lists_and_maps_merge_with_each_other() {
    let web = merged("build: {context: ., args: [A=1]}", "build: {args: {B: 2}}");
    assert_eq!(web.build.expect("a build").args.len(), 2);
    let web = merged("extra_hosts: ['a:1.1.1.1']", "extra_hosts: {b: 2.2.2.2}");
    assert_eq!(web.container.extra_hosts, ["a:1.1.1.1", "b=2.2.2.2"]);
}

#[test]
fn zero_is_no_limit() {
    let web =
        service("    cpus: 0\n    mem_limit: 0\n    pids_limit: -1\n    restart: on-failure:0");
    assert_eq!((web.limits, web.container.pids_limit), (Amounts::default(), None));
    assert_eq!(web.restart.expect("a rule").max_attempts, None);
}

#[test]
fn a_remote_build_context_stays_as_written() {
    for context in ["git@host:r.git", "https://host/r.git#main:dir"] {
        let web = service(&format!("    build: {{context: '{context}', dockerfile: D}}"));
        let build = web.build.expect("a build");
        assert_eq!((build.dockerfile_path(), build.context), (Some("D".into()), context.into()));
    }
}

#[test]
fn keys_of_the_lifecycle() {
    let project = file(
        "services:\n  vpn: {image: a, pull_policy: every_2h, deploy: {update_config: {order: start-first}}}\n  \
         db: {image: a}\n  web: {image: a, network_mode: 'service:vpn', depends_on: {db: {required: false}}}",
    );
    let [db, vpn, web] = &project.services[..] else { panic!("{project:?}") };
    assert_eq!(vpn.pull, PullPolicy::Every { interval_ms: 7_200_000 });
    assert_eq!((vpn.update_order, db.update_order), (Some(UpdateOrder::StartFirst), None));
    let needs: Vec<_> = web.depends_on.iter().map(|it| (it.required, it.restart)).collect();
    assert_eq!(needs, [(false, false), (true, true)]);
    assert!(project.needs_stop_first(vpn) && !project.needs_stop_first(db));
}

#[test]
fn gpus_are_requested_in_three_ways() {
    let devices =
        |device| format!("deploy: {{resources: {{reservations: {{devices: [{device}]}}}}}}");
    for (keys, count) in [
        (devices("{driver: nvidia, count: 2, capabilities: [gpu]}"), Some(Some(2))),
        (devices("{capabilities: [gpu]}"), Some(None)),
        (devices("{device_ids: ['0', '3'], capabilities: [gpu]}"), Some(Some(2))),
        ("gpus: all".to_owned(), Some(None)),
        ("runtime: nvidia".to_owned(), Some(None)),
        ("runtime: runsc".to_owned(), None),
    ] {
        assert_eq!(service(&format!("    {keys}")).gpus.map(|gpus| gpus.count), count, "{keys}");
    }
}

#[test]
fn what_is_not_applied_is_named() {
    for (keys, ignored) in [
        ("image: a, cpu_shares: 2048", "cpu_shares"),
        ("image: a, network_mode: host, ports: ['80:80']", "ports"),
        ("build: {dockerfile_inline: FROM a}", "build.dockerfile_inline"),
        ("image: a, deploy: {update_config: {monitor: 5s}}", "deploy.update_config.monitor"),
        ("build: {secrets: [undefined]}", "build.secrets"),
        ("image: a, secrets: [{source: key, mode: 0400}]", "secrets.mode"),
        ("x-headroom: {command: a}, hostname: h", "hostname"),
    ] {
        let project = file(&format!("services:\n  web: {{{keys}}}\nsecrets: {{key: {{file: k}}}}"));
        assert_eq!(project.ignored.iter().map(|it| &it.key).collect::<Vec<_>>(), [ignored]);
    }
}

#[test]
fn what_would_risk_data_or_safety_is_refused() {
    let shared = "networks: {closed: {internal: true}}\n\
                  secrets: {swarm: {external: true}, unset: {environment: NO}, set: {environment: HOME}}";
    for (keys, expected) in [
        ("x-headroom: {command: a}, network_mode: none", "`network_mode` is refused"),
        ("x-headroom: {command: a}, read_only: true", "`read_only` is refused"),
        ("x-headroom: {command: a}, cap_drop: [ALL]", "`cap_drop` is refused"),
        ("x-headroom: {command: a}, networks: [closed]", "`networks.internal` is refused"),
        ("image: a, volumes_from: [db]", "`volumes_from` is refused"),
        ("image: a, volumes: ['/a:/a:readonly']", "`volumes: readonly` is refused"),
        ("image: a, command: pg_dump shop > /backup/shop", "`command` is refused"),
        ("image: a, pre_start: [{command: migrate}]", "`pre_start` is refused"),
        ("image: a, networks: {closed: {gw_priority: 1}}", "`networks.gw_priority` is refused"),
        ("x-headroom: {command: a}, stop_signal: INT", "`stop_signal` is refused"),
        ("image: a, pre_stop: [{command: flush}]", "`pre_stop` is refused"),
        ("image: a, secrets: [swarm]", "`secrets.swarm.external` is refused"),
        ("image: a, secrets: [unset]", "the variable NO has no value"),
        ("image: a, secrets: [set], read_only: true", "`secrets` is refused"),
    ] {
        let text = format!("services:\n  web: {{{keys}}}\n{shared}");
        let error = project(&[("compose.yaml", &text)]).expect_err(keys).to_string();
        assert!(error.contains(expected), "{keys}: {error}");
    }
}

#[test]
fn a_key_that_the_specification_lacks_is_refused() {
    for (keys, top_level, expected) in [
        (
            "volume: ['data:/d']",
            "",
            "2: Compose has no key `volume` at this place; write `volumes`",
        ),
        ("Environment: {A: b}", "", "write `environment`"),
        ("deploy: {replica: 2}", "", "`deploy.replica` at this place; write `replicas`"),
        (
            "volumes: [{type: bind, source: /a, target: /a, readonly: true}]",
            "",
            "write `read_only`",
        ),
        ("build: {arg: {A: b}}", "", "`build.arg` at this place; write `args`"),
        ("extends: {service: web, fiel: b.yaml}", "", "write `file`"),
        ("", "environment: {A: b}", "3: Compose has no key `environment` at this place; check its"),
        ("", "volumes: {data: {extrenal: true}}", "write `external`"),
        ("", "volumes: {data: {external: {nam: old}}}", "write `name`"),
        ("", "include: [{path: b.yaml, envfile: b.env}]", "write `env_file`"),
    ] {
        let text = format!("services:\n  web: {{image: a, {keys}}}\n{top_level}");
        let error = project(&[("compose.yaml", &text)]).expect_err(&text).to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn an_image_is_not_built_without_a_key_that_changes_it() {
    let unsupported = |keys| service(&format!("    build: {{{keys}}}")).build.unwrap().unsupported;
    assert_eq!(unsupported("dockerfile_inline: FROM a"), ["dockerfile_inline"]);
    assert_eq!(unsupported("secrets: [undefined]"), ["secrets"]);
    assert_eq!(unsupported("no_cache: true, pull: true, ssh: [default]"), [""; 0]);
}

#[test]
fn the_plan_has_no_value_of_a_secret() {
    let project = file(
        "services:\n  web: {image: a, secrets: [{source: key, mode: 0440}]}\nsecrets: {key: {environment: HOME}}",
    );
    let secret = &project.services[0].files[0];
    assert_eq!((secret.text.as_deref(), secret.mode), (Some("/home/ada"), Some(0o440)));
    assert!(!serde_json::to_string(&project).expect("JSON").contains("/home/ada"));
}

#[test]
fn swarm_s_policies_reach_the_job_and_a_build_gets_its_secrets() {
    let project = file(
        "services:\n  web:
    image: a
    deploy:
      restart_policy: {delay: 5s, window: 1m}
      update_config: {parallelism: 2, delay: 10s}
      placement: {max_replicas_per_node: 3}",
    );
    assert_eq!(project.ignored, []);
    let job = headroom_compose::tasks::job(&project, Some(&Default::default())).unwrap();
    let expected = headroom_proto::v1::DeployPolicy {
        restart_delay_ms: Some(5_000),
        restart_window_ms: Some(60_000),
        update_parallelism: Some(2),
        update_delay_ms: Some(10_000),
        max_per_node: Some(3),
    };
    assert_eq!(job.tasks[0].deploy, Some(expected));
    let web = merged("build: {cache_from: [b], secrets: [{source: key, target: npm}]}", "");
    let build = web.build.unwrap();
    assert_eq!((&*build.cache_from[0], &*build.secrets[0].target), ("b", "npm"));
}
