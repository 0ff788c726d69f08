//! Measures one part of `cargo xtask bench python` on the reference cluster, and prints each round's values as JSON.

use headroom_tests::{Docker, ImageRegistries, ReferenceCluster, Shell, Workspace};
use std::{env, fs, path::Path, process::Command, thread::sleep, time::Duration};

fn main() {
    let arguments: Vec<_> = env::args().skip(1).collect();
    let [part, rounds] = &arguments[..] else { panic!("run `cargo xtask bench python`") };
    let rounds = rounds.parse().expect("a number of rounds");
    let (mut cluster, _registries) = ImageRegistries::with_python();
    let values = match &**part {
        "map" => map(&cluster, rounds),
        "start" => start(&cluster, &docker(&cluster), rounds),
        "pull" => pull(&mut cluster, Disks::Own, rounds),
        _ => pull(&mut cluster, Disks::Shared, rounds),
    };
    println!("{}", serde_json::json!(values));
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Disks {
    /// The node and Docker each have a loop device.
    Own,
    /// They share the machine's disk with [`LOGGER`].
    Shared,
}

/// An owner that appends about 100 lines a second to a log.
const LOGGER: &str =
    "while sleep 0.01; do echo a request was answered; done >> /var/tmp/service.log";

fn docker(cluster: &ReferenceCluster) -> Docker {
    cluster.enter_login_network();
    // An empty name gives Docker its default bridge, in this namespace.
    let flags = ["--bridge=", "--storage-driver=overlay2", "--insecure-registry=0.0.0.0/0"];
    Docker::start(&flags).expect("Docker")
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
    for node in ["node1", "node2"] {
        let line =
            format!("headroom run --constraint @hostname={node} --image http://{image} true");
        cluster.laptop.shell("ann").out(&line);
    }
    // In the first round, Docker pulls the image.
    (0..=rounds).map(round).collect::<Rounds>().split_off(1)
}

fn pull(cluster: &mut ReferenceCluster, disks: Disks, rounds: usize) -> Rounds {
    let mut docker = docker(cluster);
    cluster.destroy(1);
    if disks == Disks::Own {
        docker.stop();
        let line = own_disk(&docker.socket().with_file_name("data"));
        assert!(Command::new("sh").args(["-ec", &line]).status().expect("sh").success());
        docker.start_again();
    }
    // The registry is on another machine, so its reads must not make it an owner of the node's disk.
    cluster.operator().out("mount -t tmpfs registry images");
    // Real files, in as many layers as make 500 MB to download.
    cluster.laptop.shell("ann").out(
        "umoci unpack --rootless --image oci:python bundle; umoci tag --image oci:python large
         until (($(du -sb oci | cut -f1) > 500000000)); do
             tar -cf layer.tar -C bundle --transform s,^rootfs,copy-$((++copies)), rootfs
             umoci raw add-layer --image oci:large layer.tar
         done; push large",
    );
    let image = format!("{}:5000/library/large", cluster.allocator.address);
    let workspace = Workspace::new();
    let service = workspace.cgroups.create_service("logger").expect("a cgroup");
    let _logger = (disks == Disks::Shared)
        .then(|| cluster.nodes[0].shell("root").spawn(&service.wrap(LOGGER)));
    let settle = |cluster: &ReferenceCluster| cluster.operator().out("sync; sleep 10");
    let line = format!("headroom run --image http://{image} true");
    let round = |_| {
        // A new node has no cache, and has not taken Docker's last pull for a busy owner.
        cluster.nodes[0]
            .shell("root")
            .out("! mountpoint -q state || umount -l state; rm -f state.disk");
        cluster.destroy(0);
        if disks == Disks::Own {
            cluster.nodes[0].shell("root").out(&own_disk(Path::new("state")));
        }
        settle(cluster);
        cluster.join(0, "");
        sleep(Duration::from_secs(5));
        let ann = cluster.laptop.shell("ann");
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
        settle(cluster);
        let theirs = docker_seconds(&docker, &image);
        let _ = docker.run(&["rmi", &image]);
        vec![ours, theirs, peak_mib]
    };
    let rounds = (0..rounds).map(round).collect();
    if disks == Disks::Shared {
        cluster.nodes[0].shell("root").out("find /var/tmp/service.log -mmin -0.1 | grep .");
    }
    rounds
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
