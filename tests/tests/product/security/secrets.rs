//! A named secret reaches the tasks of the jobs that name it, and nothing else.

use crate::members_ensemble::session_with_key;
use headroom_test_support::needs;
use headroom_tests::{FaultyCluster, Host, ReferenceCluster, wait_for};
use tokio::runtime::Runtime;
use zookeeper_client::{Acls, Client, CreateMode, Error};

const MARKER: &str = "marker-5f0c1d9e-of-a-secret";
/// Succeeds if the task has the secret, and has its value in no argument.
const CHECK: &str = "sh -c 'test ${#KEY} = 27'";

#[test]
fn a_secret_is_in_no_record_log_backup_or_answer() {
    needs!(Curl);
    let Some(cluster) = FaultyCluster::start(2, 64, "", "", &[]) else { return };
    let (ann, operator) = (cluster.base.login.shell("ann"), cluster.operator());
    // The submitter's shell has it too, and these commands pass all variables on.
    ann.out(&format!(
        "export KEY={MARKER}; printenv KEY | headroom secret set KEY; mkdir project; cd project
         headroom run -n plain --secret KEY --env-all {CHECK}
         headroom run -n array --secret KEY --array 1-9 --wait -o out sh -c 'test ${{#KEY}} = 27 > out'
         headroom run -d -n running --secret KEY -e CONTROL=control-of-the-search sleep 600
         cat > inner <<'END'\n#!/bin/sh\nsrun {CHECK}\nEND
         headroom run --secret KEY sh -c 'HEADROOM_SECRETS= headroom run --env-all true'
         HEADROOM_SECRETS=KEY sbatch -W --wrap 'HEADROOM_SECRETS= sbatch -W --wrap true'
         HEADROOM_SECRETS=KEY sbatch -W -N 2 --wrap 'sh inner && sbatch -W inner'"
    ));
    assert_eq!(ann.out("headroom exec running printenv KEY"), MARKER);
    ann.out("headroom run sh -c 'test -z \"$KEY\"'");
    cluster
        .base
        .login
        .shell("bob")
        .fails("headroom run --secret KEY true", "there is no secret KEY");

    let address = cluster.base.address();
    let answers = operator.out(&format!(
        "headroom registry save backup.jsonl; cat backup.jsonl; find backup.jsonl.files -type f -exec cat {{}} + | tr -cd ' -~'
         for job in plain array running; do for how in inspect why; do headroom $how ann/$job --json; done; done
         for command in 'ps --all' 'job list --all' events status frameworks members; do headroom $command --json; done
         headroom token create reader --operator > token; headroom ca > ca
         for path in state tasks metrics v1/jobs?all=true v1/jobs/{{1..9}}?with_specification=true v1/events; do
            curl -sf --cacert ca -u reader:$(cut -d '\"' -f 8 token) https://{address}/$path; done"
    ));
    let mut places =
        vec![("answers and backup".to_owned(), answers + &ann.out("headroom secret list --json"))];
    let printable =
        |dir: &str| format!("find {dir} -type f -exec cat {{}} + 2> /dev/null | tr -cd ' -~'");
    for host in [Host::Allocator(0), Host::Allocator(1)] {
        places.push((
            format!("{host}'s disk"),
            cluster.machine(host).shell("root").out(&printable("state")),
        ));
    }
    places.extend(
        cluster.hosts().into_iter().map(|host| (format!("{host}'s log"), cluster.log(host))),
    );
    let ensemble = std::process::Command::new("sh")
        .args(["-c", &printable(".")])
        .current_dir(cluster.ensemble_dir.path())
        .output();
    places.push((
        "ZooKeeper".to_owned(),
        String::from_utf8(ensemble.expect("sh").stdout).expect("text"),
    ));
    assert!(places[places.len() - 1].1.contains("secret/ann"));
    let has = |text: &str, value| encodings(value).iter().any(|it| text.contains(it));
    for (place, text) in &places {
        println!("searched {} bytes of {place}", text.len());
        assert!(!has(text, MARKER), "{place} has the secret");
    }
    for (place, text) in [&places[0], &places[places.len() - 1]] {
        assert!(has(text, "control-of-the-search"), "the search finds no variable in {place}");
    }

    cluster.kill_daemon(Host::Allocator(0));
    wait_for("the standby leads", || cluster.leader());
    ann.until(&format!("headroom run --secret KEY {CHECK}"));
}

/// The text itself, and what Base64 makes of it at each offset. Records have specifications in that form.
fn encodings(text: &str) -> Vec<String> {
    use base64::{Engine as _, prelude::BASE64_STANDARD};
    let at_offset = |skipped: usize| {
        let rest = &text.as_bytes()[skipped..];
        BASE64_STANDARD.encode(&rest[..rest.len() / 3 * 3])
    };
    [text.to_owned()].into_iter().chain((0..3).map(at_offset)).collect()
}

#[test]
fn zookeeper_shows_others_only_who_leads() {
    const RECORDS: &str = "/log_replicas/headroom/records";
    let Some(cluster) = FaultyCluster::start(2, 64, "", "", &[]) else { return };
    let url = cluster.registry_url();
    let runtime = Runtime::new().expect("a runtime");
    let stranger = runtime.block_on(Client::connect(&url.replace("zk://", ""))).expect("a session");
    let check = || {
        runtime.block_on(async {
            for path in [RECORDS, &format!("{RECORDS}/grant"), &format!("{RECORDS}/grant/ann")] {
                assert_eq!(stranger.get_data(path).await.err(), Some(Error::NoAuth), "{path}");
            }
            let candidates = stranger.list_children("/").await.expect("the election");
            let first = candidates.iter().filter(|it| it.starts_with("json.info_")).min();
            let leader = format!("/{}", first.expect("a leader"));
            assert!(stranger.get_data(&leader).await.is_ok_and(|(info, _)| !info.is_empty()));
            assert_eq!(stranger.set_data(&leader, b"", None).await.err(), Some(Error::NoAuth));
            assert_eq!(stranger.delete(&leader, None).await.err(), Some(Error::NoAuth));
            let options = CreateMode::Ephemeral.with_acls(Acls::anyone_all());
            assert_eq!(
                stranger.create("/json.info_0", b"", &options).await.err(),
                Some(Error::NoAuth)
            );
        });
    };
    check();

    // As an earlier release has left them: a closed cluster whose records are open to all.
    let root = cluster.base.allocator.shell("root");
    [0, 1].into_iter().for_each(|number| cluster.kill_daemon(Host::Allocator(number)));
    root.fails(&format!("headroom registry check {url} --without-files"), "--key FILE");
    root.until(&format!("headroom registry check {url} --without-files --key state/cluster.key"));
    let key = root.out("cat state/cluster.key");
    runtime.block_on(async {
        let client = session_with_key(&url, &key).await;
        let mut paths = vec![String::new()];
        while let Some(parent) = paths.pop() {
            let path = if parent.is_empty() { "/" } else { &parent };
            client.set_acl(path, &Acls::anyone_all(), None).await.expect("opened");
            let children = client.list_children(path).await.expect("children");
            paths.extend(children.iter().map(|name| format!("{parent}/{name}")));
        }
        assert!(stranger.get_data(&format!("{RECORDS}/grant/ann")).await.is_ok());
    });
    cluster.start_daemon(Host::Allocator(1));
    cluster.operator().until("headroom status");
    check();
}

#[test]
fn bad_secrets_get_a_clear_error_and_open_nothing() {
    let Some(mut cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    cluster.join(0, "");
    let ann = cluster.laptop.shell("ann");
    for (line, words) in [
        ("headroom run --secret KEY true", "there is no secret KEY"),
        ("echo | headroom secret set KEY", "is empty"),
        ("printf 'a\\0b' | headroom secret set KEY", "base64"),
        ("head -c 10M /dev/zero | tr '\\0' a | headroom secret set KEY", "more than 16 KiB"),
        ("headroom secret set KEY=value", "name is that of a variable"),
        ("headroom secret delete KEY", "you have no secret KEY"),
    ] {
        ann.fails(line, words);
    }
    ann.out("printf '\\xef\\xbb\\xbfone\\ntwo\\r\\n' | headroom secret set KEY; echo 2 | headroom secret set OTHER");
    assert_eq!(
        ann.out("headroom run --secret KEY printenv KEY | od -An -c | tr -d ' '"),
        r"one\ntwo\n"
    );
    ann.fails("headroom run --secret KEY headroom run --secret OTHER true", "only its own secrets");
    ann.fails("headroom run headroom secret delete KEY", "cannot list or change secrets");

    ann.out(
        "headroom run -d -n first sleep 600
         headroom run --queue -n waiting --after-any first --secret KEY printenv KEY
         headroom secret delete KEY; headroom kill first",
    );
    ann.until("headroom why waiting | grep 'there is no secret KEY'");
    let store_again =
        "echo new | headroom secret set KEY >&2; headroom wait waiting >&2; headroom logs waiting";
    assert_eq!(ann.out(store_again), "new");

    cluster.operator().out("echo 3 | headroom secret set KEY; headroom registry save backup.jsonl");
    cluster.kill_allocator();
    let root = cluster.operator();
    root.out("mv state old; headroom registry restore backup.jsonl state");
    root.fails("timeout 20 headroom allocator --state-dir state", "key restore");
    root.out("headroom secure --new-key --state-dir state --yes");
    cluster.start_allocator();
    cluster.operator().fails("headroom run --user bob --secret KEY true", "another cluster key");
}
