//! What the network programs have in common: the kernel fields that they read, and how they are
//! attached to cgroups.

use std::{
    io,
    os::fd::{AsFd as _, OwnedFd},
    path::Path,
};

use aya::{
    Btf, Ebpf,
    maps::Map,
    programs::{Program, ProgramError},
};
use aya_obj::generated::bpf_attach_type;
use headroom_linux::bpf::{self, attached};

use super::{
    btf::{BtfError, KernelBtf},
    error::LoadError,
    object,
    offsets::{self, CGROUP, Field, Offsets},
};

/// The programs that count bytes. Each has the name of its tracepoint.
const BYTE_PROGRAMS: [&str; 2] = ["sock_send_length", "sock_recv_length"];

/// The globals of agent-ebpf/src/socket.rs.
const SOCKET: &[Field] = &[
    ("SK_FAMILY", &["sock_common.skc_family"]),
    ("SK_STATE", &["sock_common.skc_state"]),
    ("SK_PORTS", &["sock_common.skc_portpair"]),
    ("SK_PROTOCOL", &["sock.sk_protocol"]),
    ("SK_CGROUP", &["sock.sk_cgrp_data.cgroup"]),
    ("SK_WMEM_ALLOC", &["sock.sk_wmem_alloc"]),
    ("SKB_SK", &["sk_buff.sk"]),
    ("SKB_DEV", &["sk_buff.dev"]),
    ("SKB_LEN", &["sk_buff.len"]),
    ("DEV_IFINDEX", &["net_device.ifindex"]),
    ("TCP_RCV_RTT", &["tcp_sock.rcv_rtt_est.rtt_us"]),
    ("TCP_NOTSENT_LOWAT", &["tcp_sock.notsent_lowat"]),
];

pub(super) fn offsets(btf: &KernelBtf) -> Result<Offsets, String> {
    offsets::resolve(btf, &[CGROUP, SOCKET]).map_err(|error| match error {
        BtfError::Missing { .. } => format!("{error}; that needs Linux 5.15 with eBPF for cgroups"),
        _ => error.to_string(),
    })
}

/// Attaches the programs that count bytes in the rows of `sched_switch`.
pub(super) fn count_bytes(ebpf: &mut Ebpf, btf: &Btf) -> Result<(), String> {
    let attached = BYTE_PROGRAMS.iter().try_for_each(|name| object::attach(ebpf, name, name, btf));
    attached.map_err(|error| match error {
        LoadError::Program(ProgramError::Btf(_)) => "that needs Linux 6.3".to_owned(),
        _ => error.to_string(),
    })
}

/// A loaded program for a hook of cgroups.
#[derive(Debug)]
pub(super) struct CgroupProgram {
    name: &'static str,
    hook: bpf_attach_type,
    fd: OwnedFd,
}

impl CgroupProgram {
    pub(super) fn load(
        ebpf: &mut Ebpf,
        (name, hook): (&'static str, bpf_attach_type),
    ) -> Result<Self, LoadError> {
        let loaded = match ebpf.program_mut(name) {
            Some(Program::CgroupSkb(program)) => program.load(),
            Some(Program::CgroupSockAddr(program)) => program.load(),
            Some(Program::CgroupSock(program)) => program.load(),
            Some(Program::SockOps(program)) => program.load(),
            _ => return Err(missing(name)),
        };
        loaded.map_err(object::from_program)?;
        Ok(Self { name, hook, fd: program_fd(ebpf, name)? })
    }

    /// The program stays when the agent exits, and replaces that of an earlier agent.
    pub(super) fn attach(&self, cgroup: &Path) -> io::Result<()> {
        attached::replace(&self.fd, self.name, self.hook, cgroup)
    }

    /// The program stays only while the result is open.
    pub(super) fn link(&self, cgroup: &Path) -> io::Result<OwnedFd> {
        bpf::link(&self.fd, self.hook, &std::fs::File::open(cgroup)?)
    }
}

/// A descriptor of a loaded program that outlives `ebpf`.
pub(super) fn program_fd(ebpf: &Ebpf, name: &'static str) -> Result<OwnedFd, LoadError> {
    let program = ebpf.program(name).ok_or_else(|| missing(name))?;
    let fd = program.fd().map_err(object::from_program)?.as_fd().try_clone_to_owned();
    fd.map_err(|source| LoadError::Mapping { name, source })
}

/// A descriptor of a map that outlives `ebpf`.
pub(super) fn map_fd(ebpf: &Ebpf, name: &'static str) -> Result<OwnedFd, LoadError> {
    let Some(Map::Array(data) | Map::HashMap(data) | Map::LpmTrie(data)) = ebpf.map(name) else {
        return Err(missing(name));
    };
    data.fd().as_fd().try_clone_to_owned().map_err(|source| LoadError::Mapping { name, source })
}

fn missing(name: &str) -> LoadError {
    LoadError::Missing { name: name.to_owned() }
}
