//! Names a directory in the same way on all nodes that share it, and differently on those that only have a copy.
//!
//! Machines that were cloned from one image have the same inode numbers and times. So a directory of a local file
//! system is the same only under the same kernel.

use headroom_tls::Fingerprint;
use nix::unistd::Uid;

const NETWORK_FILE_SYSTEMS: [&str; 9] =
    ["nfs", "nfs4", "cifs", "smb3", "ceph", "lustre", "gpfs", "beegfs", "fuse.glusterfs"];

/// `device` is `MAJOR:MINOR`, as in `mountinfo` (proc_pid_mountinfo(5)).
pub(super) fn hash(mountinfo: &str, boot_id: &str, device: &str, inode: u64) -> String {
    let shared = |line: &str| {
        let (mount, file_system) = line.split_once(" - ")?;
        let mut fields = file_system.split(' ');
        let (kind, source) = fields.next().zip(fields.next())?;
        (mount.split(' ').nth(2) == Some(device) && NETWORK_FILE_SYSTEMS.contains(&kind))
            .then(|| format!("{kind} {source}"))
    };
    let place = mountinfo.lines().find_map(shared).unwrap_or_else(|| format!("{boot_id} {device}"));
    Fingerprint::of(format!("{place} {inode}").as_bytes()).to_string()
}

/// `DirectoryAccess.identity`: the hash, and who has owned the marker, if there was one.
pub(super) fn encode(hash: &str, marker_owner: Option<Uid>) -> String {
    marker_owner.map_or_else(|| hash.to_owned(), |owner| format!("{hash} {owner}"))
}

pub(super) fn decode(identity: &str) -> (&str, Option<Uid>) {
    match identity.split_once(' ') {
        Some((hash, owner)) => (hash, owner.parse().ok().map(Uid::from_raw)),
        None => (identity, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mounts(device: &str, home: &str) -> String {
        format!(
            "29 1 8:1 / / rw shared:1 - ext4 /dev/sda1 rw\n\
             88 29 {device} / /home rw shared:9 - {home} rw,vers=4.2\n"
        )
    }

    #[test]
    fn nodes_agree_on_a_shared_directory_and_not_on_a_clone() {
        let here = mounts("0:51", "nfs4 files:/home");
        let there = mounts("0:63", "nfs4 files:/home");
        let home = hash(&here, "one", "0:51", 7);
        assert_eq!(home, hash(&there, "two", "0:63", 7));
        assert_ne!(home, hash(&there, "two", "0:63", 8));
        assert_ne!(home, hash(&mounts("0:51", "nfs4 mirror:/home"), "two", "0:51", 7));
        assert_eq!(hash(&here, "one", "8:1", 7), hash(&there, "one", "8:1", 7));
        assert_ne!(hash(&here, "one", "8:1", 7), hash(&here, "two", "8:1", 7));
        for owner in [None, Some(Uid::from_raw(1_000))] {
            assert_eq!(decode(&encode(&home, owner)), (home.as_str(), owner));
        }
    }
}
