//! Proves to the agent that `headroom run --here` was typed on its node.
//!
//! The allocator can't tell: a task from elsewhere could call it from this node. So the command keeps a
//! secret in the node's `/var/tmp`, which isolated tasks don't see, and passes it in the task's environment.

use nix::unistd::Uid;
use std::{
    fs::OpenOptions,
    io::{self, Read as _, Write as _},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};
use uuid::{Uuid, fmt::Simple};

/// Carries the secret to the agent, which removes it.
pub const VARIABLE: &str = "HEADROOM_LOCAL_PROOF";
const DIR: &str = "/var/tmp";

/// The secret of this process's user, which is created at the first use.
///
/// # Errors
/// The file can't be created, or is somebody else's.
pub fn own() -> io::Result<String> {
    read_or_create(&path(Path::new(DIR), Uid::effective()))
}

/// Whether the launcher has a login on this node as `uid`, or as root, who may run tasks as anybody.
pub(super) fn is_valid(proof: &str, uid: Uid) -> bool {
    let is_of = |uid| read(&path(Path::new(DIR), uid), uid).is_ok_and(|secret| secret == proof);
    is_of(uid) || is_of(Uid::from_raw(0))
}

fn path(dir: &Path, uid: Uid) -> PathBuf {
    dir.join(format!(".headroom-local-proof-{uid}"))
}

fn read_or_create(path: &Path) -> io::Result<String> {
    read(path, Uid::effective()).or_else(|_| {
        let secret = Uuid::new_v4().simple().to_string();
        // A link appears whole or not at all, and the first of several commands wins.
        let new = path.with_extension(Uuid::new_v4().simple().to_string());
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&new)?;
        let written = file.write_all(secret.as_bytes()).and_then(|()| file.sync_all());
        let _ = written.and_then(|()| std::fs::hard_link(&new, path));
        std::fs::remove_file(new)?;
        read(path, Uid::effective())
    })
}

/// Anybody may have put anything at `path`.
fn read(path: &Path, owner: Uid) -> io::Result<String> {
    let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK;
    let mut file = OpenOptions::new().read(true).custom_flags(flags).open(path)?;
    let found = file.metadata()?;
    let is_private = found.uid() == owner.as_raw() && found.mode() & 0o077 == 0;
    if !(found.is_file() && is_private && found.len() == Simple::LENGTH as u64) {
        let path = path.display();
        return Err(io::Error::other(format!("{path} was not written by this user; remove it")));
    }
    let mut secret = [0; Simple::LENGTH];
    file.read_exact(&mut secret)?;
    Ok(String::from_utf8_lossy(&secret).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, os::unix::fs::PermissionsExt as _};

    #[test]
    fn only_a_private_file_of_the_user_is_a_proof() {
        let (dir, uid) = (tempfile::tempdir().expect("a directory"), Uid::effective());
        let file = path(dir.path(), uid);
        let secret = read_or_create(&file).expect("a secret");
        assert_eq!(read_or_create(&file).expect("the same"), secret);
        assert_eq!(fs::read_dir(dir.path()).expect("the directory").count(), 1);
        assert!(read(&file, Uid::from_raw(uid.as_raw() + 1)).is_err());
        let link = dir.path().join("link");
        std::os::unix::fs::symlink(&file, &link).expect("a link");
        assert!(read(&link, uid).is_err());
        fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).expect("permissions");
        assert!(read(&file, uid).is_err());
    }
}
