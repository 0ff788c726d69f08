//! Lent NodeManagers that join a team's own Hadoop. An ordinary user starts them, on nodes without Java and Python.

use std::collections::BTreeSet;

use headroom_test_support::needs;
use headroom_tests::{
    Done, ImageRegistries, Json, LONG, ReferenceCluster, Started, TeamHadoop, succeeded, wait_for,
    wait_until,
};
use nix::sys::signal::Signal;

/// Needs the login in `~/login`.
const PRIVATE_REGISTRY: &str = "http://allocator:5001/team";
/// Application masters need both addresses of the web UI written out.
const TWO_MANAGERS: &str = "yarn.resourcemanager.ha.{enabled=true,rm-ids=a\\,b,automatic-failover.enabled=false} \
    yarn.resourcemanager.hostname.{a,b}=allocator yarn.resourcemanager.{address.b=allocator:8132,\
    scheduler.address.b=allocator:8130,resource-tracker.address.b=allocator:8131,admin.address.b=allocator:8133,\
    webapp.address.a=allocator:8088,webapp.address.b=allocator:8188}";

/// With these images of `tests/hadoop/install.sh` in [`PRIVATE_REGISTRY`], for `ann` on `login`.
fn start_cluster(images: &[&str]) -> (ReferenceCluster, ImageRegistries) {
    let installed = TeamHadoop::installed();
    let installed = installed.each_ref().map(|(dir, path)| (dir.as_path(), *path));
    let (mut cluster, registries) =
        ImageRegistries::start(&installed).expect("these tests need root");
    let login = cluster.laptop.shell("ann").out("cat login/config.json");
    let ann = cluster.login.shell("ann");
    ann.out(&format!("mkdir .docker; echo '{login}' > .docker/config.json"));
    for image in images {
        ann.out(&format!(
            "XDG_RUNTIME_DIR=~ skopeo copy -q --dest-tls-verify=false oci:/usr/local/src/hadoop/oci:{image} \
                docker://allocator:5000/team/{image}"
        ));
    }
    for node in &cluster.nodes {
        node.hide_java_and_python();
    }
    // As Debian installs it: the node's name leads to loopback there.
    cluster.nodes[0].shell("root").out(
        "sed 's/.* node1$/127.0.1.1 node1/' /etc/hosts > hosts; mount --bind hosts /etc/hosts",
    );
    cluster.join_both("");
    (cluster, registries)
}

/// The NodeManagers of `headroom yarn status`.
fn lent_nodes(cluster: &ReferenceCluster) -> Vec<Json> {
    let status = cluster.login.shell("ann").run("headroom yarn status --json").json();
    status["nodes"].as_array().cloned().expect("a list")
}

fn text(value: &Json) -> String {
    value.as_str().expect("a text").to_owned()
}

/// The name that Hadoop finds for a node.
fn host_in_yarn(cluster: &ReferenceCluster, hostname: &str) -> String {
    if hostname == "node1" { cluster.nodes[0].address.to_string() } else { hostname.to_owned() }
}

/// The ID of a lent NodeManager in YARN.
fn node_id(cluster: &ReferenceCluster, node: &Json) -> String {
    let host = host_in_yarn(cluster, &text(&node["hostname"]));
    format!("{host}:{}", text(&node["task_id"]).split('-').nth(1).expect("a port"))
}

fn state_of(team: &TeamHadoop<'_>, node_id: &str) -> Option<String> {
    team.nodes().iter().find(|node| node["id"] == node_id).map(|node| text(&node["state"]))
}

/// Returns when a map task has begun to work on a node.
fn wait_for_a_map(cluster: &ReferenceCluster, hostname: &str) {
    let root = cluster.nodes[usize::from(hostname == "node2")].shell("root");
    root.until("grep -q 'Processing split' state/s/*/logs/*/*/syslog");
}

#[track_caller]
fn assert_nothing_is_left(cluster: &ReferenceCluster) {
    let status = cluster.operator().run("headroom status --json").json();
    assert_eq!(status["frameworks"], Json::Array(Vec::new()));
    for node in &cluster.nodes {
        node.shell("root").until("[ -z \"$(ls state/s)\" ]");
    }
    cluster.login.shell("ann").fails("headroom yarn status", "no YARN runs");
}

#[track_caller]
fn assert_fails(cluster: &ReferenceCluster, up: Started, words: &[&str]) {
    let Done { code, out, err } = up.done_within(2 * LONG);
    assert!(code != 0 && words.iter().all(|it| err.contains(it)), "{words:?}: {code}\n{out}{err}");
    assert_nothing_is_left(cluster);
}

fn down(cluster: &ReferenceCluster, up: Started) {
    cluster.login.shell("ann").out("headroom yarn down");
    println!("{}", succeeded(up).out);
    assert_nothing_is_left(cluster);
}

#[test]
#[ignore = "cargo xtask test yarn"]
fn terasort_is_valid_although_a_node_is_preempted() {
    let (cluster, _registries) = start_cluster(&["hadoop"]);
    let team =
        TeamHadoop::start(&cluster, "mapreduce.reduce.env=JAVA_HOME=/usr/lib/jvm/of-the-team");
    let mut up =
        team.join("ann", &format!("--image {PRIVATE_REGISTRY}/hadoop --max-node-managers 2"));
    let generated =
        team.run_example("bob", "teragen -Dmapreduce.job.ubertask.enable=true 200000 /in");

    // The first NodeManager has capacity for three of the ten maps. The master is on the team's.
    let sort = team.start_example(
        "bob",
        "terasort -Dmapreduce.am.max-attempts=1 -Dmapreduce.job.reduces=2 \
         -Dmapreduce.input.fileinputformat.split.maxsize=2000000 /in /out",
    );
    let victim = wait_for("a second node runs containers", || {
        lent_nodes(&cluster)
            .into_iter()
            .nth(1)
            .filter(|node| node["yarn"]["containers"].as_u64() > Some(0))
    });
    let hostname = text(&victim["hostname"]);
    wait_for_a_map(&cluster, &hostname);
    cluster.operator().out(&format!("headroom lending off --node {hostname}"));
    let sorted = succeeded(sort).err;

    let manager_log = team.log("resourcemanager");
    let assigned = manager_log
        .lines()
        .filter(|line| line.contains("Assigned container") && line.contains("_0002_"));
    let hosts: BTreeSet<_> =
        assigned.filter_map(|line| line.split_once("on host ")?.1.split(':').next()).collect();
    assert_eq!(hosts, BTreeSet::from(["allocator", &*host_in_yarn(&cluster, "node1"), "node2"]));
    assert!(
        up.out().contains(&format!("{} has ended: preempted", text(&victim["task_id"]))),
        "{}",
        up.out()
    );
    // The ResourceManager has Hadoop's ten minutes until a silent node is LOST.
    assert_eq!(state_of(&team, &node_id(&cluster, &victim)).as_deref(), Some("SHUTDOWN"));
    assert!(TeamHadoop::counter(&sorted, "Killed map tasks") > Some(0), "{sorted}");
    assert!(!sorted.contains("Status : FAILED"), "{sorted}");
    assert_eq!(TeamHadoop::counter(&sorted, "Reduce output records"), Some(200_000));
    println!("{sorted}");
    team.submit_endless_application();

    assert_eq!(team.validate("bob", "/out"), TeamHadoop::report_of_sorted(&generated));
    team.admin("dfs -mv /out/part-r-00000 /out/part-r-00002; dfs -rm -r /out-report");
    assert!(team.validate("bob", "/out").contains("bad key partitioning"));

    up.wait_for_output("no application needs it", LONG);
    wait_until("one NodeManager stays", || lent_nodes(&cluster).len() == 1);
    let metrics = &team.get("metrics")["clusterMetrics"];
    assert_eq!(
        metrics["appsCompleted"].as_u64().map(|it| it + 1),
        metrics["appsSubmitted"].as_u64()
    );
    down(&cluster, up);
}

/// From archives, beside a NodeManager of the team, and with a standby as the first ResourceManager.
#[test]
#[ignore = "cargo xtask test yarn"]
fn a_team_s_yarn_outlives_the_lent_node_managers() {
    let (cluster, _registries) = start_cluster(&[]);
    let mut team = TeamHadoop::configure(&cluster, TWO_MANAGERS);
    for id in ["a", "b"] {
        team.start_daemon(&format!("resourcemanager -D yarn.resourcemanager.ha.id={id}"));
    }
    team.start_hdfs();
    cluster.operator().until(
        "curl -sf allocator:8088/ws/v1/cluster/info allocator:8188/ws/v1/cluster/info --fail-early",
    );
    assert_fails(
        &cluster,
        team.spawn_join("ann", TeamHadoop::ARCHIVES),
        &["allocator:8188 (it is a standby)"],
    );
    team.admin("rmadmin -transitionToActive b");
    team.add_lent_label();
    team.start_daemon("nodemanager");
    wait_until("the team's NodeManager runs", || state_of(&team, "allocator:8041").is_some());

    // The folder's files are links, and saved by Windows' editor.
    cluster.login.shell("root").out(&format!(
        "cd {}; sed 's/$/\\r/' yarn-site.xml | iconv -t UTF-16 > /mnt/saved.xml; ln -sf /mnt/saved.xml yarn-site.xml",
        TeamHadoop::CONF
    ));
    let flags = format!("{} --max-node-managers 1", TeamHadoop::ARCHIVES);
    let up = team.join("ann", &flags);
    let [first] = &lent_nodes(&cluster)[..] else { panic!("the team's own NodeManager is listed") };
    let ann = cluster.login.shell("ann");
    let task_id = text(&first["task_id"]);
    assert_eq!(ann.out(&format!("headroom exec {task_id} -- ls /home")), "", "it is isolated");
    assert!(
        !ann.out(&format!("headroom exec {task_id} -- ls headroom-node-conf"))
            .contains("ssl-server")
    );
    ann.fails("headroom yarn jar hadoop-mapreduce-examples", "your own `hadoop jar`");
    ann.out("headroom yarn status --wait 1m | grep 'running.*node[12]'");

    // It dies as in a kill for memory, while nothing manages it. The next process finds that out.
    up.signal(Signal::SIGINT);
    let _ = succeeded(up);
    ann.fails("headroom yarn up", "another YARN");
    ann.out(&format!("headroom kill --grace 0s {task_id}"));
    ann.until("headroom yarn status --json | grep '\"nodes\": *\\[\\]'");
    assert_eq!(state_of(&team, &node_id(&cluster, first)).as_deref(), Some("RUNNING"));
    let mut up = team.join("ann", &flags);
    up.wait_for_output(&format!("signed off {}", node_id(&cluster, first)), LONG);
    // On the same node, the new one has the same ID.
    assert_eq!(team.get("metrics")["clusterMetrics"]["activeNodes"], 2);

    let second = lent_nodes(&cluster).remove(0);
    team.admin("rmadmin -transitionToStandby b");
    up.wait_for_output("no active ResourceManager", LONG);
    team.admin("rmadmin -transitionToActive a");
    up.wait_for_output("answers again at http://allocator:8088", LONG);
    for id in [&node_id(&cluster, &second), "allocator:8041"] {
        wait_until("it registers again", || state_of(&team, id).as_deref() == Some("RUNNING"));
    }

    // The team's NodeManager is smaller than ours, so YARN would refuse some requests if ours only shrank.
    cluster.operator().out(&format!("headroom deactivate {}", text(&second["hostname"])));
    let third = wait_for("it is replaced on the other node", || {
        let has_moved = |node: &Json| node["hostname"] != second["hostname"];
        lent_nodes(&cluster).into_iter().find(|node| has_moved(node) && node["yarn"].is_object())
    });
    assert_eq!(state_of(&team, &node_id(&cluster, &second)).as_deref(), Some("SHUTDOWN"));

    team.admin("rmadmin -updateNodeResource allocator:8041 1536 8");
    wait_until("the team's NodeManager is as large as ours", || {
        team.get("nodes/allocator:8041")["node"]["availMemoryMB"] == 1536
    });
    let hostname = text(&third["hostname"]);
    cluster.operator().out(&format!("headroom deactivate {hostname}"));
    wait_until("it shrinks", || lent_nodes(&cluster)[0]["yarn"]["memory_mib"] == 0);
    let job = team.start_example("bob", "pi 4 10000000");
    wait_until("the master runs on the team's node", || {
        team.get("metrics")["clusterMetrics"]["appsRunning"] == 1
    });
    assert_eq!(team.get("apps")["apps"]["app"][0]["amHostHttpAddress"], "allocator:8042");
    cluster.operator().out(&format!("headroom reactivate {hostname}"));
    wait_for_a_map(&cluster, &hostname);
    down(&cluster, up);

    let job = succeeded(job);
    assert!(
        job.out.contains("value of Pi is 3.14") && !job.err.contains("Status : FAILED"),
        "{job:?}"
    );
    assert!(TeamHadoop::counter(&job.err, "Killed map tasks") > Some(0), "{job:?}");
    assert_eq!(state_of(&team, &node_id(&cluster, &third)).as_deref(), Some("SHUTDOWN"));
    let own = team.nodes().into_iter().find(|node| node["id"] == "allocator:8041").expect("listed");
    assert_eq!(own["state"], "RUNNING");
    assert_eq!(own["totalResource"]["memory"], 1536);
}

#[test]
#[ignore = "cargo xtask test yarn"]
fn what_keeps_node_managers_from_working_is_named() {
    let (cluster, _registries) = start_cluster(&["no-java", "no-hadoop"]);
    let mut team = TeamHadoop::configure(&cluster, "");
    let up = team.spawn_join("ann", TeamHadoop::ARCHIVES);
    assert_fails(&cluster, up, &["no active ResourceManager answers: allocator:8088", "refused"]);

    team.start_daemon("resourcemanager");
    team.add_lent_label();
    for (flags, words) in [
        (format!("--image {PRIVATE_REGISTRY}/no-java"), "there is no Java"),
        (format!("--image {PRIVATE_REGISTRY}/no-hadoop"), "there is no Hadoop"),
        (format!("--image {PRIVATE_REGISTRY}/missing"), "team/missing"),
        (
            format!("--image {PRIVATE_REGISTRY}/no-java --node-memory 1000GiB"),
            "the cluster is too small",
        ),
    ] {
        assert_fails(&cluster, team.spawn_join("ann", &flags), &[words]);
    }

    // An image and an archive complete each other.
    cluster.login.shell("ann").out(
        "XDG_RUNTIME_DIR=~ skopeo copy -q oci:/usr/local/src/hadoop/oci:no-java oci-archive:no-java.tar",
    );
    let flags = "--image no-java.tar --archive /usr/local/src/hadoop/java";
    let firewall = |action: &str| {
        for node in &cluster.nodes {
            node.shell("root").out(&format!("ip rule {action} ipproto 6 dport 8031 prohibit"));
        }
    };
    firewall("add");
    assert_fails(
        &cluster,
        team.spawn_join("ann", flags),
        &["does not reach the ResourceManager at allocator:8031"],
    );
    firewall("del");

    let _ = TeamHadoop::configure(
        &cluster,
        "yarn.nodemanager.aux-services{=spark_shuffle,.spark_shuffle.class=org.Spark}",
    );
    assert_fails(&cluster, team.spawn_join("ann", flags), &["Class org.Spark not found"]);

    let _ = TeamHadoop::configure(&cluster, "yarn.resourcemanager.connect.max-wait.ms=10000");
    let up = team.join("ann", flags);
    team.kill_daemon("resourcemanager");
    assert_fails(&cluster, up, &["has been away for more than 10 s", "allocator:8088"]);
}

#[test]
#[ignore = "cargo xtask test yarn"]
fn no_application_master_runs_on_a_lent_node() {
    const WITHOUT_LABELS: &str = "resourcemanager -D yarn.node-labels.enabled=false";
    const SET_PROPERTY: &str = "set yarn.node-labels.enabled to true";
    let (cluster, _registries) = start_cluster(&[]);
    cluster.operator().out("headroom deactivate node1");
    let ann = cluster.login.shell("ann");
    let mut team = TeamHadoop::configure(&cluster, "");
    team.start_daemon(WITHOUT_LABELS);
    team.wait_for_manager();
    let steps = [SET_PROPERTY, "-addToClusterNodeLabels 'lent(exclusive=false)'"];
    assert_fails(&cluster, team.spawn_join("ann", TeamHadoop::ARCHIVES), &steps);
    team.kill_daemon(WITHOUT_LABELS);
    team.start_daemon("resourcemanager");
    team.add_lent_label();

    let flags = format!("{} --max-node-managers 1", TeamHadoop::ARCHIVES);
    let up = team.join("ann", &flags);
    team.submit(
        r#""max-app-attempts": 1, "am-container-spec": {"commands": {"command": "sleep 1000"}},
           "resource": {"memory": 512, "vCores": 1}"#,
    );
    let application = || team.get("apps")["apps"]["app"][0].clone();
    wait_until("the scheduler passes over the lent node", || {
        text(&application()["diagnostics"]).contains("Ignore Exclusivity")
    });
    team.start_daemon("nodemanager");
    let application = || team.get("apps")["apps"]["app"][0].clone();
    wait_until("the master runs", || application()["amHostHttpAddress"] == "allocator:8042");

    up.signal(Signal::SIGINT);
    let _ = succeeded(up);
    ann.out("mkdir more; touch more/file");
    let other = team.spawn_join("ann", &format!("{flags} --archive more")).done_within(LONG);
    assert!(other.code != 0 && other.err.contains("other archives"), "{other:?}");
    let mut up = team.join("ann", &flags);

    let first = lent_nodes(&cluster).remove(0);
    let id = node_id(&cluster, &first);
    cluster.operator().out("headroom lending off");
    wait_until("it has left", || state_of(&team, &id).as_deref() == Some("SHUTDOWN"));
    up.wait_for_output("waiting: ", LONG);
    cluster.operator().out("headroom lending on");
    wait_until("the next one has its ID", || state_of(&team, &id).as_deref() == Some("RUNNING"));
    assert_eq!(team.nodes().len(), 2);
    assert_eq!(application()["finalStatus"], "UNDEFINED");

    team.kill_daemon("resourcemanager");
    team.start_daemon(WITHOUT_LABELS);
    assert_fails(&cluster, up, &[SET_PROPERTY]);
}

/// This needs no Hadoop.
#[test]
fn an_unusable_folder_is_refused() {
    needs!(Iproute2);
    let Some(cluster) = ReferenceCluster::without_nodes(&[]) else { return };
    let ann = cluster.laptop.shell("ann");
    let up = "headroom yarn up --join conf --image hadoop";
    let with = |property: &str, value: &str| {
        format!(
            "echo '<configuration><property name=\"{property}\" value=\"{value}\"/></configuration>' \
                > conf/yarn-site.xml; {up}"
        )
    };
    ann.fails(up, "conf is not a folder with a yarn-site.xml");
    ann.fails(
        &format!("mkdir conf; touch conf/yarn-site.xml; {up}"),
        "yarn-site.xml: it is not valid XML",
    );
    ann.fails(&with("other", "x"), "lacks both yarn.resourcemanager.hostname and");
    ann.fails(
        &with("yarn.resourcemanager.hostname", "localhost"),
        "no address that other machines can reach",
    );
    ann.fails(&with("hadoop.security.authentication", "Kerberos"), "do not support Kerberos");
    ann.fails(&with("yarn.http.policy", "HTTPS_ONLY"), "do not support HTTPS");
    ann.fails(&with("yarn.resourcemanager.hostname", "allocator"), "--allow-unauthenticated");
    ann.fails(&format!("{up} --allow-unauthenticated --archive none.tgz"), "cannot send none.tgz");
    ann.fails("headroom yarn up --join conf", "--image");
    ann.fails("headroom yarn up --image hadoop", "--join");
    ann.fails("headroom yarn status", "no YARN runs");
}
