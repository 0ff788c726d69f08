//! The disk guard with the real kernel: a lent writer beside a thread that commits.

use headroom_tests::{Cluster, Settings, can_run, get, uses_only_cgroup_v2, wait_until};
use nix::{
    mount::{MntFlags, umount2},
    sys::stat::{major, minor},
};
use std::{
    fs::{self, File},
    os::unix::fs::{FileExt as _, MetadataExt as _},
    path::{Path, PathBuf},
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

/// A directory on a disk that other tests do not use: a loop device, or the virtual machine's own disk.
struct Disk(PathBuf);

impl Disk {
    fn new(workspace: &Path) -> Self {
        fs::create_dir(workspace.join("disk")).expect("a directory");
        if Path::new("/dev/loop-control").exists() {
            let script = "truncate -s 256M image && mkfs.ext4 -q image && mount -o loop image disk";
            let made = Command::new("sh").args(["-c", script]).current_dir(workspace).status();
            assert!(made.expect("a shell").success(), "{script}");
        }
        Self(workspace.join("disk"))
    }

    fn number(&self) -> String {
        let device = fs::metadata(&self.0).expect("the directory").dev();
        format!("{}:{}", major(device), minor(device))
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = umount2(&self.0, MntFlags::MNT_DETACH);
    }
}

/// Commits until it is dropped.
struct Owner(Arc<AtomicBool>);

impl Owner {
    fn start(disk: &Disk) -> Self {
        let log = File::create(disk.0.join("log")).expect("a file");
        let is_running = Arc::new(AtomicBool::new(true));
        let owner = Self(Arc::clone(&is_running));
        thread::spawn(move || {
            while is_running.load(Ordering::Relaxed) {
                let _ = log.write_all_at(&[1; 8_192], 0).and_then(|()| log.sync_data());
                thread::sleep(Duration::from_millis(2));
            }
        });
        owner
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

fn is_throttled(cluster: &Cluster, disk: &Disk) -> bool {
    let name = if uses_only_cgroup_v2() { "io.max" } else { "blkio.throttle.write_bps_device" };
    let parents = cluster.workspace.cgroups.containers();
    let files =
        parents.iter().filter_map(|task| fs::read_to_string(task.with_file_name(name)).ok());
    files
        .into_iter()
        .any(|text| text.lines().any(|line| line.starts_with(&format!("{} ", disk.number()))))
}

#[test]
fn a_writer_is_limited_while_an_owner_commits_and_no_limit_outlives_its_reason() {
    if !can_run() {
        return;
    }
    let settings = Settings::quick().agent("lend_only = true\n");
    let mut cluster = Cluster::start_separately(&settings);
    let disk = Disk::new(cluster.workspace.path());
    let rounds = || fs::metadata(disk.0.join("rounds")).map_or(0, |meta| meta.len());
    let owner = Owner::start(&disk);
    let writer = format!(
        "cd {}; while dd if=/dev/zero of=big bs=1M count=8 conv=fsync; do echo >> rounds; done",
        disk.0.display()
    );
    let started = cluster.run(&["-d", "--revocable", "--here", "--", "sh", "-c", &writer]);
    assert_eq!(started.code, 0, "{}", started.err);
    wait_until("the writer is throttled", || is_throttled(&cluster, &disk));
    wait_until("operators see the limit", || {
        let metrics = String::from_utf8(get(cluster.address(), "/metrics").1).expect("a text");
        metrics
            .lines()
            .any(|line| line.starts_with("headroom_guard_limit_active") && line.contains("disk"))
    });

    // As if the agent had been killed during a freeze.
    cluster.kill_agent();
    drop(owner);
    let freezer = cluster.workspace.cgroups.container_file(&["cgroup.freeze"]).expect("cgroup v2");
    fs::write(&freezer, "1").expect("a freeze");
    cluster.start_agent(&settings, &[]);
    wait_until("the next agent thaws it", || {
        fs::read_to_string(&freezer).is_ok_and(|it| it == "0\n")
    });
    wait_until("the next agent clears the limit", || !is_throttled(&cluster, &disk));

    let _owner = Owner::start(&disk);
    wait_until("it is throttled again", || is_throttled(&cluster, &disk));
    let before = rounds();
    wait_until("it makes progress all the same", || rounds() > before + 1);
    cluster.stop_agent();
    assert!(!is_throttled(&cluster, &disk), "a stopped agent leaves no limit");
    assert_eq!(fs::read_to_string(&freezer).expect("the file"), "0\n");
}
