//! What the kernel lacks for isolating lent tasks, and what the node's settings leave open to them.

use super::Finding;
use headroom_agent::{
    config::Config,
    runtime::supervisor::{
        LANDLOCK_ABI_ABSTRACT_SOCKETS, LANDLOCK_ABI_SOCKET_FILES, can_isolate, landlock_abi,
    },
};
use std::{collections::BTreeSet, fs, os::unix::fs::MetadataExt as _, path::Path};

const MAX_NAMED_SOCKETS: usize = 8;
/// `__SO_ACCEPTCON` in the flags of /proc/net/unix (proc_net(5)).
const LISTENS: &str = "00010000";

/// `None`: this node isolates no tasks.
pub(super) fn isolation(config: &Config) -> Option<Finding> {
    if !config.isolates() {
        return None;
    }
    if !can_isolate() {
        return Some(Finding::new("isolation", "the kernel has no mount_setattr").or(
            false,
            "lent tasks from other machines fail to start",
            "start Linux 5.12 or later, or set isolation = \"off\"",
        ));
    }
    let problems = config.path_problems();
    if !problems.is_empty() {
        return Some(Finding::new("isolation", problems.join("; ")).or(
            false,
            "isolated tasks may lack these paths",
            "check them in agent.toml",
        ));
    }
    let abi = landlock_abi();
    let table = fs::read_to_string("/proc/net/unix").unwrap_or_default();
    let is_open = |name: &&str| match name.starts_with('@') {
        true => abi < LANDLOCK_ABI_ABSTRACT_SOCKETS,
        false => {
            let real =
                Path::new(name).canonicalize().ok().filter(|real| config.shows_to_tasks(real));
            abi < LANDLOCK_ABI_SOCKET_FILES
                && real
                    .and_then(|real| real.metadata().ok())
                    .is_some_and(|it| it.mode() & 0o022 != 0)
        }
    };
    let open: Vec<_> = listening_sockets(&table).into_iter().filter(is_open).collect();
    let mut found = format!("namespaces, Landlock ABI {abi}");
    if !open.is_empty() {
        let more = if open.len() > MAX_NAMED_SOCKETS { " and more" } else { "" };
        found += &format!(
            "; tasks can reach {}{more}",
            open[..open.len().min(MAX_NAMED_SOCKETS)].join(", ")
        );
    }
    Some(Finding::new("isolation", found).or(
        abi >= LANDLOCK_ABI_SOCKET_FILES || config.is_strict() && open.is_empty(),
        "isolated tasks reach Unix sockets outside hidden paths, and before ABI 6 abstract ones",
        "set isolation = \"strict\", or add the directories of such sockets to hidden_paths",
    ))
}

/// `None`: the node is not one that only lends.
pub(super) fn strictness(config: &Config) -> Option<Finding> {
    let found = match config.is_strict() {
        true => "tasks see only system directories and the listed paths, and none runs as root",
        false => "off",
    };
    config.lend_only.then(|| {
        Finding::new("strict mode", found).or(
            config.is_strict(),
            "lent tasks can read what every account of this machine can, and an operator's can run as root",
            "set isolation = \"strict\" in agent.toml",
        )
    })
}

/// Their paths, and the names of abstract ones after an `@`.
fn listening_sockets(table: &str) -> BTreeSet<&str> {
    let name = |line| {
        let columns: Vec<_> = str::split_whitespace(line).collect();
        columns.get(7).copied().filter(|_| columns[3] == LISTENS)
    };
    table.lines().filter_map(name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::{UnixDatagram, UnixListener};

    #[test]
    fn only_sockets_that_listen_are_listed() {
        let dir = tempfile::tempdir().unwrap();
        let [listening, other] = ["db.sock", "log.sock"].map(|name| dir.path().join(name));
        let _sockets =
            (UnixListener::bind(&listening).unwrap(), UnixDatagram::bind(&other).unwrap());
        let table = fs::read_to_string("/proc/net/unix").unwrap();
        let found = listening_sockets(&table);
        assert_eq!(
            [listening, other].map(|path| found.contains(path.to_str().unwrap())),
            [true, false]
        );
    }
}
