//! Tests the counters of block I/O and fsync.

use std::{
    fs::{self, File},
    os::unix::fs::{MetadataExt, OpenOptionsExt},
    path::Path,
};

use super::{
    BLKIO, CPU, UNIFIED,
    account::unified,
    loaded,
    loads::{WRITE_BYTES, direct_writer},
    skip,
};
use crate::probe::{
    AccountId, CgroupInodes, Device, DeviceIo, IoClass, IoKind, IoProbe, ProbeConfig,
    mode::CgroupLayout, workload::Cgroup,
};

const BLOCKS: usize = 64;
const BYTES: u64 = (BLOCKS * WRITE_BYTES) as u64;

fn config() -> ProbeConfig {
    let layout = if unified() { CgroupLayout::Unified } else { CgroupLayout::Legacy };
    ProbeConfig { layout, ..ProbeConfig::default() }
}

fn cgroup(v1_root: &str, name: &str) -> Cgroup {
    let root = Path::new(if unified() { UNIFIED } else { v1_root });
    Cgroup::create(&root.join(format!("headroom-test-{}-{name}", std::process::id()))).unwrap()
}

fn direct_file() -> File {
    let mut options = fs::OpenOptions::new();
    options.write(true).custom_flags(libc::O_DIRECT | libc::O_TMPFILE).open("/var/tmp").unwrap()
}

fn of_kind(io: &IoProbe, account: AccountId, kind: IoKind) -> Vec<DeviceIo> {
    io.account(account).filter(|row| row.kind == kind).collect()
}

fn written(io: &IoProbe, class: IoClass) -> u64 {
    io.totals().filter(|(of, _)| *of == class).map(|(_, row)| row.write_bytes).sum()
}

/// The sum of a column in the cgroup's statistics.
fn kernel_bytes(cgroup: &Cgroup, v2_word: &str, v1_word: &str) -> u64 {
    let (file, word) =
        if unified() { ("io.stat", v2_word) } else { ("blkio.throttle.io_service_bytes", v1_word) };
    let text = fs::read_to_string(cgroup.path().join(file)).unwrap();
    let lines = text.lines().filter_map(|line| line.split_once(word));
    lines.map(|(_, rest)| rest.split_whitespace().next().unwrap().parse::<u64>().unwrap()).sum()
}

#[test]
fn block_io_matches_the_kernels_counters() {
    if skip() {
        return;
    }
    if !unified() && !Path::new(BLKIO).exists() {
        headroom_test_support::skip!("needs the io controller on v2 or blkio on v1");
        return;
    }
    if unified() {
        fs::write(Path::new(UNIFIED).join("cgroup.subtree_control"), "+io").unwrap();
    }
    // The kernel skips a program that would interrupt itself, so on a busy disk a completion can be missed.
    assert!((0..3).any(counts_all_writes), "writes were missed in each attempt");
}

fn counts_all_writes(attempt: u32) -> bool {
    let (data, cgroup) = (direct_file(), cgroup(BLKIO, &format!("block{attempt}")));
    if !unified() {
        // cgroup v1 counts only devices with a limit. This limit is never reached.
        let device = data.metadata().unwrap().dev();
        let limit = format!("{}:{} {}", libc::major(device), libc::minor(device), u64::MAX / 2);
        fs::write(cgroup.path().join("blkio.throttle.write_bps_device"), limit).unwrap();
    }
    let mut probe = loaded(&config());
    let io = probe.io_mut().unwrap();
    let inodes = CgroupInodes { cpu: None, io: cgroup.inode().ok() };
    let account = io.open(inodes, IoClass::Lent, "task").unwrap();
    direct_writer(&cgroup, &data, BLOCKS).unwrap().wait().unwrap();
    let [ours] = of_kind(io, account, IoKind::Disk)[..] else { panic!("one disk was used") };
    println!("{}: {ours:?}", ours.device.name());
    let expected = kernel_bytes(&cgroup, " wbytes=", " Write ");
    assert!(expected >= BYTES && ours.write_bytes <= expected, "the kernel has {expected}");
    assert_eq!(ours.read_bytes, kernel_bytes(&cgroup, " rbytes=", " Read "));
    assert_eq!(written(io, IoClass::Lent), ours.write_bytes);
    assert!(Path::new("/sys/block").join(ours.device.name()).exists(), "a whole disk");
    assert!(io.owners().all(|(id, _)| id != account), "a lent task is no owner");
    ours.write_bytes == expected && ours.writes >= BLOCKS as u64
}

/// As a service under systemd: its processes are in a cgroup without an I/O controller.
#[test]
fn an_owner_needs_no_io_cgroup() {
    if skip() {
        return;
    }
    let parent = cgroup(CPU, "services");
    let service = Cgroup::create(&parent.path().join("db.service")).unwrap();
    let worker = Cgroup::create(&service.path().join("worker")).unwrap();
    let data = direct_file();
    let mut probe = loaded(&ProbeConfig { slots: 2, ..config() });
    let io = probe.io_mut().unwrap();
    let inodes = CgroupInodes { cpu: service.inode().ok(), io: None };
    let account = io.open(inodes, IoClass::Owned, "db").unwrap();
    assert_eq!(io.open(inodes, IoClass::Owned, "another"), None, "all accounts are in use");
    direct_writer(&worker, &data, BLOCKS).unwrap().wait().unwrap();

    let [disk] = of_kind(io, account, IoKind::Disk)[..] else { panic!("one disk was used") };
    assert!(disk.write_bytes >= BYTES * 9 / 10 && disk.waits >= BLOCKS as u64 * 9 / 10, "{disk:?}");
    assert!(disk.quantile_ns(1.0).unwrap() >= disk.wait_ns / disk.waits);
    assert!(io.owners().any(|(id, row)| id == account && row == disk));
    assert_eq!(io.name(account), Some("db"));
    if nix::sys::statfs::fstatfs(&data).unwrap().filesystem_type()
        == nix::sys::statfs::EXT4_SUPER_MAGIC
    {
        let [fsync] = of_kind(io, account, IoKind::Fsync)[..] else { panic!("one file system") };
        let device = data.metadata().unwrap().dev();
        assert_eq!(fsync.device, Device { major: libc::major(device), minor: libc::minor(device) });
        assert!(fsync.waits == 1 && fsync.wait_ns > 0, "{fsync:?}");
        assert_eq!((fsync.reads, fsync.fsyncs_in_flight()), (1, 0));
    } else {
        println!("fsync is not checked: /var/tmp is not on ext4");
    }

    io.close(account);
    let (owned, unowned) = (written(io, IoClass::Owned), written(io, IoClass::Unowned));
    let next = io.open(CgroupInodes::default(), IoClass::Owned, "next").unwrap();
    direct_writer(&worker, &data, BLOCKS).unwrap().wait().unwrap();
    assert_eq!((io.account(next).count(), io.name(account)), (0, None), "it starts empty");
    assert_eq!(written(io, IoClass::Owned), owned);
    assert!(written(io, IoClass::Unowned) >= unowned + BYTES * 9 / 10);
}
