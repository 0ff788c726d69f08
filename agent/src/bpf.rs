//! Loads kernel programs of a few instructions. They need no compiler, and no figures of the running kernel.

use aya_obj::generated::{bpf_attach_type, bpf_attr, bpf_cmd, bpf_insn, bpf_prog_type};
use std::{
    io,
    os::fd::{FromRawFd as _, OwnedFd},
};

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
