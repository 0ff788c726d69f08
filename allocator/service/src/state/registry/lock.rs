//! `<state_dir>/lock`: held by the one allocator that may write the registry beside it.
//!
//! It also tells how many commits that registry has seen, and its epoch, so that a copy which was
//! restored, or a file that damage has set back, is noticed. The note is not synced: after a crash
//! it may lag behind.

use super::RegistryError;
use headroom_server::ownership::open_flags;
use std::{
    fs::{File, Permissions, TryLockError},
    io::{self, Read},
    os::unix::fs::{FileExt, OpenOptionsExt as _, PermissionsExt as _},
    path::Path,
};

/// Only the allocator's user opens the file.
pub(super) const PRIVATE: u32 = 0o600;

/// What the lock's file says of the registry beside it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Noted {
    /// There was no such file: no allocator has worked in this directory.
    Nothing,
    /// The last holder has ended before it noted a commit.
    Unknown,
    /// So many commits were made, the last one in this epoch.
    Commits(u64, u32),
}

/// Held for as long as this lives.
#[derive(Debug)]
pub(super) struct Lock {
    file: File,
    /// What the last holder noted.
    pub(super) noted: Noted,
}

impl Lock {
    pub(super) fn take(directory: &Path) -> Result<Self, RegistryError> {
        let fail = |source| directory_error(directory, source);
        let path = directory.join("lock");
        let is_new = !path.exists();
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false).mode(PRIVATE);
        let mut file = options.custom_flags(open_flags(directory)).open(path).map_err(fail)?;
        // Whoever can open it can lock it, and keep the allocator from starting.
        file.set_permissions(Permissions::from_mode(PRIVATE)).map_err(fail)?;
        let locked = file.try_lock();
        let mut text = String::new();
        // For messages only: the lock does not depend on the text.
        let _ = (&mut file).take(64).read_to_string(&mut text);
        let mut words = text.split_whitespace();
        let process = words.next().map(str::to_owned);
        match locked {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let holder = process.map(|id| format!(" (process {id})")).unwrap_or_default();
                return Err(RegistryError::InUse { path: directory.to_owned(), holder });
            }
            Err(TryLockError::Error(source)) => return Err(fail(source)),
        }
        let mut numbers = words.map_while(|word| word.parse::<u64>().ok());
        let noted = match (numbers.next(), numbers.next()) {
            (Some(commits), Some(epoch)) => {
                Noted::Commits(commits, u32::try_from(epoch).unwrap_or(0))
            }
            _ if is_new => Noted::Nothing,
            _ => Noted::Unknown,
        };
        // For the message that a second allocator gets.
        let _ = file.write_all_at(holder().as_bytes(), 0);
        Ok(Self { file, noted })
    }

    /// Notes the registry's commits and epoch.
    pub(super) fn note(&self, commits: u64, epoch: u32) {
        let text = format!("{}{commits:020} {epoch:010}\n", holder());
        let _ = self.file.write_all_at(text.as_bytes(), 0);
    }
}

/// Of one length, so that an older text never shows behind it.
fn holder() -> String {
    format!("{:<11}", std::process::id())
}

pub(super) fn directory_error(path: &Path, source: io::Error) -> RegistryError {
    match source.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            RegistryError::Full { path: path.to_owned() }
        }
        _ => RegistryError::Directory { path: path.to_owned(), source },
    }
}
