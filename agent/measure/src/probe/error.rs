//! Why the kernel programs can't be used.

use std::io;

use aya::{EbpfError, programs::ProgramError};

/// Why a program could not be loaded.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The agent lacks privileges.
    #[error("the kernel does not permit it: run as root, or with CAP_BPF and CAP_PERFMON")]
    NotPermitted,
    /// The verifier rejected the program.
    #[error("the kernel's verifier rejected the program ({cause}): {log}")]
    Refused { cause: io::Error, log: String },
    /// The object is damaged, or a map could not be created.
    #[error("cannot load the eBPF object: {0}")]
    Object(EbpfError),
    /// Another step of loading or attaching failed.
    #[error("{0}")]
    Program(ProgramError),
    /// The object does not match this agent's sources.
    #[error("the eBPF object has no {name}: rebuild it with `cargo xtask build-ebpf`")]
    Missing { name: String },
    /// A map's rows could not be mapped into memory.
    #[error("cannot map the eBPF map {name}: {source}")]
    Mapping { name: &'static str, source: io::Error },
    /// The programs report PIDs of the first namespace.
    #[error("the agent runs in a PID namespace of its own: start it in the host's")]
    OtherPids,
    /// Kernels with `CONFIG_RT_GROUP_SCHED` refuse it in cgroups without real-time bandwidth.
    #[error(
        "the kernel gives no real-time priority in the agent's cgroup ({0}): \
         start the agent in the root cgroup of the cpu controller"
    )]
    NoPriority(io::Error),
    /// The threads that wait for the programs' events could not be started.
    #[error("cannot wait for the kernel's events: {0}")]
    Events(#[from] io::Error),
}
