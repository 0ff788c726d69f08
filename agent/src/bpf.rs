//! Loads kernel programs of a few instructions. They need no compiler, and no metrics of the running kernel.

pub(crate) mod attached;

use aya_obj::generated::{
    BPF_ADD, BPF_ALU64, BPF_CALL, BPF_DW, BPF_F_ALLOW_MULTI, BPF_IMM, BPF_JEQ, BPF_JMP, BPF_JNE,
    BPF_K, BPF_LD, BPF_MOV, BPF_PSEUDO_MAP_FD, BPF_X, bpf_attach_type, bpf_attr, bpf_cmd, bpf_insn,
    bpf_map_type, bpf_prog_type,
};
use std::{
    fs::File,
    io,
    os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd},
};

/// The register that points behind the stack.
pub(crate) const STACK: u8 = 10;
/// The number of that helper of the kernel.
const MAP_LOOKUP_ELEM: i32 = 1;

/// `place`: where it will be attached, for the kinds that have to say so.
pub(crate) fn load(
    kind: bpf_prog_type,
    place: Option<bpf_attach_type>,
    program: &[bpf_insn],
) -> io::Result<OwnedFd> {
    let mut attr = zeroed();
    // SAFETY: all fields of the union are plain numbers.
    let load = unsafe { &mut attr.__bindgen_anon_3 };
    load.prog_type = kind as u32;
    load.expected_attach_type = place.map_or(0, |place| place as u32);
    load.insn_cnt = program.len() as u32;
    load.insns = program.as_ptr() as u64;
    load.license = c"GPL".as_ptr() as u64;
    open(bpf_cmd::BPF_PROG_LOAD, &attr)
}

/// The program belongs to the cgroup, so it stays when this process exits. Those of the ancestors still run.
pub(crate) fn attach_to_cgroup(
    program: &OwnedFd,
    hook: bpf_attach_type,
    cgroup: &File,
) -> io::Result<()> {
    let mut attr = zeroed();
    // SAFETY: all fields of the union are plain numbers.
    let attach = unsafe { &mut attr.__bindgen_anon_5 };
    attach.__bindgen_anon_1.target_fd = cgroup.as_raw_fd() as u32;
    attach.attach_bpf_fd = program.as_raw_fd() as u32;
    (attach.attach_type, attach.attach_flags) = (hook as u32, BPF_F_ALLOW_MULTI);
    call(bpf_cmd::BPF_PROG_ATTACH, &attr).map(drop)
}

pub(crate) fn create_map(
    kind: bpf_map_type,
    (key_bytes, value_bytes): (u32, u32),
    max_entries: u32,
) -> io::Result<OwnedFd> {
    let mut attr = zeroed();
    // SAFETY: all fields of the union are plain numbers.
    let create = unsafe { &mut attr.__bindgen_anon_1 };
    (create.map_type, create.max_entries) = (kind as u32, max_entries);
    (create.key_size, create.value_size) = (key_bytes, value_bytes);
    open(bpf_cmd::BPF_MAP_CREATE, &attr)
}

/// The number by which other processes find a map, until the next boot.
pub(crate) fn id_of_map(map: &OwnedFd) -> io::Result<u32> {
    let info = std::fs::read_to_string(format!("/proc/self/fdinfo/{}", map.as_raw_fd()))?;
    let id = info.lines().find_map(|line| line.strip_prefix("map_id:")?.trim().parse().ok());
    id.ok_or_else(|| io::Error::other("the kernel does not tell the ID of a map"))
}

pub(crate) fn map_by_id(id: u32) -> io::Result<OwnedFd> {
    let mut attr = zeroed();
    attr.__bindgen_anon_6.__bindgen_anon_1.map_id = id;
    open(bpf_cmd::BPF_MAP_GET_FD_BY_ID, &attr)
}

/// `key` and `value` must have the map's sizes.
pub(crate) fn update(map: &OwnedFd, key: &[u8], value: &[u8]) -> io::Result<()> {
    call(bpf_cmd::BPF_MAP_UPDATE_ELEM, &entry(map, key, value.as_ptr() as u64)).map(drop)
}

/// Succeeds if the map has no such key.
pub(crate) fn delete(map: &OwnedFd, key: &[u8]) -> io::Result<()> {
    match call(bpf_cmd::BPF_MAP_DELETE_ELEM, &entry(map, key, 0)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn entry(map: &OwnedFd, key: &[u8], value_pointer: u64) -> bpf_attr {
    let mut attr = zeroed();
    // SAFETY: all fields of the union are plain numbers.
    let entry = unsafe { &mut attr.__bindgen_anon_2 };
    (entry.map_fd, entry.key) = (map.as_raw_fd() as u32, key.as_ptr() as u64);
    entry.__bindgen_anon_1.value = value_pointer;
    attr
}

pub(crate) fn zeroed() -> bpf_attr {
    // SAFETY: the union has only plain numbers, and the kernel wants unused ones to be zero.
    unsafe { std::mem::zeroed() }
}

/// For the commands that answer with a new descriptor.
pub(crate) fn open(command: bpf_cmd, attr: &bpf_attr) -> io::Result<OwnedFd> {
    // SAFETY: the kernel has just opened this descriptor for us.
    call(command, attr).map(|fd| unsafe { OwnedFd::from_raw_fd(fd) })
}

pub(crate) fn call(command: bpf_cmd, attr: &bpf_attr) -> io::Result<i32> {
    let size = size_of::<bpf_attr>();
    // SAFETY: `attr` is initialised, and what it points to outlives the call.
    let answer = unsafe { libc::syscall(libc::SYS_bpf, command as libc::c_long, attr, size) };
    match answer {
        -1 => Err(io::Error::last_os_error()),
        answer => Ok(answer as i32),
    }
}

pub(crate) fn instruction(code: u32, to: u8, from: u8, off: i16, imm: i32) -> bpf_insn {
    let registers = bpf_insn::new_bitfield_1(to, from);
    bpf_insn { code: code as u8, _bitfield_align_1: [], _bitfield_1: registers, off, imm }
}

pub(crate) fn copy(to: u8, from: u8) -> bpf_insn {
    instruction(BPF_ALU64 | BPF_MOV | BPF_X, to, from, 0, 0)
}

/// Looks up the key in the top four bytes of the stack. Register 0 points to the value; without one, it jumps.
pub(crate) fn look_up_or_skip(map: i32) -> [bpf_insn; 6] {
    [
        copy(2, STACK),
        instruction(BPF_ALU64 | BPF_ADD | BPF_K, 2, 0, 0, -4),
        // The map takes two instructions.
        instruction(BPF_LD | BPF_IMM | BPF_DW, 1, BPF_PSEUDO_MAP_FD as u8, 0, map),
        instruction(0, 0, 0, 0, 0),
        instruction(BPF_JMP | BPF_CALL, 0, 0, 0, MAP_LOOKUP_ELEM),
        instruction(BPF_JMP | BPF_JEQ | BPF_K, 0, 0, 0, 0),
    ]
}

/// Has each test for equality or inequality jump behind the last instruction. A jump counts those that it skips.
pub(crate) fn aim_jumps_at_end(program: &mut [bpf_insn]) {
    for (skipped, step) in (0..).zip(program.iter_mut().rev()) {
        if [BPF_JMP | BPF_JEQ, BPF_JMP | BPF_JNE].contains(&(u32::from(step.code) & !BPF_X)) {
            step.off = skipped;
        }
    }
}
