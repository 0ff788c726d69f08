//! `cargo xtask vm`: the agent's kernel tests and the whole product on a Debian kernel with cgroup v2
//! and nothing else, in a machine that qemu emulates. No KVM is needed; without it a run takes minutes.

mod image;
mod kernel;
pub(crate) mod machine;
mod programs;
mod skips;
mod verdict;

use anyhow::{Result, bail, ensure};
use headroom_test_support::Tool;

use crate::{tools, workspace};
use kernel::Kernel;
use verdict::Verdict;

/// Debian's kernel series that is tried when none is named.
const KERNEL: &str = "6.12";
/// What the machine is made with.
const TOOLS: [Tool; 8] = [
    Tool::Apt,
    Tool::Busybox,
    Tool::Cpio,
    Tool::E2fsprogs,
    Tool::Git,
    Tool::Iproute2,
    Tool::QemuX86,
    Tool::Xz,
];

/// Options of the machine.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Debian's kernel: a series (6.1) or a version (6.12.117+deb12)
    #[arg(long, default_value = KERNEL, value_name = "VERSION")]
    kernel: String,
    /// Only programs whose name holds this (agent, product/lending ...)
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Only tests whose name holds this
    filter: Option<String>,
}

pub(crate) fn run_all() -> Result<()> {
    run(&Arguments { kernel: KERNEL.to_owned(), only: None, filter: None })
}

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    ensure!(cfg!(target_arch = "x86_64"), "the virtual machine is made for x86-64 hosts");
    tools::require(&TOOLS)?;
    let folder = workspace::target().join("vm");
    let kernel = Kernel::find(&arguments.kernel, &folder)?;
    let runs = programs::build(arguments.only.as_deref(), arguments.filter.as_deref())?;
    if runs.is_empty() {
        bail!("no test program's name holds {:?}", arguments.only.as_deref().unwrap_or_default());
    }
    let image = image::make(&kernel, &runs, &folder)?;
    println!("Linux {} with cgroup v2 only, emulated:", kernel.release);
    let mut verdict = Verdict::default();
    machine::run(&kernel, &image, |line| {
        for line in verdict.pass(line) {
            println!("{line}");
        }
        verdict.is_over()
    })?;
    verdict.conclude()
}
