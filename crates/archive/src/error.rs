//! The reasons why files cannot be packed.

use std::{
    io,
    path::{Path, PathBuf},
};
use thiserror::Error;

#[derive(Debug, Error)]
pub enum PackError {
    #[error("{} leads out of the sandbox", .0.display())]
    Outside(PathBuf),
    #[error("{} belongs to another user than the task's, and is not readable for all", .0.display())]
    Foreign(PathBuf),
    #[error("{} is not a directory", .0.display())]
    NoDirectory(PathBuf),
    #[error("with {} it has more than {files} files, or more than {levels} levels of directories", path.display())]
    TooMany { path: PathBuf, files: usize, levels: usize },
    #[error("{} is still being written", .0.display())]
    Busy(PathBuf),
    #[error("{} is open for writing and cannot be copied: {}; close it between saves", .0.display(), .1)]
    Copy(PathBuf, io::Error),
    #[error("cannot read {}: {}", .0.display(), .1)]
    Read(PathBuf, io::Error),
}

impl PackError {
    pub(super) fn reading(path: &Path) -> impl Fn(io::Error) -> Self {
        move |error| Self::Read(path.to_owned(), error)
    }

    pub fn is_temporary(&self) -> bool {
        match self {
            Self::Busy(_) | Self::Copy(..) => true,
            Self::Read(_, error) => !matches!(
                error.kind(),
                io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidFilename
            ),
            _ => false,
        }
    }
}

impl From<PackError> for io::Error {
    fn from(error: PackError) -> Self {
        Self::other(error)
    }
}
