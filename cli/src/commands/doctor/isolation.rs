//! What the kernel lacks for isolating lent tasks, and what the node's settings leave open to them.

use super::Finding;
use headroom_agent::config::Config;
use headroom_agent_runtime::supervisor::{
    LANDLOCK_ABI_ABSTRACT_SOCKETS, LANDLOCK_ABI_SOCKET_FILES, can_isolate, landlock_abi,
};
use std::{collections::BTreeSet, fs, os::unix::fs::MetadataExt as _, path::Path};

const MAX_NAMED_SOCKETS: usize = 8;
const MAX_NAMED_DIRS: usize = 30;
/// Tasks have their own, the list names them in other words, or no job misses them.
const NOT_NAMED: [&str; 6] = ["/boot", "/dev", "/etc", "/lost+found", "/run", "/tmp"];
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
            "the node lends nothing to other people",
            "start Linux 5.12 or later, or set isolation = \"off\"",
        ));
    }
    let settings = config.isolation_settings();
    let problems = settings.path_problems();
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
                Path::new(name).canonicalize().ok().filter(|real| settings.shows_to_tasks(real));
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
        open.is_empty(),
        "isolated tasks can connect to these Unix sockets",
        "add their directories to hidden_paths; abstract sockets, whose names begin with @, need Linux 6.12",
    ))
}

/// What isolated tasks lack of this node. `None`: it isolates none.
pub(super) fn hidden_files(config: &Config) -> Option<Finding> {
    let entries = |dir: &str| {
        let entries = fs::read_dir(dir).into_iter().flatten().flatten();
        let dirs = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        dirs.map(|entry| entry.path()).collect::<BTreeSet<_>>()
    };
    let top =
        entries("/").into_iter().filter(|dir| !NOT_NAMED.iter().any(|it| dir == Path::new(it)));
    let settings = config.isolation_settings();
    let hidden = entries("/opt").into_iter().chain(top).filter(|dir| !settings.shows_to_tasks(dir));
    let hidden: Vec<_> = hidden.take(MAX_NAMED_DIRS).map(|dir| dir.display().to_string()).collect();
    let listed = config.readable_paths.iter().chain(&config.writable_paths);
    let listed: String = listed.map(|path| format!(", {}", path.display())).collect();
    let found = format!(
        "isolated tasks see only system files{listed}; they do not see {}; \
         `readable_paths = [\"DIRECTORY\"]` in agent.toml shows more",
        hidden.join(", ")
    );
    config.isolates().then(|| Finding::new("hidden files", found))
}

/// `None`: the node is not one that only lends.
pub(super) fn accounts(config: &Config) -> Option<Finding> {
    let access = config.access();
    let kinds = [
        ("root", access.check_user(Some("0"))),
        ("system accounts", access.check_user(Some("1"))),
        ("Docker", access.check_docker()),
    ];
    let refused: Vec<_> =
        kinds.iter().filter(|(_, check)| check.is_err()).map(|(kind, _)| *kind).collect();
    let found = match refused[..] {
        [] => "tasks can run as root, as system accounts and in Docker".to_owned(),
        _ => format!("closed to tasks: {}", refused.join(", ")),
    };
    config.lend_only.then(|| Finding::new("accounts", found))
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
