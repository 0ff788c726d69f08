//! The files that a daemon's directory had before the first `headroom up`. `headroom down` leaves them alone.

use std::{
    ffi::{OsStr, OsString},
    fs, io,
    os::unix::ffi::OsStrExt as _,
    path::Path,
};

/// Has their names, separated by slashes.
pub(crate) const LIST: &str = ".before-headroom";

/// Does nothing once a daemon has run in `dir`.
pub(crate) fn record(dir: &Path) -> io::Result<()> {
    if !dir.is_dir() || dir.join("lock").exists() {
        return Ok(());
    }
    let names =
        fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
    if !names.is_empty() {
        fs::write(dir.join(LIST), names.join(OsStr::new("/")).as_bytes())?;
        fs::File::open(dir.join(LIST))?.sync_all()?;
    }
    Ok(())
}

pub(crate) fn read(dir: &Path) -> io::Result<Vec<OsString>> {
    match fs::read(dir.join(LIST)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        list => Ok(list?
            .split(|byte| *byte == b'/')
            .map(|name| OsStr::from_bytes(name).to_owned())
            .collect()),
    }
}
