//! The programs of the network filter (agent-ebpf/src/filter.rs). They have maps of their own and are
//! loaded apart from the others, because isolation must also hold with `ebpf = "off"`.

use std::{io, net::Ipv6Addr, os::fd::OwnedFd, path::Path};

use aya::EbpfLoader;
use aya_obj::generated::bpf_attach_type::{
    self, BPF_CGROUP_INET_EGRESS, BPF_CGROUP_INET4_CONNECT, BPF_CGROUP_INET6_CONNECT,
};
use headroom_agent_ebpf::network::Rule;
use headroom_linux::bpf;
use headroom_server::task_access::OPEN_LISTENER;

use super::{
    btf::{KERNEL_BTF, KernelBtf},
    error::LoadError,
    network::{self, CgroupProgram, map_fd},
    object,
    offsets::Offsets,
};

/// The first one decides, so it is attached first.
const PROGRAMS: [(&str, bpf_attach_type); 3] = [
    ("filter_egress", BPF_CGROUP_INET_EGRESS),
    ("filter_connect4", BPF_CGROUP_INET4_CONNECT),
    ("filter_connect6", BPF_CGROUP_INET6_CONNECT),
];

/// The loaded programs, which all isolated tasks share.
#[derive(Debug)]
pub struct FilterPrograms {
    programs: Vec<CgroupProgram>,
    rules: OwnedFd,
    ports: OwnedFd,
    owners: OwnedFd,
}

impl FilterPrograms {
    pub fn load() -> Result<Self, String> {
        let btf = KernelBtf::read(Path::new(KERNEL_BTF));
        let btf = btf.map_err(|error| format!("{error}; eBPF programs need a kernel with BTF"))?;
        Self::load_with(&network::offsets(&btf)?).map_err(|error| error.to_string())
    }

    fn load_with(offsets: &Offsets) -> Result<Self, LoadError> {
        let mut loader = EbpfLoader::new();
        loader.btf(None).override_global("OPEN_LISTENER", &OPEN_LISTENER, true);
        for (name, value) in offsets {
            loader.override_global(name, value, true);
        }
        let mut ebpf = loader.load(object::OBJECT).map_err(object::from_object)?;
        let programs = PROGRAMS.into_iter().map(|program| CgroupProgram::load(&mut ebpf, program));
        Ok(Self {
            programs: programs.collect::<Result<_, _>>()?,
            rules: map_fd(&ebpf, "NETWORK_RULES")?,
            ports: map_fd(&ebpf, "HOST_PORTS")?,
            owners: map_fd(&ebpf, "TASK_OWNERS")?,
        })
    }

    pub fn attach(&self, cgroup: &Path) -> io::Result<()> {
        self.programs.iter().try_for_each(|program| program.attach(cgroup))
    }

    pub fn allow_port(&self, port: u16) -> io::Result<()> {
        bpf::update(&self.ports, &port.to_ne_bytes(), &[1])
    }

    /// Says whose task a cgroup is, with its descendants. `None` forgets the cgroup.
    pub fn set_owner(&self, cgroup_id: u64, owner: Option<u64>) -> io::Result<()> {
        let key = cgroup_id.to_ne_bytes();
        match owner {
            Some(owner) => bpf::update(&self.owners, &key, &owner.to_ne_bytes()),
            None => bpf::delete(&self.owners, &key),
        }
    }

    /// `None` removes the network's rule.
    pub fn set_rule(&self, address: Ipv6Addr, bits: u8, rule: Option<Rule>) -> io::Result<()> {
        let key = [&u32::from(bits).to_ne_bytes()[..], &address.octets()].concat();
        match rule {
            Some(rule) => bpf::update(&self.rules, &key, &[rule as u8]),
            None => bpf::delete(&self.rules, &key),
        }
    }
}
