//! The users of this machine, as its databases know them.

use nix::unistd::{Gid, Uid, User, getgrouplist};
use std::{ffi::CString, fs, os::unix::fs::MetadataExt as _, path::Path};

/// The number of a user that is named by name or number. The agent looks up a task's user in the
/// same way.
#[must_use]
pub fn uid_of(name: &str) -> Option<u32> {
    let named = || User::from_name(name).ok().flatten().map(|user| user.uid.as_raw());
    name.parse().ok().or_else(named)
}

/// The name of a user, or the number if the machine knows no name.
#[must_use]
pub fn name_of(uid: u32) -> String {
    let user = User::from_uid(Uid::from_raw(uid)).ok().flatten();
    user.map_or_else(|| uid.to_string(), |user| user.name)
}

/// Whether a user may write to a file, such as the socket of a daemon, by its owner, group and
/// mode.
#[must_use]
pub fn may_write(uid: u32, path: &Path) -> bool {
    let Ok(file) = fs::metadata(path) else { return false };
    let (mode, gid) = (file.mode(), Gid::from_raw(file.gid()));
    match uid {
        0 => true,
        uid if uid == file.uid() => mode & 0o200 != 0,
        uid if groups_of(uid).contains(&gid) => mode & 0o020 != 0,
        _ => mode & 0o002 != 0,
    }
}

fn groups_of(uid: u32) -> Vec<Gid> {
    let user = User::from_uid(Uid::from_raw(uid)).ok().flatten();
    let groups = user.and_then(|user| {
        let name = CString::new(user.name).ok()?;
        getgrouplist(&name, user.gid).ok()
    });
    groups.unwrap_or_default()
}

/// Whether the account is one of a service: below `UID_MIN` of login.defs(5), or among systemd's dynamic users.
#[must_use]
pub const fn is_system_account(uid: u32) -> bool {
    matches!(uid, ..1_000 | 61_184..=65_519)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn a_user_is_a_number_however_it_is_written() {
        for name in ["0", "+0", "00", "root"] {
            assert_eq!(uid_of(name), Some(0), "{name}");
        }
        assert_eq!(uid_of("no such user"), None);
        assert_eq!((name_of(0).as_str(), name_of(54_321).as_str()), ("root", "54321"));
    }

    #[test]
    fn only_whom_the_mode_lets_may_write() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let may = |mode: u32, uid| {
            let mode = fs::Permissions::from_mode(mode);
            fs::set_permissions(file.path(), mode).expect("permissions");
            may_write(uid, file.path())
        };
        assert!(may(0o600, 0) && may(0o666, 54_321));
        assert!(!may(0o660, 54_321) && !may_write(0, Path::new("/no/such/file")));
    }
}
