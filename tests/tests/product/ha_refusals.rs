//! What allocators refuse on an ensemble, with the reason and the way out. They never start empty by
//! mistake.

use std::fs;

use headroom_tests::{SmallEnsemble, Started, program, wait_until};
use zookeeper_client::{Acls, CreateMode};

const META: &str = "/log_replicas/headroom";

#[test]
fn a_registry_that_is_not_ours_is_refused() {
    let Some(ensemble) = SmallEnsemble::start(1) else { return };
    let url = ensemble.zookeeper.url("headroom");
    ensemble.lead(&url);

    // A typing error in the path, as if all were lost.
    let typo = ensemble.zookeeper.url("headrom");
    let error = ensemble.refused(&typo);
    assert!(error.contains("is new") && error.contains("state/cluster"), "{error}");

    // A newer allocator was here; then somebody has edited the node.
    let client = ensemble.client("headroom");
    let set = |content: &[u8]| {
        ensemble.runtime.block_on(client.set_data(META, content, None)).expect("set");
    };
    let (whole, _) = ensemble.runtime.block_on(client.get_data(META)).expect("there");
    set(br#"{"format":99,"unheard":"of"}"#);
    let error = ensemble.refused(&url);
    assert!(error.contains("format 99") && error.contains("use the newer allocator"), "{error}");
    set(&whole[..whole.len() / 2]);
    let error = ensemble.refused(&url);
    assert!(error.contains("damaged") && error.contains("restore a copy"), "{error}");
    set(&whole);
    ensemble.lead(&url);

    // Mesos keeps its own registry there.
    fs::remove_file(ensemble.workspace.state().join("cluster")).expect("a note");
    let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
    let root = ensemble.client("");
    let created = ensemble.runtime.block_on(root.mkdir("/mesos/log_replicas/0000000001", &options));
    created.expect("created");
    let error = ensemble.refused(&ensemble.zookeeper.url("mesos"));
    assert!(error.contains("0000000001") && error.contains("a path of its own"), "{error}");
    let created = ensemble.runtime.block_on(root.mkdir("/kafka/brokers", &options));
    created.expect("created");
    let error = ensemble.refused(&ensemble.zookeeper.url("kafka"));
    assert!(error.contains("brokers") && error.contains("a path of its own"), "{error}");
}

/// It would be no help when the leader fails.
#[test]
fn a_standby_of_another_cluster_is_refused_while_the_leader_serves() {
    let Some(ensemble) = SmallEnsemble::start(1) else { return };
    let [own, other] = ["own", "other"].map(|path| ensemble.zookeeper.url(path));
    ensemble.lead(&own);
    let leader = ensemble.command_in(&other, &ensemble.workspace.path().join("other"));
    let leader = Started::new(leader, ensemble.workspace.path());
    wait_until("it leads", || leader.err().contains("epoch="));
    let error = ensemble.refused(&other);
    assert!(error.contains("is of cluster") && error.contains("correct the path"), "{error}");
}

#[test]
fn credentials_keep_others_out_and_stay_secret() {
    let Some(ensemble) = SmallEnsemble::start(1) else { return };
    let url = ensemble.zookeeper.url("headroom");
    let with = |credentials: &str| url.replace("zk://", &format!("zk://{credentials}@"));
    let file = ensemble.workspace.write("registry", &with("headroom:sesame"));
    let by_file = format!("file://{}", file.display());
    let (leader, address) = ensemble.start_leader(&by_file);
    let set = ["--address", &address, "role", "set", "ads", "--weight", "7"];
    assert_eq!(ensemble.headroom(&set).code, 0);
    SmallEnsemble::end(leader);
    // The cluster's key opens the records too.
    fs::remove_file(ensemble.workspace.state().join("cluster.key")).expect("a key");
    let error = ensemble.refused(&with("headroom:simsim"));
    assert!(error.contains("not authorized") && error.contains("credentials"), "{error}");
    assert!(!error.contains("simsim"), "{error}");
    assert!(ensemble.refused(&url).contains("or the URL's password"));
    // Anyone may read who leads, but not the records.
    let client = ensemble.client("headroom");
    assert!(ensemble.runtime.block_on(client.list_children("/")).is_ok());
    let records = ensemble.runtime.block_on(client.list_children(&format!("{META}/records")));
    assert_eq!(records, Err(zookeeper_client::Error::NoAuth));

    let config = format!("registry = {:?}\n", with("me:sesame").replace("/headroom", "//"));
    let config = ensemble.workspace.write("wrong.toml", &config);
    let mut command = program("headroom allocator");
    command.arg("--config").arg(config);
    let done = Started::new(command, ensemble.workspace.path()).done();
    assert!(done.code == 1 && !done.err.contains("sesame"), "{done:?}");
}

#[test]
fn a_registry_moves_to_an_ensemble_and_back() {
    let Some(ensemble) = SmallEnsemble::start(1) else { return };
    let url = ensemble.zookeeper.url("headroom");
    let single = ensemble.workspace.path().join("single");
    let mut command = program("headroom allocator");
    command.args(["--listen", "127.0.0.1:0"]).arg("--state-dir").arg(&single);
    let single = single.to_string_lossy().into_owned();
    let running = Started::new(command, ensemble.workspace.path());
    wait_until("it listens", || running.err().contains("address="));
    let err = running.err();
    let address =
        err.split_once("address=").and_then(|(_, rest)| rest.split([' ', '\u{1b}']).next());
    let address = address.expect("an address").to_owned();
    let set = ["--address", &address, "role", "set", "eng/ads", "--weight", "7"];
    assert_eq!(ensemble.headroom(&set).code, 0);
    let error = ensemble.headroom(&["registry", "copy", &single, &url]);
    assert!(error.code == 1 && error.err.contains("in use"), "{error:?}");
    running.signal(nix::sys::signal::Signal::SIGTERM);
    assert_eq!(running.done().code, 0);

    let steps = [(&*single, &*url), (&url, "copy.jsonl"), ("copy.jsonl", "restored")];
    for (from, to) in steps {
        let done = ensemble.headroom(&["registry", "copy", from, to]);
        assert!(done.code == 0 && done.out.contains("1 role"), "{from} to {to}: {done:?}");
    }
    let again = ensemble.headroom(&["registry", "copy", &single, &url]);
    assert!(again.code == 1 && again.err.contains("already has a registry"), "{again:?}");
    let epoch = |place: &str| {
        let done = ensemble.headroom(&["registry", "check", place, "--json"]);
        done.json()["epoch"].as_u64()
    };
    assert!(epoch("restored") > epoch(&url) && epoch(&url) > epoch(&single));
    ensemble.lead(&url);

    let copy = ensemble.workspace.path().join("copy.jsonl");
    let text = fs::read_to_string(&copy).expect("a copy");
    fs::write(&copy, text.replace("7000", "7001")).expect("edited");
    let error = ensemble.headroom(&["registry", "check", "copy.jsonl"]);
    assert!(error.code == 1 && error.err.contains("damaged"), "{error:?}");
}
