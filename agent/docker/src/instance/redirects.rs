//! Sends new connections of containers to another address than they ask for.
//!
//! A kernel program of each container's cgroup looks the destination up in one map of the node, and rewrites it before
//! the first packet leaves. Open connections are not touched, and nothing stands between the two ends.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use aya_obj::generated::{bpf_attach_type, bpf_map_type, bpf_prog_type};
use headroom_linux::bpf;

/// Has the ID of the boot and of the map. The map lives while a container uses it.
const FILE: &str = "redirects";
/// An instance has one entry for each of its networks. With a full map, services are replaced stop-first.
const MAX_ENTRIES: u32 = 16_384;
const HOOKS: [(bpf_attach_type, &str); 3] = [
    (bpf_attach_type::BPF_CGROUP_INET4_CONNECT, "redirect4"),
    (bpf_attach_type::BPF_CGROUP_INET6_CONNECT, "redirect6"),
    (bpf_attach_type::BPF_CGROUP_UDP4_SENDMSG, "redirect4"),
];

#[derive(Debug)]
pub(super) struct Redirects(OwnedFd);

impl Redirects {
    /// `meta`: the agent's own directory.
    pub(super) fn open(meta: &Path, boot_id: &str) -> io::Result<Self> {
        let mut options = File::options();
        let mut file = options.read(true).write(true).create(true).open(meta.join(FILE))?;
        file.lock()?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        let text = String::from_utf8_lossy(&bytes);
        let id = text.strip_prefix(boot_id).and_then(|id| id.trim().parse().ok());
        match id.map(bpf::map_by_id) {
            Some(Err(error)) if error.kind() == io::ErrorKind::NotFound => {}
            Some(found) => return found.map(Self),
            None => {}
        }
        let map = bpf::create_map(bpf_map_type::BPF_MAP_TYPE_HASH, (4, 4), MAX_ENTRIES)?;
        file.set_len(0)?;
        file.write_all_at(format!("{boot_id} {}", bpf::id_of_map(&map)?).as_bytes(), 0)?;
        Ok(Self(map))
    }

    /// Applies the redirects to the processes in and below a cgroup. They still reach themselves at `own`.
    pub(super) fn attach(&self, cgroup: &Path, own: &[Ipv4Addr]) -> io::Result<()> {
        let cgroup = File::open(cgroup)?;
        let own = bpf::create_set(&own.iter().map(Ipv4Addr::octets).collect::<Vec<_>>())?;
        let maps = [("REDIRECTS", &self.0), ("OWN_ADDRESSES", &own)];
        for (hook, name) in HOOKS {
            let kind = bpf_prog_type::BPF_PROG_TYPE_CGROUP_SOCK_ADDR;
            bpf::attach_to_cgroup(&bpf::load(name, kind, Some(hook), &maps)?, hook, &cgroup)?;
        }
        Ok(())
    }

    /// From now on, connections to either address go to `serving`.
    pub(super) fn point(&self, other: Ipv4Addr, serving: Ipv4Addr) -> io::Result<()> {
        // In this order, the two addresses are never swapped.
        self.clear(serving)?;
        bpf::update(&self.0, &other.octets(), &serving.octets())
    }

    pub(super) fn clear(&self, address: Ipv4Addr) -> io::Result<()> {
        bpf::delete(&self.0, &address.octets())
    }
}

/// Whether the programs of `cgroup` see the sockets of a process.
pub(super) fn apply_to(cgroup: &Path, pid: i32) -> bool {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let groups = read(&format!("/proc/{pid}/cgroup"));
    is_covered(cgroup, &groups, &read("/proc/sys/kernel/osrelease"))
}

fn is_covered(cgroup: &Path, groups: &str, release: &str) -> bool {
    let unified = groups.lines().find_map(|line| line.strip_prefix("0::/"));
    let mut ancestors = unified.into_iter().flat_map(|path| Path::new(path).ancestors());
    let is_below =
        ancestors.any(|ancestor| ancestor != Path::new("") && cgroup.ends_with(ancestor));
    // Before Linux 5.15, a socket forgets its cgroup of v2 once the controller net_cls of v1 is in use.
    let mut numbers = release.split('.').map(|number| number.parse().unwrap_or(0));
    let is_old = (numbers.next(), numbers.next()) < (Some(5), Some(15));
    is_below && !(is_old && groups.contains("net_cls"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_see_processes_below_their_cgroup_unless_an_old_kernel_has_net_cls() {
        let cgroup = Path::new("/sys/fs/cgroup/headroom/guaranteed/c1");
        let below = "0::/headroom/guaranteed/c1/docker\n";
        let hybrid = format!("3:net_cls,net_prio:/x\n{below}");
        assert!(is_covered(cgroup, below, "5.14.0-427.el9"));
        assert!(is_covered(cgroup, &hybrid, "5.15.0") && is_covered(cgroup, &hybrid, "6.1.0"));
        assert!(!is_covered(cgroup, &hybrid, "5.4.0-200-generic"));
        assert!(!is_covered(cgroup, "0::/system.slice/containerd.service\n", "6.1.0"));
        assert!(!is_covered(cgroup, "0::/\n", "6.1.0"));
    }
}
