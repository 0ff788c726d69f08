//! Adds a task's user to the `/etc/passwd` and `/etc/group` that it sees. Java, Hadoop and `ssh` fail without a name.

use crate::runtime::containers::SupervisorSpec;
use nix::unistd::{Gid, Uid};
use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::PermissionsExt as _,
    path::Path,
};

const USERS: &str = "/etc/passwd";
const GROUPS: &str = "/etc/group";

/// Both files, each with the account's line.
pub(super) fn lines(
    name: &str,
    (uid, gid): (Uid, Gid),
    launch: &SupervisorSpec,
) -> [(&'static str, String); 2] {
    let home = launch.spec.env.get("HOME").filter(|home| !home.contains([':', '\n']));
    let home = home.map(Path::new).or(launch.home.as_deref()).unwrap_or(&launch.sandbox).display();
    [
        (USERS, format!("{name}:x:{uid}:{gid}::{home}:/bin/sh\n")),
        (GROUPS, format!("{name}:x:{gid}:\n")),
    ]
}

/// Of two lines with one number, the first counts. The user's name has to win, but a group keeps its own.
pub(super) fn add(path: &str, line: &str, text: &str) -> String {
    if path == USERS {
        format!("{line}{text}")
    } else {
        format!("{}\n{line}", text.trim_end()).trim_start().to_owned()
    }
}

/// Writes the files into `dir`, if the task is a process of a person who has no account on the node.
pub(super) fn write(dir: &Path, launch: &mut SupervisorSpec, ids: (Uid, Gid)) -> io::Result<()> {
    let Some(name) = &launch.spec.account_name else { return Ok(()) };
    for (path, line) in lines(name, ids, launch) {
        let own = dir.join(path.trim_start_matches("/etc/"));
        fs::write(&own, add(path, &line, &fs::read_to_string(path)?))?;
        fs::set_permissions(&own, Permissions::from_mode(0o644))?;
        launch.spec.replaced_files.insert(path, own);
    }
    Ok(())
}
