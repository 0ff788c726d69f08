//! The programs that measure and limit lent traffic (agent-ebpf/src/pacing.rs and traffic.rs).

use std::{io, os::fd::OwnedFd, path::Path};

use aya::{Btf, Ebpf};
use aya_obj::generated::bpf_attach_type::{
    self, BPF_CGROUP_INET_EGRESS, BPF_CGROUP_INET_INGRESS, BPF_CGROUP_SOCK_OPS,
};
use headroom_agent_ebpf::network::{Pace, SocketClass, Traffic};
use headroom_linux::bpf;

use super::{
    error::LoadError,
    mapped::Mapped,
    network::{CgroupProgram, map_fd, program_fd},
    object,
};

const PROGRAMS: [(&str, bpf_attach_type); 3] = [
    ("pace_tcp", BPF_CGROUP_SOCK_OPS),
    ("pace_egress", BPF_CGROUP_INET_EGRESS),
    ("pace_ingress", BPF_CGROUP_INET_INGRESS),
];
/// The program that notices owners' packets, and its tracepoint.
const OWNERS_PROGRAM: &str = "net_dev_queue";

/// The loaded programs. They do nothing before [`Self::attach`].
pub struct Pacing {
    programs: Vec<CgroupProgram>,
    owners_program: OwnedFd,
    pace: OwnedFd,
    classes: OwnedFd,
    traffic: Mapped<Traffic>,
}

impl Pacing {
    pub(super) fn load(ebpf: &mut Ebpf, btf: &Btf) -> Result<Self, LoadError> {
        let programs = PROGRAMS.into_iter().map(|program| CgroupProgram::load(ebpf, program));
        let programs = programs.collect::<Result<_, _>>()?;
        let owners_program = object::program(ebpf, OWNERS_PROGRAM)?;
        owners_program.load(OWNERS_PROGRAM, btf).map_err(object::from_program)?;
        Ok(Self {
            programs,
            owners_program: program_fd(ebpf, OWNERS_PROGRAM)?,
            pace: map_fd(ebpf, "PACE")?,
            classes: map_fd(ebpf, "SOCKET_CLASSES")?,
            // SAFETY: the object declares the map with this type.
            traffic: unsafe { object::map(ebpf, "TRAFFIC", 1)? },
        })
    }

    /// Takes over a lent cgroup of the v2 tree, and with it the limits of an earlier agent.
    pub fn attach(&self, cgroup: &Path, cgroup_id: u64) -> io::Result<()> {
        self.set_class(cgroup_id, Some(SocketClass::Lent))?;
        self.programs.iter().try_for_each(|program| program.attach(cgroup))
    }

    /// Whether a cgroup has the programs of this agent or of an earlier one.
    pub fn is_on(cgroup: &Path) -> bool {
        let (name, hook) = PROGRAMS[0];
        bpf::attached::exists(name, hook, cgroup).unwrap_or(false)
    }

    pub fn set_class(&self, cgroup_id: u64, class: Option<SocketClass>) -> io::Result<()> {
        match class {
            Some(class) => bpf::update(&self.classes, &cgroup_id.to_ne_bytes(), &[class as u8]),
            None => bpf::delete(&self.classes, &cgroup_id.to_ne_bytes()),
        }
    }

    /// Counts owners' packets while the result is open. That costs time for each packet of the node.
    pub fn watch_owners(&self) -> io::Result<OwnedFd> {
        bpf::attached::to_tracepoint(&self.owners_program)
    }

    pub fn traffic(&self) -> Traffic {
        self.traffic.copy(0).expect("the mapping has one row")
    }

    /// Replaces all limits.
    pub fn set(&self, pace: Pace) -> io::Result<()> {
        // SAFETY: the struct has only integers, and no padding.
        let bytes = unsafe { std::mem::transmute::<Pace, [u8; size_of::<Pace>()]>(pace) };
        bpf::update(&self.pace, &[0; 4], &bytes)
    }
}
