//! The calls of `bpf(2)` that aya lacks: attachments that outlive this process, and maps that several processes share
//! without a mounted bpffs.

pub mod attached;

use aya_obj::{
    Object,
    generated::{
        BPF_F_ALLOW_MULTI, bpf_attach_type, bpf_attr, bpf_cmd, bpf_map_type, bpf_prog_type,
    },
};
use std::{
    fs::File,
    io,
    os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd},
};

static CONTAINERS: &[u8] =
    aya::include_bytes_aligned!("../../../agent-ebpf/prebuilt/containers.bpf.o");

/// Loads a program of `agent-ebpf/src/containers.rs` with the maps that it uses, by name. `hook`: where it will be
/// attached, for the kinds that have to say so.
pub fn load(
    name: &str,
    kind: bpf_prog_type,
    hook: Option<bpf_attach_type>,
    maps: &[(&str, &OwnedFd)],
) -> io::Result<OwnedFd> {
    let mut object = Object::parse(CONTAINERS).map_err(io::Error::other)?;
    let declared = std::mem::take(&mut object.maps);
    // The maps of the other programs need no descriptor.
    let fd = |name: &str| maps.iter().find(|map| map.0 == name).map_or(-1, |map| map.1.as_raw_fd());
    let maps = declared.iter().map(|(name, map)| (name.as_str(), fd(name), map));
    let sections = object.functions.keys().map(|(section, _)| *section).collect();
    object.relocate_maps(maps, &sections).map_err(io::Error::other)?;
    object.relocate_calls(&sections).map_err(io::Error::other)?;
    let function =
        object.programs.get(name).and_then(|it| object.functions.get(&it.function_key()));
    let missing = || io::Error::other(format!("the eBPF object has no program {name}"));
    let program = &function.ok_or_else(missing)?.instructions;
    let mut attr = zeroed();
    // SAFETY: all fields of the union are plain numbers.
    let load = unsafe { &mut attr.__bindgen_anon_3 };
    load.prog_type = kind as u32;
    load.expected_attach_type = hook.map_or(0, |hook| hook as u32);
    load.insn_cnt = program.len() as u32;
    load.insns = program.as_ptr() as u64;
    load.license = c"GPL".as_ptr() as u64;
    open(bpf_cmd::BPF_PROG_LOAD, &attr)
}

/// The program stays attached while the returned link is open.
pub fn link(program: &OwnedFd, hook: bpf_attach_type, target: &File) -> io::Result<OwnedFd> {
    let mut attr = zeroed();
    // SAFETY: all fields of the union are plain numbers.
    let link = unsafe { &mut attr.link_create };
    link.__bindgen_anon_1.prog_fd = program.as_raw_fd() as u32;
    link.__bindgen_anon_2.target_fd = target.as_raw_fd() as u32;
    link.attach_type = hook as u32;
    open(bpf_cmd::BPF_LINK_CREATE, &attr)
}

/// The program belongs to the cgroup, so it stays when this process exits. Those of the ancestors still run.
pub fn attach_to_cgroup(program: &OwnedFd, hook: bpf_attach_type, cgroup: &File) -> io::Result<()> {
    let mut attr = zeroed();
    // SAFETY: all fields of the union are plain numbers.
    let attach = unsafe { &mut attr.__bindgen_anon_5 };
    attach.__bindgen_anon_1.target_fd = cgroup.as_raw_fd() as u32;
    attach.attach_bpf_fd = program.as_raw_fd() as u32;
    (attach.attach_type, attach.attach_flags) = (hook as u32, BPF_F_ALLOW_MULTI);
    call(bpf_cmd::BPF_PROG_ATTACH, &attr).map(drop)
}

pub fn create_map(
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

/// A hash map with these keys.
pub fn create_set(keys: &[[u8; 4]]) -> io::Result<OwnedFd> {
    let set = create_map(bpf_map_type::BPF_MAP_TYPE_HASH, (4, 1), keys.len().max(1) as u32)?;
    keys.iter().try_for_each(|key| update(&set, key, &[1]))?;
    Ok(set)
}

/// The number by which other processes find a map, until the next boot.
pub fn id_of_map(map: &OwnedFd) -> io::Result<u32> {
    let info = std::fs::read_to_string(format!("/proc/self/fdinfo/{}", map.as_raw_fd()))?;
    let id = info.lines().find_map(|line| line.strip_prefix("map_id:")?.trim().parse().ok());
    id.ok_or_else(|| io::Error::other("the kernel does not tell the ID of a map"))
}

pub fn map_by_id(id: u32) -> io::Result<OwnedFd> {
    let mut attr = zeroed();
    attr.__bindgen_anon_6.__bindgen_anon_1.map_id = id;
    open(bpf_cmd::BPF_MAP_GET_FD_BY_ID, &attr)
}

/// `key` and `value` must have the map's sizes.
pub fn update(map: &OwnedFd, key: &[u8], value: &[u8]) -> io::Result<()> {
    call(bpf_cmd::BPF_MAP_UPDATE_ELEM, &entry(map, key, value.as_ptr() as u64)).map(drop)
}

/// Succeeds if the map has no such key.
pub fn delete(map: &OwnedFd, key: &[u8]) -> io::Result<()> {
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
