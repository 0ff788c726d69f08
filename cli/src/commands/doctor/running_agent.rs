//! What the agent of this machine does now. That counts for more than what the machine could do.

use std::{
    io,
    path::{Path, PathBuf},
};

use headroom_agent::daemon::status;
use headroom_proto::v1::{GuardResource, NodeReport};
use headroom_types::report::NO_CGROUPS;

use super::Finding;
use crate::{render::protection, state_dirs::default_agent_dir};

/// The findings that only a running agent can confirm.
pub(super) const GUARDS: [(&str, GuardResource); 4] = [
    ("free cores", GuardResource::Cpu),
    ("disk limits", GuardResource::Disk),
    ("page cache", GuardResource::PageCache),
    ("network pacing", GuardResource::Network),
];

/// Asks the agent of `state_dir`, or else that of a `headroom up` there or in its default place. `None`: none runs.
pub(super) fn ask(state_dir: &Path) -> Option<(PathBuf, io::Result<NodeReport>)> {
    let dirs = [state_dir.to_owned(), state_dir.join("agent"), default_agent_dir()];
    dirs.into_iter().find_map(|dir| status::ask(&dir).transpose().map(|answer| (dir, answer)))
}

/// Corrects the findings by the answer of the agent in `dir`.
pub(super) fn apply(
    dir: &Path,
    answer: io::Result<NodeReport>,
    findings: &mut Vec<Finding>,
) -> Option<NodeReport> {
    let dir = dir.display();
    let node = match answer {
        Ok(node) => node,
        Err(error) => {
            let cost = "the checks show only what this machine can do";
            let finding = Finding::new("agent", format!("no answer in {dir}: {error}"));
            findings.insert(
                0,
                finding.or(false, cost, "sudo headroom doctor; journalctl -u headroom-agent"),
            );
            return None;
        }
    };
    let guard = node.guard.as_ref()?;
    for finding in findings.iter_mut() {
        if finding.what == "rights" && node.lending_reason != NO_CGROUPS {
            *finding = Finding::new(finding.what, finding.found.clone());
        }
        let coverage =
            guard.coverage.iter().find(|it| GUARDS.contains(&(finding.what, it.resource())));
        if let Some(coverage) = coverage.filter(|_| finding.is_there()) {
            *finding = Finding::new(finding.what, protection::coverage(coverage)).or(
                coverage.gaps.is_empty() && coverage.uncovered_owners.is_empty(),
                "lent work can slow owners down on this resource",
                "remove the cause above, or run `sudo headroom lending off --local`",
            );
        }
    }
    findings.insert(
        0,
        Finding::new("agent", format!("runs in {dir}, with protection {}", guard.protection)),
    );
    Some(node)
}
