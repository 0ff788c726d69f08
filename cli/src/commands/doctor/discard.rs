//! Whether deleting a file in a sandbox discards its blocks at once, which the disk guard cannot pace.

use std::path::Path;
use std::process::Command;

use super::{Finding, nearest_existing};

/// No finding if the file system does not discard, or if `findmnt` is missing.
pub(super) fn check(state_dir: &Path) -> Option<Finding> {
    let mut findmnt = Command::new("findmnt");
    findmnt.args(["--noheadings", "--output", "FS-OPTIONS", "--target"]);
    let mounts = findmnt.arg(nearest_existing(state_dir)).output().ok()?.stdout;
    discards_at_once(&String::from_utf8_lossy(&mounts)).then(|| {
        let found = format!("the disk of {} is mounted with `discard`", state_dir.display());
        let cost = "when a lent task deletes a large file, owners on that disk can stall";
        let fix = "remove `discard` from /etc/fstab and enable fstrim.timer, or move the agent's state_dir";
        Finding::new("periodic trim", found).or(false, cost, fix)
    })
}

/// The last of several mounts at one path hides the others. Btrfs limits the rate of `discard=async` itself.
fn discards_at_once(mounts: &str) -> bool {
    let options = mounts.lines().last().unwrap_or_default();
    options.trim().split(',').any(|option| option == "discard")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_plain_option_of_the_visible_mount_counts() {
        assert!(discards_at_once("rw,discard,errors=remount-ro\n"));
        assert!(discards_at_once("rw\nrw,discard\n"));
        for mounts in ["rw,nodiscard\n", "rw,ssd,discard=async\n", "rw,discard\nrw\n", ""] {
            assert!(!discards_at_once(mounts), "{mounts}");
        }
    }
}
