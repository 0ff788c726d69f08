//! The disk guard with the real kernel: a lent writer beside a thread that commits.

use headroom_test_support::needs;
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

/// The lent parent's file with the limit on writes, and what stands before the number in it.
fn limit_file(cluster: &Cluster) -> Option<(PathBuf, &'static str)> {
    let (name, key) = if uses_only_cgroup_v2() {
        ("io.max", "wbps=")
    } else {
        ("blkio.throttle.write_bps_device", "")
    };
    let tasks = cluster.workspace.cgroups.containers();
    tasks.iter().map(|task| (task.with_file_name(name), key)).find(|(file, _)| file.exists())
}

fn write_limit(cluster: &Cluster, disk: &Disk) -> Option<u64> {
    let (file, key) = limit_file(cluster)?;
    let text = fs::read_to_string(file).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(&format!("{} ", disk.number())))?;
    line.split(' ').find_map(|word| word.strip_prefix(key)?.parse().ok())
}

fn is_throttled(cluster: &Cluster, disk: &Disk) -> bool {
    write_limit(cluster, disk).is_some()
}

#[test]
fn a_writer_is_limited_below_the_operators_limit_also_while_owner_or_agent_pause() {
    needs!(E2fsprogs);
    if !can_run() {
        return;
    }
    let settings = Settings::quick().agent("lend_only = true\ncpus = 64.0\n");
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

    let before = rounds();
    wait_until("it makes progress all the same", || rounds() > before + 1);

    const OPERATORS: u64 = 1 << 40;
    let is_guarded =
        |cluster: &Cluster| write_limit(cluster, &disk).is_some_and(|it| it < OPERATORS);
    let (file, key) = limit_file(&cluster).expect("the lent parent");
    fs::write(file, format!("{} {key}{OPERATORS}", disk.number())).expect("the operator's limit");
    wait_until("the guard's limit is back", || is_guarded(&cluster));
    // The owner earns a claim of some minutes.
    thread::sleep(Duration::from_secs(8));
    drop(owner);
    cluster.stop_agent();
    assert!(is_guarded(&cluster), "a stopped agent leaves its limit");
    let freezer = cluster.workspace.cgroups.container_file(&["cgroup.freeze"]).expect("cgroup v2");
    assert_eq!(fs::read_to_string(&freezer).expect("the file"), "0\n");

    // As if the agent had been killed during a freeze.
    fs::write(&freezer, "1").expect("a freeze");
    cluster.start_agent(&settings, &[]);
    let before = rounds();
    wait_until("the next agent thaws it", || rounds() > before + 3);
    assert!(is_guarded(&cluster), "it knows the owner that pauses");

    cluster.kill_agent();
    cluster.start_agent(&settings, &["--protection", "cpu-only"]);
    wait_until("without a guard, the operator's limit returns", || {
        write_limit(&cluster, &disk) == Some(OPERATORS)
    });
}
