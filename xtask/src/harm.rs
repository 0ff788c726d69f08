//! `cargo xtask bench harm`: what lent work does to the servers beside it, and what it still gets.
//! docs/performance.md describes the method.
//!
//! Each row has a file. `paired` runs the rounds of those that measure latency.

mod agent_cost;
mod balloon;
mod cache;
pub(crate) mod chart;
mod client;
mod cpu;
mod disk;
mod job;
mod link;
mod load;
mod loop_disk;
mod node;
mod options;
mod paired;
mod random;
mod report;
mod server;
mod service;
mod summary;
mod take_back;
mod target;
mod window;
mod workload;

pub(crate) use options::{Options, Row};
pub(crate) use summary::Summary;
pub(crate) use workload::Workload;

use crate::demo::stop;
use anyhow::bail;
use balloon::Balloon;
use clap::ValueEnum as _;
use headroom_harness::binaries;
use options::Contender;
use report::{Line, Report};
use std::path::Path;

/// `programs`: the directory of Headroom's binaries.
pub(crate) fn run(options: &Options, programs: &Path, as_json: bool) -> anyhow::Result<()> {
    if !nix::unistd::geteuid().is_root() {
        bail!("the benchmark creates cgroups and loads eBPF programs: run it as root");
    }
    if !programs.join("headroom").is_file() {
        bail!("{} has no headroom: build it, or unset HEADROOM_TEST_PROGRAMS", programs.display());
    }
    options.servers()?;
    stop::listen()?;
    binaries::take_from(&programs.canonicalize()?);
    let is_selected = |row: &&Row| match options.rows[..] {
        [] => **row != Row::CpuTasks,
        _ => options.rows.contains(row),
    };
    let (mut report, mut balloon) = (Report::default(), Balloon::default());
    for row in Row::value_variants().iter().filter(is_selected) {
        // The other rows are still worth their time.
        if let Err(error) = run_row(*row, options, &mut balloon, &mut report) {
            stop::check()?;
            report.add(Line::new(*row, "", "", Contender::Plain).with(Err(error)));
        }
    }
    report.print(programs, as_json)
}

fn run_row(
    row: Row,
    options: &Options,
    balloon: &mut Balloon,
    report: &mut Report,
) -> anyhow::Result<()> {
    match row {
        Row::Disk | Row::DiskWake => disk::run(row, options, report),
        Row::DiskIdle | Row::DiskOther => disk::run_idle(row, options, report),
        Row::Link => link::run(options, report),
        Row::Cpu | Row::CpuLocal | Row::CpuTasks => cpu::run(row, options, report),
        Row::Agent => agent_cost::run(options, report),
        Row::Cache => cache::run(options, balloon, report),
        Row::TakeBack => take_back::run(options, balloon, report),
    }
}
