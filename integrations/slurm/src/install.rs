//! `headroom slurm install`: links with the names of Slurm's commands.

use crate::COMMANDS;
use std::{
    env, fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

#[derive(Debug, thiserror::Error)]
pub enum InstallError {
    #[error("{} exists and is not Headroom's, so nothing was changed; name another directory", .0.display())]
    Taken(PathBuf),
    #[error(
        "{} is another Slurm's, so nothing was changed; name a directory of its own for Headroom's commands, and put \
         it first on the PATH only where you want them",
        .0.display()
    )]
    OtherSlurm(PathBuf),
    #[error("HOME is not set; name a directory")]
    NoHome,
    #[error("cannot create {}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
}

#[derive(Debug)]
pub struct Installed {
    pub directory: PathBuf,
    pub is_on_path: bool,
    /// A command of another Slurm on the PATH.
    pub other_slurm: Option<PathBuf>,
}

/// Also a link to a `headroom` that has moved since.
fn is_ours(path: &Path, binary: &Path) -> bool {
    fs::read_link(path).is_ok_and(|target| target.ends_with("headroom"))
        || path.canonicalize().is_ok_and(|it| it == binary)
}

/// Links to `binary` in `directory`, or else in `~/.local/bin`.
///
/// # Errors
/// A name is taken, or another Slurm would be hidden unasked. Nothing has changed then.
pub fn install(binary: &Path, directory: Option<&Path>) -> Result<Installed, InstallError> {
    let home = || env::var_os("HOME").map(|home| Path::new(&home).join(".local/bin"));
    let dir = directory.map(Path::to_owned).or_else(home).ok_or(InstallError::NoHome)?;
    let foreign = |dir: &Path| {
        COMMANDS
            .iter()
            .map(|name| dir.join(name))
            .find(|it| it.symlink_metadata().is_ok() && !is_ours(it, binary))
    };
    let path: Vec<_> = env::split_paths(&env::var_os("PATH").unwrap_or_default()).collect();
    let other_slurm = path.iter().find_map(|dir| foreign(dir));
    match (foreign(&dir), &other_slurm) {
        (Some(taken), _) => return Err(InstallError::Taken(taken)),
        (None, Some(other)) if directory.is_none() => {
            return Err(InstallError::OtherSlurm(other.clone()));
        }
        _ => {}
    }
    let failed = |path: &Path| {
        let path = path.to_owned();
        move |source| InstallError::Io { path, source }
    };
    let directory =
        fs::create_dir_all(&dir).and_then(|()| dir.canonicalize()).map_err(failed(&dir))?;
    for link in COMMANDS.map(|name| directory.join(name)) {
        if link.canonicalize().ok().as_deref() != Some(binary) {
            // If an earlier link stays, the next call says so.
            let _ = fs::remove_file(&link);
            symlink(binary, &link).map_err(failed(&link))?;
        }
    }
    let is_on_path = path.iter().any(|it| it.canonicalize().is_ok_and(|it| it == directory));
    Ok(Installed { directory, is_on_path, other_slurm })
}
