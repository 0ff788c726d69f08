//! Limits which GPUs a container's processes can open.
//!
//! The kernel runs a small program of the cgroup whenever a process opens a device node. The
//! program belongs to the cgroup, so it stays when the agent ends.

use super::{CgroupError, Controller, Group, Tree};
use aya_obj::generated::{bpf_attach_type, bpf_prog_type};
use headroom_linux::bpf;
use std::{fs::File, io, os::fd::OwnedFd};

impl Group {
    /// Limits the GPUs that the group's processes can open to these minor numbers. It limits no
    /// other devices.
    pub fn allow_gpus(&self, minors: &[u32]) -> Result<(), CgroupError> {
        let dir = &self.need(Controller::Unified)?.path;
        let hook = bpf_attach_type::BPF_CGROUP_DEVICE;
        let attached = load(minors)
            .and_then(|program| bpf::attach_to_cgroup(&program, hook, &File::open(dir)?));
        attached.map_err(|source| CgroupError::file(dir, "limit the GPUs of", source))
    }
}

/// Whether the kernel can limit the GPUs of containers in this tree.
///
/// # Errors
/// It has no cgroup v2, or refuses such programs.
pub fn can_limit_gpus(tree: Option<&Tree>) -> io::Result<()> {
    let has_v2 = tree.is_some_and(|tree| tree.root().dir(Controller::Unified).is_some());
    if !has_v2 {
        return Err(io::Error::other("that needs cgroup v2, alone or beside v1"));
    }
    load(&[]).map(drop)
}

fn load(minors: &[u32]) -> io::Result<OwnedFd> {
    let minors: Vec<_> = minors.iter().map(|minor| minor.to_ne_bytes()).collect();
    let maps = [("ALLOWED_GPUS", &bpf::create_set(&minors)?)];
    bpf::load("gpu_access", bpf_prog_type::BPF_PROG_TYPE_CGROUP_DEVICE, None, &maps)
}
