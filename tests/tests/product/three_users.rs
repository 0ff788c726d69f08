//! `cargo xtask test three-users`: Spark, Hadoop and PyTorch at once, on nodes without Java and Python, one of which
//! serves a web site. It prints each user's share and the site's latency, so it needs an idle machine.

use std::{
    env,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use headroom_tests::{
    ImageRegistries, LONG, ReferenceCluster, Shell, SparkUser, TeamHadoop, get, succeeded,
};

const ORDERS: u32 = 500_000;
const RECORDS: u32 = 200_000;
const REQUEST_INTERVAL: Duration = Duration::from_millis(10);
const TIME_ALONE: Duration = Duration::from_secs(20);
const NGINX: &str = "daemon off; user root; pid nginx.pid; events {}
http {
    access_log off; client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp;
    uwsgi_temp_path temp; scgi_temp_path temp; server { listen 8080; root .; }
}
";

fn start_cluster(spark: &SparkUser) -> (ReferenceCluster, ImageRegistries) {
    let [pytorch, nginx] = ["HEADROOM_PYTORCH", "HEADROOM_NGINX"]
        .map(|name| env::var(name).expect("cargo xtask test three-users sets it"));
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/pytorch");
    let hadoop = TeamHadoop::installed();
    let mut installed = spark.installed();
    installed.extend(hadoop.iter().map(|(dir, path)| (dir.as_path(), *path)));
    installed.push((Path::new(&pytorch), "/usr/local/src/pytorch"));
    installed.push((Path::new(&nginx), "/usr/local/src/nginx"));
    installed.push((&example, "/usr/local/src/example"));
    let (mut cluster, registries) = ImageRegistries::start(&installed).expect("this needs root");
    for node in &cluster.nodes {
        node.hide_java_and_python();
    }
    cluster.has_default_nodes = true;
    cluster.join_both("writable_paths = ['/mnt/data']");
    (cluster, registries)
}

/// Returns the sorted latencies, each from the time at which its request was due.
fn request_until(cluster: &ReferenceCluster, is_over: impl Fn() -> bool + Send) -> Vec<Duration> {
    let address = format!("{}:8080", cluster.nodes[0].address);
    cluster.on_login_network(move || {
        let mut latencies = Vec::new();
        let mut due = Instant::now();
        while !is_over() {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            let (status, page) = get(&address, "/page");
            assert_eq!((status, page.len()), (200, 20_000));
            latencies.push(due.elapsed());
            due += REQUEST_INTERVAL;
        }
        latencies.sort_unstable();
        latencies
    })
}

fn report(when: &str, latencies: &[Duration]) {
    let [p50, p99] = [50, 99].map(|percent| latencies[latencies.len() * percent / 100]);
    println!("nginx {when}: {} requests, p50 {p50:.2?}, p99 {p99:.2?}", latencies.len());
}

/// Trains on so many nodes, and returns the loss.
fn train(cat: Shell<'_>, nodes: u32) -> String {
    let line = format!(
        "sbatch -QW --nodes {nodes} -o out train.sh || cat out >&2; sed -n 's/^{nodes} ranks: //p' out"
    );
    let done = cat.spawn(&line).done_within(5 * LONG);
    assert!(done.out.starts_with("loss 0."), "{done:?}");
    done.out
}

/// Sets its flag also if a job fails.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
#[ignore = "cargo xtask test three-users"]
fn spark_hadoop_and_pytorch_share_nodes_with_a_web_server() {
    let spark = SparkUser::new("ann");
    let (cluster, _registries) = start_cluster(&spark);
    let [ann, bob, cat] = ["ann", "bob", "cat"].map(|user| cluster.login.shell(user));
    let _idle = cluster.give_way_to_nodes(&[
        ann,
        bob,
        cat,
        cluster.laptop.shell("ann"),
        cluster.allocator.shell("eve"),
    ]);
    let owner = cluster.nodes[0].shell("root");
    owner.write_file("nginx.conf", NGINX);
    let _nginx = owner.spawn(
        "yes page | head -c 20000 > page; exec /usr/local/src/nginx/usr/sbin/nginx -p /srv -e stderr -c nginx.conf",
    );
    owner.until(": > /dev/tcp/localhost/8080");
    let began = Instant::now();
    let alone = request_until(&cluster, || began.elapsed() > TIME_ALONE);

    spark.push_images(&cluster);
    spark.set_up(&cluster.login);
    spark.set_up(&cluster.laptop);
    cluster.login.shell("root").out("mkdir -m 1777 /mnt/data");
    let checksum = SparkUser::make_input(ann, "/mnt/data", ORDERS);
    cat.out(
        "cp /usr/local/src/example/* .; sed '1c #!/usr/local/src/pytorch/bin/python' /usr/local/src/pytorch/bin/torchrun > torchrun
         install torchrun .local/bin",
    );
    let loss = train(cat, 1);
    let team = TeamHadoop::start(&cluster, "");
    let _node_managers =
        team.join("bob", &format!("{} --max-node-managers 2", TeamHadoop::ARCHIVES));
    let generated = team
        .run_example("bob", &format!("teragen -Dmapreduce.job.ubertask.enable=true {RECORDS} /in"));

    let usage = || cluster.operator().out("headroom usage --csv");
    let before = usage();
    let is_over = AtomicBool::new(false);
    let began = Instant::now();
    let beside = thread::scope(|scope| {
        let requests = scope.spawn(|| request_until(&cluster, || is_over.load(Ordering::Relaxed)));
        let over = SetOnDrop(&is_over);
        let etl = cluster.laptop.shell("ann").spawn(&format!(
            "cd project; DOCKER_CONFIG=~/login exec headroom spark-submit --image {} {} --num-executors 4 \
             etl.py /mnt/data result",
            SparkUser::IMAGE,
            SparkUser::SMALL
        ));
        let sort = team.start_example(
            "bob",
            "terasort -Dmapreduce.job.reduces=2 -Dmapreduce.input.fileinputformat.split.maxsize=4000000 /in /out",
        );
        assert_eq!(train(cat, 2), loss);
        println!("PyTorch was done after {:.0?}", began.elapsed());
        assert_eq!(SparkUser::checksum(&SparkUser::succeeds(etl)), checksum);
        let sorted = succeeded(sort).err;
        assert_eq!(TeamHadoop::counter(&sorted, "Reduce output records"), Some(RECORDS.into()));
        println!("all were done after {:.0?}", began.elapsed());
        drop(over);
        requests.join().expect("all requests were answered")
    });
    println!("usage before:\n{before}\nusage after:\n{}", usage());
    report("alone", &alone);
    report("beside the three", &beside);
    assert_eq!(team.validate("bob", "/out"), TeamHadoop::report_of_sorted(&generated));
}
