//! Limits which GPUs a container's processes can open.
//!
//! The kernel runs a small program of the cgroup whenever a process opens a device node. The
//! program belongs to the cgroup, so it stays when the agent ends.

use super::{CgroupError, Controller, Group, Tree};
use crate::bpf::{self, instruction};
use aya_obj::generated::{
    BPF_ALU64, BPF_AND, BPF_EXIT, BPF_JEQ, BPF_JGE, BPF_JMP, BPF_JNE, BPF_K, BPF_LDX, BPF_MEM,
    BPF_MOV, BPF_W, bpf_attach_type, bpf_insn, bpf_prog_type,
};
use std::{fs::File, io, os::fd::OwnedFd};

/// The major number of NVIDIA's device nodes (devices.txt of the kernel).
const NVIDIA: i32 = 195;
/// From here on, the nodes of that number are no GPUs, such as `/dev/nvidiactl`.
const FIRST_CONTROL_NODE: i32 = 254;
/// `BPF_DEVCG_DEV_CHAR`: the access concerns a character device.
const CHARACTER_DEVICE: i32 = 2;
/// The lower half of `access_type` is the kind of device.
const KIND: i32 = 0xffff;
/// Offsets in `struct bpf_cgroup_dev_ctx`.
const ACCESS_TYPE: i16 = 0;
const MAJOR: i16 = 4;
const MINOR: i16 = 8;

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
    bpf::load(bpf_prog_type::BPF_PROG_TYPE_CGROUP_DEVICE, None, &program(minors))
}

/// Returns 1 to allow an access, and 0 to refuse it.
fn program(minors: &[u32]) -> Vec<bpf_insn> {
    // Registers: the answer, the context that the kernel passes, and a field of it.
    const ANSWER: u8 = 0;
    const CONTEXT: u8 = 1;
    const FIELD: u8 = 2;
    let read = |offset| instruction(BPF_LDX | BPF_MEM | BPF_W, FIELD, CONTEXT, offset, 0);
    let set = |answer| instruction(BPF_ALU64 | BPF_MOV | BPF_K, ANSWER, 0, 0, answer);
    let exit = instruction(BPF_JMP | BPF_EXIT, 0, 0, 0, 0);
    // A jump counts the instructions that it skips. The last two allow the access.
    let length = 11 + minors.len();
    let allow_if = |at: usize, comparison, value| {
        let skipped = (length - 2 - at - 1) as i16;
        instruction(BPF_JMP | comparison | BPF_K, FIELD, 0, skipped, value)
    };
    let mut program = vec![
        read(ACCESS_TYPE),
        instruction(BPF_ALU64 | BPF_AND | BPF_K, FIELD, 0, 0, KIND),
        allow_if(2, BPF_JNE, CHARACTER_DEVICE),
        read(MAJOR),
        allow_if(4, BPF_JNE, NVIDIA),
        read(MINOR),
        allow_if(6, BPF_JGE, FIRST_CONTROL_NODE),
    ];
    program.extend(minors.iter().zip(7..).map(|(minor, at)| allow_if(at, BPF_JEQ, *minor as i32)));
    program.extend([set(0), exit, set(1), exit]);
    program
}
