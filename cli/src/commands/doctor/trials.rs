//! The checks that try something: a cgroup, the eBPF programs, and a script as an ordinary user.

use std::{
    fs::{self, Permissions},
    io,
    os::unix::{fs::PermissionsExt as _, process::CommandExt as _},
    path::Path,
    process::Command,
};

use headroom_agent_cgroups::{CgroupError, Hierarchy, Mode};
use headroom_agent_measure::probe::{CgroupLayout, Probe, ProbeConfig, SIGNAL_SCHED};
use headroom_agent_runtime::{containers::free_for_launch, sandbox::access};
use nix::unistd::geteuid;

use super::{Finding, nearest_existing};

const NOBODY: u32 = 65_534;
const IN_CONTAINER: &str =
    "run it on the host; a container needs at least `--privileged --cgroupns=host --pid=host`";
const NEED_CGROUPS: [&str; 9] = [
    "idle class",
    "page cache",
    "disk metrics",
    "disk limits",
    "free cores",
    "network metrics",
    "network pacing",
    "network filter",
    "isolation",
];
const NEED_EBPF: [&str; 4] = ["disk metrics", "free cores", "network metrics", "network pacing"];

/// `is_tried`: false if only the running agent has the rights, and has shown that it works.
pub(super) fn cgroups(is_tried: bool) -> Finding {
    let tried = Hierarchy::detect().and_then(|found| {
        if is_tried {
            found.try_create()?;
        }
        Ok(format!("cgroup {:?}", found.mode()).to_lowercase())
    });
    let fix = match tried {
        Err(CgroupError::NotMounted { .. }) => "sudo mount -t cgroup2 none /sys/fs/cgroup",
        Err(CgroupError::NoController { .. }) => {
            "enable that controller on the kernel's command line"
        }
        _ => fix_for_rights(),
    };
    let works = tried.is_ok();
    let found = tried.unwrap_or_else(|error| error.to_string());
    Finding::new("control groups", found).or(
        works,
        "tasks run without limits, and nothing is lent",
        fix,
    )
}

pub(super) fn ebpf() -> Finding {
    let is_v2 = Hierarchy::detect().is_ok_and(|found| found.mode() == Mode::V2);
    let layout = if is_v2 { CgroupLayout::Unified } else { CgroupLayout::Legacy };
    let probe = Probe::load(&ProbeConfig {
        layout,
        block: false,
        interrupt: false,
        ..ProbeConfig::default()
    });
    let Some(absence) = probe.absences().iter().find(|it| it.signal == SIGNAL_SCHED) else {
        return Finding::new("eBPF", "the scheduler's programs load");
    };
    let is_denied = absence.reason.contains("CAP_BPF");
    let fix = if is_denied { fix_for_rights() } else { "install your distribution's own kernel" };
    Finding::new("eBPF", &absence.reason).or(
        false,
        "no metrics of how long tasks and owners wait",
        fix,
    )
}

fn fix_for_rights() -> &'static str {
    if geteuid().is_root() {
        IN_CONTAINER
    } else {
        "only root may; check with `sudo headroom doctor`"
    }
}

pub(super) fn script(state_dir: &Path) -> Finding {
    let dir = nearest_existing(state_dir);
    if let Err(full) = free_for_launch(dir) {
        return Finding::new("sandboxes", full).or(
            false,
            "the agent refuses all tasks",
            "use a disk with more space",
        );
    }
    let problem = match (access::check(dir), run_script(dir)) {
        (Err(cause), _) => cause.to_string(),
        (Ok(()), Err(error)) => format!("cannot run a script in {}: {error}", dir.display()),
        (Ok(()), Ok(())) => {
            return Finding::new(
                "sandboxes",
                format!("an ordinary user's script runs in {}", dir.display()),
            );
        }
    };
    let fix = "change that, or name another directory with --state-dir";
    Finding::new("sandboxes", problem).or(false, "tasks of ordinary users can fail to start", fix)
}

fn run_script(parent: &Path) -> io::Result<()> {
    let script = tempfile::Builder::new().prefix(".headroom-doctor-").tempfile_in(parent)?;
    io::Write::write_all(&mut script.as_file(), b"#!/bin/sh\n")?;
    script.as_file().set_permissions(Permissions::from_mode(0o755))?;
    let script = script.into_temp_path();
    let mut command = Command::new(fs::canonicalize(&script)?);
    if geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    let status = command.current_dir(parent).output()?.status;
    if status.success() { Ok(()) } else { Err(io::Error::other(status.to_string())) }
}

/// Takes back the approval of what the kernel supports, but rests on a trial that has failed.
pub(super) fn mark_dependents(findings: &mut [Finding]) {
    for (trial, dependents) in [("control groups", &NEED_CGROUPS[..]), ("eBPF", &NEED_EBPF)] {
        let failed = findings.iter().find(|it| it.what == trial && !it.is_there());
        let Some(&Finding { cost, fix, .. }) = failed else { continue };
        for finding in findings
            .iter_mut()
            .filter(|it| (it.is_there() || fix == IN_CONTAINER) && dependents.contains(&it.what))
        {
            *finding = Finding::new(finding.what, format!("needs {trial}")).or(false, cost, fix);
        }
    }
}
