//! Whether the demo can lend on this machine. Each answer is the rest of a sentence that begins with "it".

use std::{
    env, fs,
    io::{self, IsTerminal as _},
    path::Path,
    process::{Command, Stdio},
};

use anyhow::{Context as _, Result};
use headroom_test_support::missing_privilege;
use nix::unistd::geteuid;
use serde_json::Value;

/// What can be known before the build. An ordinary user has what `sudo` gives.
pub(super) fn missing() -> Option<String> {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let version = Vec::from_iter(release.split(['.', '-']).map_while(|it| it.parse::<u32>().ok()));
    if version[..] < [5, 3][..] {
        return Some(format!("needs Linux 5.3 or later, not {}", release.trim()));
    }
    if geteuid().is_root() {
        return missing_privilege().map(str::to_owned);
    }
    let mut sudo = Command::new("sudo");
    sudo.arg(if io::stdin().is_terminal() {
        "--prompt=Lending needs root. Password of %p: "
    } else {
        "--non-interactive"
    });
    sudo.args(env::current_exe()).args(["demo", "--check"]).stdin(Stdio::inherit());
    match sudo.output() {
        Ok(output) if output.status.success() => {
            Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
                .filter(|it| !it.is_empty())
        }
        _ => Some("needs root, and sudo is missing or refuses".to_owned()),
    }
}

/// The first thing that `headroom doctor` misses, unless this field of its answer is true.
pub(super) fn found_by_doctor(headroom: &Path, ability: &str) -> Result<Option<String>> {
    let output = Command::new(headroom).args(["doctor", "--json"]).output();
    let output = output.with_context(|| format!("cannot run {}", headroom.display()))?;
    let report: Value =
        serde_json::from_slice(&output.stdout).context("`headroom doctor` has failed")?;
    if report[ability] == true && report["can_run_tasks"] == true {
        return Ok(None);
    }
    let lacking = report["findings"].as_array().into_iter().flatten().filter(|it| it["cost"] != "");
    let first = lacking
        .min_by_key(|it| it["is_needed"] != true)
        .context("`headroom doctor` names no cause")?;
    let [what, found] = ["what", "found"].map(|field| first[field].as_str().unwrap_or_default());
    Ok(Some(format!("fails the check of {what} in `headroom doctor` ({found})")))
}
