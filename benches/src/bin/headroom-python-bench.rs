//! Measures one part of `cargo xtask bench python` on the reference cluster, and prints each round's values as JSON.

use headroom_tests::{Docker, ImageRegistries, ReferenceCluster, Shell};
use std::{env, fs, path::Path, process::Command, thread::sleep, time::Duration};

fn main() {
    let arguments: Vec<_> = env::args().skip(1).collect();
    let [part, rounds] = &arguments[..] else { panic!("run `cargo xtask bench python`") };
    let rounds = rounds.parse().expect("a number of rounds");
    let (mut cluster, _registries) = ImageRegistries::with_python();
    // All machines share one disk, on which a node takes allocator, registry and Docker for owners.
    let has_own_disks = part == "pull";
    if has_own_disks {
        (0..2).for_each(|node| cluster.destroy(node));
        cluster.nodes[0].shell("root").out(&own_disk(Path::new("state")));
        cluster.join(0, "");
    }
    let values = match &**part {
        "map" => map(&cluster, rounds),
        _ => cluster.on_login_network(|| {
            // An empty name gives Docker its default bridge, in this namespace.
            let flags = ["--bridge=", "--storage-driver=overlay2", "--insecure-registry=0.0.0.0/0"];
            let mut docker = Docker::start(&flags).expect("Docker");
            if has_own_disks {
                docker.stop();
                let line = own_disk(&docker.socket().with_file_name("data"));
                assert!(Command::new("sh").args(["-ec", &line]).status().expect("sh").success());
                docker.start_again();
            }
            if part == "start" {
                start(&cluster, &docker, rounds)
            } else {
                pull(&cluster, &docker, rounds)
            }
        }),
    };
    println!("{}", serde_json::json!(values));
}

fn own_disk(dir: &Path) -> String {
    format!(
        "dir={dir:?}; truncate -s 40G $dir.disk; mkfs.ext4 -q $dir.disk; mkdir -p $dir
         mount -o loop,noinit_itable $dir.disk $dir; losetup --direct-io=on $(findmnt -no SOURCE $dir)"
    )
}

/// Each has Headroom's seconds, the peer's, and what else was measured.
type Rounds = Vec<Vec<f64>>;

fn seconds(shell: Shell<'_>, line: &str) -> f64 {
    let timed = format!("TIMEFORMAT=%R; {{ time {line} >&3 2>&3; }} 3>&2 2>&1");
    shell.out(&timed).parse().expect("seconds")
}

fn docker_seconds(docker: &Docker, image: &str) -> f64 {
    let began = std::time::Instant::now();
    let _ = docker.run(&["run", "--rm", image, "true"]);
    began.elapsed().as_secs_f64()
}

fn start(cluster: &ReferenceCluster, docker: &Docker, rounds: usize) -> Rounds {
    let image = format!("{}:5000/library/python:3.11", cluster.allocator.address);
    let round = |_| {
        let ours = seconds(
            cluster.laptop.shell("ann"),
            &format!("headroom run --image http://{image} true"),
        );
        vec![ours, docker_seconds(docker, &image)]
    };
    // The first round pulls the image.
    (0..=rounds).map(round).collect::<Rounds>().split_off(1)
}

fn pull(cluster: &ReferenceCluster, docker: &Docker, rounds: usize) -> Rounds {
    let ann = cluster.laptop.shell("ann");
    // Real files, in as many layers as make 500 MB to download.
    ann.out(
        "umoci unpack --rootless --image oci:python bundle; umoci tag --image oci:python large
         until (($(du -sb oci | cut -f1) > 500000000)); do
             tar -cf layer.tar -C bundle --transform s,^rootfs,copy-$((++copies)), rootfs
             umoci raw add-layer --image oci:large layer.tar
         done; push large",
    );
    let image = format!("{}:5000/library/large", cluster.allocator.address);
    let settle = || cluster.operator().out("sync; sleep 10");
    let round = |round| {
        // Each token has a cache of its own.
        let token = cluster
            .operator()
            .out(&format!("headroom token create round{round} --role '*' --user ann"));
        ann.out(&format!("echo '{token}' > token; headroom ca > ca"));
        let line = format!(
            "HEADROOM_ADDRESS={} HEADROOM_CREDENTIAL=token HEADROOM_CA=ca headroom run --image http://{image} true",
            cluster.address()
        );
        settle();
        let mut peak_mib = 0.0_f64;
        let ours = std::thread::scope(|scope| {
            let running = scope.spawn(|| seconds(ann, &line));
            while !running.is_finished() {
                peak_mib = cluster
                    .daemon_pids()
                    .into_iter()
                    .filter_map(puller_mib)
                    .fold(peak_mib, f64::max);
                sleep(Duration::from_millis(200));
            }
            running.join().expect("the task")
        });
        assert!(peak_mib > 0.0, "no node has pulled the image");
        settle();
        let theirs = docker_seconds(docker, &image);
        let _ = docker.run(&["rmi", &image]);
        vec![ours, theirs, peak_mib]
    };
    (0..rounds).map(round).collect()
}

/// The peak of the resident memory of this agent's puller.
fn puller_mib(agent: i32) -> Option<f64> {
    let threads = fs::read_dir(format!("/proc/{agent}/task")).ok()?.flatten();
    let children: String =
        threads.filter_map(|it| fs::read_to_string(it.path().join("children")).ok()).collect();
    let read = |pid: &str, file: &str| {
        fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default()
    };
    let puller = children
        .split_whitespace()
        .find(|pid| read(pid, "cmdline").starts_with("headroom-puller"))?;
    let kib: f64 =
        read(puller, "status").split_once("VmHWM:")?.1.split_whitespace().next()?.parse().ok()?;
    Some(kib / 1024.0)
}

fn map(cluster: &ReferenceCluster, rounds: usize) -> Rounds {
    let (ann, python) = (cluster.laptop.shell("ann"), "/mnt/client/venv/bin/python");
    let invitation = cluster.operator().out("headroom invite --person ann");
    ann.out(&format!("{python} -m headroom_cluster sign-in <<'END'\n{invitation}\nEND"));
    let time = |executor| {
        let line = format!("{python} /mnt/headroom/benches/python/map_calls.py {executor} 10000");
        ann.out(&line).parse().expect("seconds")
    };
    (0..rounds).map(|_| ["headroom", "pool"].map(time).into()).collect()
}
