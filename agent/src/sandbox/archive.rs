//! Files and folders as tar archives, for `headroom cp` at both its ends.

use std::{
    fs::{self, File, Metadata},
    io::{self, Read as _, Write},
    path::Path,
};
use tar::{Builder, Header};

/// Packs `path` under `name`. Links in a folder stay links; sockets and devices are left out.
///
/// # Errors
/// A file can't be read; the error names it.
pub fn pack(path: &Path, name: &Path, into: impl Write) -> io::Result<()> {
    let mut archive = Builder::new(into);
    let mut waiting = vec![(path.to_owned(), name.to_owned(), fs::metadata(path))];
    while let Some((path, name, data)) = waiting.pop() {
        let added = data.and_then(|data| {
            add(&mut archive, &path, &name, &data)?;
            for entry in
                data.is_dir().then(|| fs::read_dir(&path)).transpose()?.into_iter().flatten()
            {
                let entry = entry?;
                waiting.push((entry.path(), name.join(entry.file_name()), entry.metadata()));
            }
            Ok(())
        });
        added.map_err(|error| {
            io::Error::new(error.kind(), format!("{}: {error}", path.display()))
        })?;
    }
    archive.into_inner()?.flush()
}

fn add(
    archive: &mut Builder<impl Write>,
    path: &Path,
    name: &Path,
    data: &Metadata,
) -> io::Result<()> {
    let mut header = Header::new_gnu();
    header.set_metadata(data);
    if data.is_symlink() {
        archive.append_link(&mut header, name, fs::read_link(path)?)
    } else if data.is_dir() {
        archive.append_data(&mut header, name, io::empty())
    } else if data.is_file() {
        // The task may write to it meanwhile, and the header has its length.
        let content = File::open(path)?.chain(io::repeat(0)).take(data.len());
        archive.append_data(&mut header, name, content)
    } else {
        Ok(())
    }
}
