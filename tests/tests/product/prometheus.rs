//! The alert rules and the dashboard of `deploy/monitoring`.

use headroom_tests::{
    Cluster, Daemon, Json, Program, Receiver, Settings, SmallDisk, Workspace, free_port, try_get,
    wait_or, wait_until,
};
use std::{collections::BTreeSet, env, fs, os::unix::fs::symlink, path::Path, process::Command};

/// It needs escapes in a label.
const ODD: &str = r#"a "crash" loop"#;

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)).expect(path)
}

fn alerts() -> String {
    read("deploy/monitoring/alerts.yml")
}

fn queries() -> Vec<String> {
    let dashboard = read("deploy/monitoring/grafana-dashboard.json");
    let dashboard: Json = serde_json::from_str(&dashboard).expect("JSON");
    let panels = dashboard["panels"].as_array().expect("panels");
    let targets = panels.iter().flat_map(|panel| panel["targets"].as_array().expect("targets"));
    targets
        .map(|it| it["expr"].as_str().expect("a query").replace("$__rate_interval", "5m"))
        .collect()
}

#[test]
fn alerts_and_dashboard_use_only_metrics_that_exist() {
    let (all, reference) = (alerts() + &queries().join(" "), read("docs/reference/metrics.md"));
    let words = all.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    let names: BTreeSet<_> = words.filter(|word| word.starts_with("headroom_")).collect();
    let is_known =
        |name: &&str| reference.contains(&format!("`{}`", name.trim_end_matches("_bucket")));
    assert!(names.len() > 20 && names.iter().all(is_known), "{names:?}");
}

struct Prometheus {
    _daemon: Daemon,
    address: String,
}

impl Prometheus {
    /// With the shipped rules, but they fire at once.
    fn start(workspace: &Workspace, allocator: &str) -> Self {
        let rules = alerts();
        let rules: Vec<_> =
            rules.lines().filter(|it| !it.trim_start().starts_with("for:")).collect();
        let _ = workspace.write("alerts.yml", &rules.join("\n"));
        let config = format!(
            "global: {{ scrape_interval: 1s, evaluation_interval: 1s }}\nrule_files: [alerts.yml]\n\
             scrape_configs: [{{ job_name: headroom, static_configs: [{{ targets: ['{allocator}'] }}] }}]\n"
        );
        let _ = workspace.write("prometheus.yml", &config);
        let address = format!("127.0.0.1:{}", free_port());
        let mut command =
            Command::new(env::var("HEADROOM_PROMETHEUS").expect("cargo xtask test prometheus"));
        command.args([
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=data",
            "--web.listen-address",
        ]);
        command.arg(&address).current_dir(workspace.path());
        Self { _daemon: Daemon::start(command, &workspace.path().join("prometheus.log")), address }
    }

    /// Its series.
    fn query(&self, query: &str) -> Vec<Json> {
        let encoded: String = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
        let answer = try_get(&self.address, &format!("/api/v1/query?query={encoded}"));
        let answer = answer.ok().and_then(|(_, body)| serde_json::from_slice::<Json>(&body).ok());
        answer.and_then(|it| it["data"]["result"].as_array().cloned()).unwrap_or_default()
    }

    fn firing(&self) -> BTreeSet<String> {
        let all = self.query("ALERTS{alertstate='firing'}");
        all.iter().filter_map(|it| it["metric"]["alertname"].as_str().map(str::to_owned)).collect()
    }
}

#[test]
#[ignore = "cargo xtask test prometheus"]
fn each_query_has_values_and_each_alert_fires_for_its_cause() {
    let (receiver, workspace, own) = (Receiver::start(), Workspace::new(), Workspace::new());
    fs::create_dir_all(workspace.state()).expect("a directory");
    let disk = SmallDisk::mount(workspace.state().join("allocator"), 32).expect("root");
    // On the small disk, the store would be full from the start.
    let store = own.path().join("store");
    fs::create_dir(&store).expect("a directory");
    symlink(&store, workspace.state().join("allocator/inputs")).expect("a link");
    let settings = Settings::quick().agent("cpus = 64.0\nreclaim = \"off\"\n");
    let settings = settings.allocator(&format!(
        "agent_timeout = \"15s\"\nstore_user_mib = 1\nwebhooks.chat.url = \"{}\"\n",
        receiver.url()
    ));
    let mut cluster = Cluster::start_separately_in(&settings, workspace);
    let _owner = Program::start(
        "watched",
        &["sh", "-c", "while sleep 0.01; do seq 50000 > /dev/null; done"],
    );
    let prometheus = Prometheus::start(&own, cluster.address());
    let run = |cluster: &Cluster, line: &str| {
        cluster.expect_success(
            &[&["run", "--cpus", "0.1"], &line.split(' ').collect::<Vec<_>>()[..]].concat(),
        );
    };
    run(&cluster, "--detach --restart --name web sleep 1h");
    wait_until("a healthy cluster has no alert", || {
        !prometheus.query("count_over_time(headroom_job_used_cpus[1m]) > 3").is_empty()
            && prometheus.firing().is_empty()
    });
    let mut fired = BTreeSet::new();
    let mut fires = |name: &str, cause: &mut dyn FnMut()| {
        assert!(!prometheus.firing().contains(name), "{name} fires without its cause");
        cause();
        wait_until(name, || prometheus.firing().contains(name));
        fired.insert(name.to_owned());
    };
    fires("HeadroomJobsFailed", &mut || run(&cluster, "--queue false"));
    fires("HeadroomServiceDown", &mut || run(&cluster, "--queue --restart --gpus 1 sleep 1h"));
    fires("HeadroomJobFailing", &mut || {
        cluster.expect_success(&["run", "--detach", "--restart", "--name", ODD, "false"]);
    });
    assert_eq!(prometheus.query("headroom_job_failing > 0")[0]["metric"]["name"], ODD);
    fires("HeadroomWebhookFailing", &mut || {
        receiver.answer_with(500);
        run(&cluster, "--queue false");
    });
    fires("HeadroomManyPreemptions", &mut || {
        run(&cluster, "--queue --revocable --memory 10MiB --array 1-20 sleep 1h");
        wait_until("they run", || {
            !prometheus.query("sum(headroom_agent_lent_cpus) > 1.95").is_empty()
        });
        cluster.expect_success(&["lending", "off"]);
    });
    for query in queries() {
        let has_value = || prometheus.query(&query).iter().any(|it| it["value"][1] != "NaN");
        assert!(wait_or(has_value), "{query}");
    }
    fires("HeadroomStoreFullForUsers", &mut || {
        run(&cluster, "--queue --array 1-2 --output r dd if=/dev/urandom of=r bs=1K count=700");
    });
    fires("HeadroomCheckpointsFailing", &mut || {
        let script = own.write("large.sh", "head -c 2M /dev/urandom > state/model; sleep 1h");
        let flags = "--queue --checkpoint state --checkpoint-interval 10s --upload";
        run(&cluster, &format!("{flags} {} sh large.sh", script.display()));
    });
    fires("HeadroomNodesDisconnected", &mut || cluster.kill_agent());
    fires("HeadroomNodesRemoved", &mut || ());
    fires("HeadroomStoreLostFiles", &mut || {
        for file in fs::read_dir(&store).expect("the store") {
            fs::write(file.expect("a file").path(), "").expect("it is emptied");
        }
        let backup = own.path().join("backup.jsonl");
        assert_eq!(cluster.headroom(&["registry", "save", &backup.to_string_lossy()]).code, 1);
    });
    fires("HeadroomStoreFailing", &mut || {
        fs::remove_dir_all(&store).expect("it is removed");
        let file = own.write("input", "new");
        assert_ne!(
            cluster.headroom(&["run", "--queue", "--upload", &file.to_string_lossy(), "true"]).code,
            0
        );
    });
    fires("HeadroomRegistryReadOnly", &mut || {
        disk.fill();
        let big =
            format!("BIG={}", (0..2_000).map(|it| format!("{:x}", it * 7_919)).collect::<String>());
        wait_until("a refusal", || {
            cluster.headroom(&["run", "--queue", "--env", &big, "true"]).code != 0
        });
    });
    fires("HeadroomNoLeader", &mut || cluster.kill_allocator());
    let rules = alerts();
    let names = rules.lines().filter_map(|line| Some(line.split_once("- alert: ")?.1.to_owned()));
    assert_eq!(fired, names.collect());
}
