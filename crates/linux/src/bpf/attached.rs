//! Finds and replaces the programs that are attached to a cgroup.

use super::{attach_to_cgroup, call, open, zeroed};
use aya_obj::generated::{bpf_attach_type, bpf_cmd, bpf_prog_info};
use std::{
    fs::File,
    io,
    os::fd::{AsRawFd as _, OwnedFd},
    path::Path,
};

/// The kernel's bound for one hook of one cgroup (`BPF_CGROUP_MAX_PROGS`).
const MAX_PROGRAMS: usize = 64;

/// Attaches `program`, and then detaches others of its name: there is no moment without one.
pub fn replace(
    program: &OwnedFd,
    name: &str,
    hook: bpf_attach_type,
    cgroup: &Path,
) -> io::Result<()> {
    let cgroup = File::open(cgroup)?;
    let own_id = info(program)?.id;
    let (own, others): (Vec<_>, Vec<_>) =
        named(name, hook, &cgroup)?.into_iter().partition(|(id, _)| *id == own_id);
    if own.is_empty() {
        attach_to_cgroup(program, hook, &cgroup)?;
    }
    others.iter().try_for_each(|(_, other)| detach(other, hook, &cgroup))
}

/// Detaches all programs of this name.
pub fn remove(name: &str, hook: bpf_attach_type, cgroup: &Path) -> io::Result<()> {
    let cgroup = File::open(cgroup)?;
    named(name, hook, &cgroup)?.iter().try_for_each(|(_, program)| detach(program, hook, &cgroup))
}

/// Whether a program of this name is attached to the cgroup itself.
pub fn exists(name: &str, hook: bpf_attach_type, cgroup: &Path) -> io::Result<bool> {
    Ok(!named(name, hook, &File::open(cgroup)?)?.is_empty())
}

/// Attaches a program to the tracepoint that it was loaded for, until the result is closed.
pub fn to_tracepoint(program: &OwnedFd) -> io::Result<OwnedFd> {
    let mut attr = zeroed();
    attr.raw_tracepoint.prog_fd = program.as_raw_fd() as u32;
    open(bpf_cmd::BPF_RAW_TRACEPOINT_OPEN, &attr)
}

/// The attached programs of this name, with their IDs.
fn named(name: &str, hook: bpf_attach_type, cgroup: &File) -> io::Result<Vec<(u32, OwnedFd)>> {
    let mut ids = [0_u32; MAX_PROGRAMS];
    let mut attr = zeroed();
    // SAFETY: all fields of the union are plain numbers.
    let query = unsafe { &mut attr.query };
    query.__bindgen_anon_1.target_fd = cgroup.as_raw_fd() as u32;
    (query.attach_type, query.prog_ids) = (hook as u32, ids.as_mut_ptr() as u64);
    query.__bindgen_anon_2.prog_cnt = MAX_PROGRAMS as u32;
    call_for_output(bpf_cmd::BPF_PROG_QUERY, &mut attr)?;
    let mut found = Vec::new();
    for id in ids.into_iter().take_while(|id| *id != 0) {
        let mut attr = zeroed();
        attr.__bindgen_anon_6.__bindgen_anon_1.prog_id = id;
        let program = match open(bpf_cmd::BPF_PROG_GET_FD_BY_ID, &attr) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            program => program?,
        };
        let known = info(&program)?.name.map(|byte| byte as u8);
        if known.split(|byte| *byte == 0).next() == Some(name.as_bytes()) {
            found.push((id, program));
        }
    }
    Ok(found)
}

fn info(program: &OwnedFd) -> io::Result<bpf_prog_info> {
    // SAFETY: the struct has only plain numbers. Its zero pointers ask for nothing more.
    let mut info: bpf_prog_info = unsafe { std::mem::zeroed() };
    let mut attr = zeroed();
    attr.info.bpf_fd = program.as_raw_fd() as u32;
    attr.info.info_len = size_of::<bpf_prog_info>() as u32;
    attr.info.info = (&raw mut info) as u64;
    call_for_output(bpf_cmd::BPF_OBJ_GET_INFO_BY_FD, &mut attr)?;
    Ok(info)
}

fn detach(program: &OwnedFd, hook: bpf_attach_type, cgroup: &File) -> io::Result<()> {
    let mut attr = zeroed();
    attr.__bindgen_anon_5.__bindgen_anon_1.target_fd = cgroup.as_raw_fd() as u32;
    attr.__bindgen_anon_5.attach_bpf_fd = program.as_raw_fd() as u32;
    attr.__bindgen_anon_5.attach_type = hook as u32;
    call(bpf_cmd::BPF_PROG_DETACH, &attr).map(drop)
}

/// For the commands that write into `attr`.
fn call_for_output(command: bpf_cmd, attr: &mut aya_obj::generated::bpf_attr) -> io::Result<()> {
    let size = size_of_val(attr);
    // SAFETY: `attr` is initialised, and what it points to outlives the call.
    let answer =
        unsafe { libc::syscall(libc::SYS_bpf, command as libc::c_long, &raw mut *attr, size) };
    if answer == -1 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
