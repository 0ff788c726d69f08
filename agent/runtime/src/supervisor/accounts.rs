//! Adds a task's user to the `/etc/passwd` and `/etc/group` that it sees. Java, Hadoop and `ssh` fail without a name.

use crate::containers::{ContainerSpec, SupervisorSpec};
use headroom_server::private_variables::TICKET_VARIABLE;
use nix::unistd::{Gid, Uid, User};
use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

const USERS: &str = "/etc/passwd";
const GROUPS: &str = "/etc/group";
/// A worker of a Python executor makes this directory, because what it writes to its sandbox goes back to its caller.
const WORKER_HOME: &str = ".headroom-home";

/// Both files, each with the account's line.
pub(super) fn lines(
    name: &str,
    (uid, gid): (Uid, Gid),
    launch: &SupervisorSpec,
) -> [(&'static str, String); 2] {
    let home = home(launch);
    let home = home.display();
    [
        (USERS, format!("{name}:x:{uid}:{gid}::{home}:/bin/sh\n")),
        (GROUPS, format!("{name}:x:{gid}:\n")),
    ]
}

fn home(launch: &SupervisorSpec) -> PathBuf {
    let spec = &launch.spec;
    let sandbox = launch.home.as_ref().unwrap_or(&launch.sandbox);
    match spec.env.get("HOME").filter(|home| !home.contains([':', '\n'])) {
        Some(home) => home.into(),
        None if !spec.env.contains_key(TICKET_VARIABLE) => sandbox.clone(),
        None if spec.hides_node() => Path::new("/tmp").join(WORKER_HOME),
        None => sandbox.join(WORKER_HOME),
    }
}

/// Of two lines with one number, the first counts. The user's name has to win, but a group keeps its own.
pub(super) fn add(path: &str, line: &str, text: &str) -> String {
    if path == USERS {
        format!("{line}{text}")
    } else {
        format!("{}\n{line}", text.trim_end()).trim_start().to_owned()
    }
}

/// Whether the task's isolation hides the home of its account, and it has no other.
fn lacks_home(spec: &ContainerSpec) -> bool {
    let Some(isolation) = &spec.isolation else { return false };
    let Some(home) = &isolation.account_home else { return false };
    isolation.granted_home.is_none() && isolation.visibility().hiding(home).is_some()
}

/// Writes the files into `dir`, if the task is of a person who has no account on the node, or if it cannot see the
/// home of its account.
pub(super) fn write(dir: &Path, launch: &mut SupervisorSpec, ids: (Uid, Gid)) -> io::Result<()> {
    let lines = match &launch.spec.account_name {
        Some(name) => Vec::from(lines(name, ids, launch)),
        None if launch.spec.image.is_none() && lacks_home(&launch.spec) => {
            let account = User::from_uid(ids.0)?;
            let both = account.into_iter().flat_map(|account| lines(&account.name, ids, launch));
            both.filter(|(path, _)| *path == USERS).collect()
        }
        None => Vec::new(),
    };
    for (path, line) in lines {
        let own = dir.join(path.trim_start_matches("/etc/"));
        fs::write(&own, add(path, &line, &fs::read_to_string(path)?))?;
        fs::set_permissions(&own, Permissions::from_mode(0o644))?;
        launch.spec.replaced_files.insert(path, own);
    }
    Ok(())
}
