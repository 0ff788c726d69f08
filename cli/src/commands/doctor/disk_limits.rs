//! Whether the disk guard can limit what lent tasks write to their sandboxes.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use headroom_agent_cgroups::{Controller, Hierarchy};
use headroom_linux::block::{Device, layers};
use nix::sys::statfs::{FUSE_SUPER_MAGIC, FsType, NFS_SUPER_MAGIC, statfs};

use super::{Finding, nearest_existing};

const WHAT: &str = "disk limits";
/// From OpenZFS' `include/sys/fs/zfs.h`.
const ZFS_SUPER_MAGIC: FsType = FsType(0x2fc1_2fc1);

pub(super) fn check(state_dir: &Path) -> Finding {
    let hierarchy = Hierarchy::detect();
    if !hierarchy.is_ok_and(|found| found.mount_point(Controller::Io).is_some()) {
        let cost =
            "lent work that harms an owner's disk is frozen in turns, which lets bursts through";
        let fix =
            "use a kernel with CONFIG_BLK_DEV_THROTTLING, and do not disable the io controller";
        return Finding::new(WHAT, "no io controller").or(false, cost, fix);
    }
    let dir = nearest_existing(state_dir);
    let Some(storage) = anonymous_file_system(dir).or_else(|| anonymous_device(dir)) else {
        return Finding::new(WHAT, "lent work is throttled on disks where owners suffer");
    };
    let found = format!("{} is on {storage}, whose writes have no cgroup", state_dir.display());
    let cost = "what lent tasks write there is not limited, and can slow down owners";
    Finding::new(WHAT, found).or(false, cost, "put the agent's state_dir on a plain disk or volume")
}

fn anonymous_file_system(dir: &Path) -> Option<&'static str> {
    match statfs(dir).ok()?.filesystem_type() {
        NFS_SUPER_MAGIC => Some("NFS"),
        FUSE_SUPER_MAGIC => Some("FUSE"),
        ZFS_SUPER_MAGIC => Some("ZFS"),
        _ => None,
    }
}

fn anonymous_device(dir: &Path) -> Option<&'static str> {
    anonymous_layer(&Device::of_number(fs::metadata(dir).ok()?.dev()).dir())
}

/// A layer at or below a device in sysfs that submits requests of its own.
fn anonymous_layer(device: &Path) -> Option<&'static str> {
    layers(device).iter().find_map(|disk| {
        let read = |file| fs::read_to_string(disk.join(file)).unwrap_or_default();
        if ["raid4", "raid5", "raid6"].contains(&read("md/level").trim()) {
            return Some("RAID with parity");
        }
        read("dm/uuid").trim().ends_with("-tpool").then_some("a thin pool")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parity_raid_is_found_below_a_volume() {
        let volume = tempfile::tempdir().expect("a directory");
        let array = volume.path().join("slaves/md0/md");
        fs::create_dir_all(&array).expect("directories");
        for (level, found) in [("raid1\n", None), ("raid6\n", Some("RAID with parity"))] {
            fs::write(array.join("level"), level).expect("a level");
            assert_eq!(anonymous_layer(volume.path()), found);
        }
    }
}
