//! Flags override variables, variables override the file, and the file overrides defaults. Errors
//! name the invalid setting.

use clap::Parser;
use headroom_allocator_core::lending::LendingMode;
use headroom_allocator_service::config::{Config, ConfigError, Overrides};
use headroom_server::log::LogFormat;
use proptest::prelude::*;
use std::{fs, path::PathBuf, process::Command, time::Duration};

#[derive(Parser)]
struct Flags {
    #[command(flatten)]
    overrides: Overrides,
}

fn with_file(text: &str, flags: &[&str]) -> Result<Config, ConfigError> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("allocator.toml");
    fs::write(&file, text).unwrap();
    let file = file.display().to_string();
    let given = ["test", "--config", &file].into_iter().chain(flags.iter().copied());
    Config::load(&Flags::try_parse_from(given).unwrap().overrides)
}

#[test]
fn a_file_sets_everything() {
    let config = with_file(
        r#"
        listen = "localhost:6000"
        advertise = "localhost:6001"
        state_dir = "/tmp/x"
        step = "500ms"
        offer_timeout = "1m"
        agent_timeout = "2m"
        [lending]
        mode = "shadow"
        cpu_margin = 0.25
        memory_margin = 1
        [roles.batch]
        weight = 2
        opportunistic = true
        guarantee = { cpus = 2, mem = 1024 }
        limit = { cpus = 8.5 }
        [log]
        format = "json"
        level = "debug"
        file = "/tmp/x.log"
        "#,
        &[],
    )
    .unwrap();
    assert!(config.listen.ip().is_loopback() && config.listen.port() == 6_000);
    assert_eq!(config.advertise.as_ref().map(|it| it.address.port()), Some(6_001));
    assert_eq!(config.state_dir, PathBuf::from("/tmp/x"));
    assert_eq!(config.roles["batch"].weight, 2.0);
    let quota = config.roles["batch"].quota().unwrap().unwrap();
    assert_eq!(quota.guarantee.cpus_milli(), 2_000);
    assert_eq!((quota.limit.cpus_milli(), quota.limit.gpus_milli()), (8_500, u64::MAX));
    assert_eq!(config.log.format, LogFormat::Json);
    assert_eq!(config.log.file, Some(PathBuf::from("/tmp/x.log")));
    let settings = config.settings();
    assert_eq!(settings.step, Duration::from_millis(500));
    assert_eq!(settings.cpu_margin_milli, 250);
    assert_eq!(settings.memory_margin_milli, 1_000);
    assert_eq!(settings.lending, LendingMode::Shadow);
}

#[test]
fn defaults_are_the_cores() {
    let ours = Config::default().settings();
    let cores = headroom_allocator_core::machine::Settings::default();
    assert_eq!(format!("{ours:?}"), format!("{cores:?}"));
}

#[test]
fn flags_come_before_the_file() {
    let flags = ["--step", "2s", "--cpu-margin", "0.5", "--lending", "off"];
    let config = with_file("step = \"500ms\"\noffer_timeout = \"9s\"", &flags).unwrap();
    assert_eq!(config.step, Duration::from_secs(2));
    assert_eq!(config.offer_timeout, Duration::from_secs(9));
    assert_eq!(config.lending.cpu_margin, 0.5);
    assert_eq!(config.lending.mode, LendingMode::Off);
}

/// As release 0.1.0 wrote it: there was no `mode`.
#[test]
fn lending_can_be_true_or_false() {
    for (on, mode) in [("true", LendingMode::On), ("false", LendingMode::Off)] {
        let by_file = with_file(&format!("[lending]\nenabled = {on}"), &[]).unwrap();
        let by_flag = with_file("", &["--lending", on]).unwrap();
        assert_eq!([by_file, by_flag].map(|config| config.lending.mode), [mode; 2]);
    }
    let twice = with_file("[lending]\nenabled = true\nmode = \"off\"", &[]).unwrap_err();
    assert!(twice.to_string().contains("duplicate field"), "{twice}");
    let odd = with_file("[lending]\nmode = \"onn\"", &[]).unwrap_err().to_string();
    assert!(odd.contains("\"onn\" is none of on, shadow and off"), "{odd}");
}

#[test]
fn wrong_keys_and_values_are_named() {
    for (text, named) in [
        ("stepp = \"1s\"", "stepp"),
        ("[lending]\nmargin = 1", "margin"),
        ("[roles.a]\nwieght = 1", "wieght"),
        ("step = \"0s\"", "step: 0s"),
        ("step = \"-1s\"", "step"),
        ("step = 1", "step"),
        ("offer_timeout = \"soon\"", "offer_timeout"),
        ("agent_timeout = \"0s\"", "agent_timeout"),
        ("agent_loss_limit = 10", "agent_loss_limit: 10"),
        ("state_dir = \"\"", "state_dir"),
        ("listen = \"here\"", "listen"),
        ("[lending]\ncpu_margin = 1.5", "lending.cpu_margin: 1.5"),
        ("[lending]\nmemory_margin = -0.1", "lending.memory_margin: -0.1"),
        ("[lending]\nmemory_margin = nan", "lending.memory_margin"),
        ("[roles.a]\nweight = 0", "roles.a.weight: 0"),
        ("[roles.a]\nlimit = { cpu = 1 }", "cpu"),
        ("[roles.a]\nlimit = { cpus = -1 }", "roles.a: cpus: -1"),
        ("[roles.a]\nguarantee = { mem = 2 }\nlimit = { mem = 1 }", "guarantee exceeds the limit"),
        ("[roles.\"a b\"]\nweight = 1", "a b"),
        ("[log]\nformat = \"xml\"", "xml"),
        ("[log]\nlevel = \"=loud=\"", "log.level"),
        // E20 and D9: all keys were listed; a name that is no level silenced the log.
        ("agent_timeot = \"9s\"", "did you mean `agent_timeout`?"),
        ("[log]\nlevel = \"nope\"", "log.level: \"nope\" is not a log level"),
    ] {
        let problem = with_file(text, &[]).expect_err(text).to_string();
        assert!(problem.contains(named), "{text}: {problem}");
    }
    let problem = with_file("stepp = \"1s\"", &[]).unwrap_err().to_string();
    assert!(problem.contains("allocator.toml") && problem.contains("line 1"), "{problem}");
    let problem = Config::load(&Overrides {
        config: Some(PathBuf::from("/nowhere/x.toml")),
        ..Overrides::default()
    });
    assert!(problem.unwrap_err().to_string().contains("/nowhere/x.toml"));
}

/// Through the program itself: variables belong to a process.
#[test]
fn variables_come_between_flags_and_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("allocator.toml");
    fs::write(&file, "step = \"1s\"").unwrap();
    let run = |flags: &[&str]| {
        let output = Command::new(headroom_harness::binaries::find("headroom"))
            .args(["allocator", "--config"])
            .arg(&file)
            .args(flags)
            .env("HEADROOM_STEP", "7ms")
            .output()
            .unwrap();
        assert!(!output.status.success());
        String::from_utf8(output.stderr).unwrap()
    };
    let text = run(&[]);
    assert!(text.contains("step: 7ms"), "the variable did not come before the file: {text}");
    let text = run(&["--step", "8ms"]);
    assert!(text.contains("step: 8ms"), "the flag did not come before the variable: {text}");
}

const KEYS: [&str; 16] = [
    "step",
    "session_timeout",
    "offer_timeout",
    "agent_timeout",
    "agent_loss_limit",
    "agent_loss_window",
    "domain",
    "registry",
    "lending.mode",
    "lending.cpu_margin",
    "roles.a.weight",
    "roles.b.guarantee",
    "roles.b.limit",
    "completed.frameworks",
    "log.level",
    "unheard",
];
const VALUES: &str = r#"-?[0-9]{1,20}(\.[0-9]{1,3}|e[0-9]{1,3})?|true|-?(inf|nan)|"[0-9]{1,22}(ms|s|h|years)"|"\PC{0,9}"|\{ (cpus|mem|gpus) = [0-9]{1,20} \}"#;

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// What is taken can be used.
    #[test]
    fn any_settings_are_taken_or_refused(
        entries in prop::collection::btree_map(prop::sample::select(&KEYS[..]), VALUES, 1..4),
    ) {
        let lines = entries.iter().map(|(key, value)| format!("{key} = {value}\n"));
        if let Ok(config) = with_file(&lines.collect::<String>(), &[]) {
            let settings = config.settings();
            prop_assert!(!settings.step.is_zero() && settings.cpu_margin_milli <= 1_000);
            prop_assert!(config.roles.values().all(|role| role.quota().is_ok()));
        }
    }
}
