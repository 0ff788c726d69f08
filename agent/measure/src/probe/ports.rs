//! The programs that keep ports for owners (agent-ebpf/src/ports.rs). Like the network filter, they also run with
//! `ebpf = "off"`.

use super::{
    error::LoadError,
    network::{CgroupProgram, map_fd},
    object,
};
use aya::{
    EbpfLoader,
    maps::{MapData, RingBuf},
};
use aya_obj::generated::bpf_attach_type as Hook;
use headroom_agent_core::owner_ports::{Port, Reservation};
use headroom_agent_ebpf::network::{RESERVED_BY_NUMBER, RESERVED_FULLY, UDP_PORTS_AT};
use headroom_linux::{
    bpf::{self, attached},
    unix_socket::network_namespace_cookie,
};
use std::{
    io,
    os::fd::{AsFd, BorrowedFd, OwnedFd},
    path::Path,
};

static OBJECT: &[u8] = aya::include_bytes_aligned!("../../../../agent-ebpf/prebuilt/ports.bpf.o");

/// A socket must not be counted before its release is.
const FOR_LENT_TASKS: [(&str, Hook); 6] = [
    ("lent_bind4", Hook::BPF_CGROUP_INET4_BIND),
    ("lent_bind6", Hook::BPF_CGROUP_INET6_BIND),
    ("lent_bound4", Hook::BPF_CGROUP_INET4_POST_BIND),
    ("lent_bound6", Hook::BPF_CGROUP_INET6_POST_BIND),
    ("lent_release", Hook::BPF_CGROUP_INET_SOCK_RELEASE),
    ("lent_socket", Hook::BPF_CGROUP_INET_SOCK_CREATE),
];
const FOR_OWNERS: [(&str, Hook); 2] =
    [("owner_bind4", Hook::BPF_CGROUP_INET4_BIND), ("owner_bind6", Hook::BPF_CGROUP_INET6_BIND)];

pub struct PortPrograms {
    for_lent_tasks: Vec<CgroupProgram>,
    for_owners: Vec<CgroupProgram>,
    links: Vec<OwnedFd>,
    reserved: OwnedFd,
    not_owners: OwnedFd,
    lent_sockets: OwnedFd,
    wanted: RingBuf<MapData>,
}

impl PortPrograms {
    pub fn load(max_sockets: u32) -> Result<Self, LoadError> {
        let name = "the network namespace";
        let netns =
            network_namespace_cookie().map_err(|source| LoadError::Mapping { name, source })?;
        Self::load_with(max_sockets, netns, true)
            .or_else(|_| Self::load_with(max_sockets, netns, false))
    }

    fn load_with(max_sockets: u32, netns: u64, can_set_errno: bool) -> Result<Self, LoadError> {
        let can_set_errno = u32::from(can_set_errno);
        let mut loader = EbpfLoader::new();
        loader.btf(None).map_max_entries("LENT_SOCKETS", max_sockets);
        loader.override_global("NODE_NETNS", &netns, true);
        loader.override_global("CAN_SET_ERRNO", &can_set_errno, true);
        let mut ebpf = loader.load(OBJECT).map_err(object::from_object)?;
        let mut load = |programs: &[(&'static str, Hook)]| -> Result<Vec<_>, _> {
            programs.iter().map(|program| CgroupProgram::load(&mut ebpf, *program)).collect()
        };
        Ok(Self {
            for_lent_tasks: load(&FOR_LENT_TASKS)?,
            for_owners: load(&FOR_OWNERS)?,
            links: Vec::new(),
            reserved: map_fd(&ebpf, "RESERVED_PORTS")?,
            not_owners: map_fd(&ebpf, "NOT_OWNERS")?,
            lent_sockets: map_fd(&ebpf, "LENT_SOCKETS")?,
            wanted: object::take_map(&mut ebpf, "WANTED_PORTS")?,
        })
    }

    /// Restricts all that runs below a cgroup, also when the agent has exited.
    pub fn restrict(&self, lent: &Path) -> io::Result<()> {
        self.for_lent_tasks.iter().try_for_each(|program| program.attach(lent))
    }

    /// Undoes what an earlier agent has restricted.
    pub fn release(lent: &Path) -> io::Result<()> {
        FOR_LENT_TASKS.iter().rev().try_for_each(|(name, hook)| attached::remove(name, *hook, lent))
    }

    /// Reports the ports that are bound below `root`, except in these cgroups, until this is dropped.
    pub fn watch_owners(&mut self, root: &Path, not_owners: &[u64]) -> io::Result<()> {
        not_owners
            .iter()
            .try_for_each(|id| bpf::update(&self.not_owners, &id.to_ne_bytes(), &[1]))?;
        self.links = self.for_owners.iter().map(|it| it.link(root)).collect::<Result<_, _>>()?;
        Ok(())
    }

    pub fn set_reservation(&self, port: Port, reservation: Reservation) -> io::Result<()> {
        let index = match port {
            Port::Tcp(number) => u32::from(number),
            Port::Udp(number) => UDP_PORTS_AT + u32::from(number),
        };
        let value = match reservation {
            Reservation::None => 0,
            Reservation::ByNumber => RESERVED_BY_NUMBER,
            Reservation::Full => RESERVED_FULLY,
        };
        bpf::update(&self.reserved, &index.to_ne_bytes(), &[value])
    }

    /// Counts a socket that was opened before these programs were attached.
    pub fn count_socket(&self, cookie: u64) -> io::Result<()> {
        bpf::update(&self.lent_sockets, &cookie.to_ne_bytes(), &[1])
    }

    /// The next port that an owner has tried to bind.
    pub fn next_wanted(&mut self) -> Option<Port> {
        let index = u32::from_ne_bytes(*self.wanted.next()?.first_chunk()?);
        Some(if index < UDP_PORTS_AT { Port::Tcp(index as u16) } else { Port::Udp(index as u16) })
    }
}

/// Readable when an owner has tried to bind a port.
impl AsFd for PortPrograms {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.wanted.as_fd()
    }
}
