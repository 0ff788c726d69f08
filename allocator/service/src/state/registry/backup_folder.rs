//! The folder beside a backup that has the files of the store. The backup's first line names it, so that it is found
//! after the backup was renamed or compressed.
//!
//! The client adds that name, so it is not part of the allocator's checksum. Each file is checked by its own hash.

use super::export::GZIP;
use flate2::read::MultiGzDecoder;
use serde::Deserialize;
use std::{
    fs::{self, File},
    io::{self, BufRead as _, BufReader, Read},
    path::{Path, PathBuf},
};

const MAX_HEAD_BYTES: u64 = 4 << 10;

#[derive(Debug)]
pub struct BackupFolder {
    /// It may not exist.
    pub path: PathBuf,
    /// The backup was made without the files, on purpose.
    pub is_left_out: bool,
}

#[derive(Deserialize)]
struct Head {
    /// Tells a backup from other JSON.
    #[serde(rename = "complete_since")]
    _complete_since: u32,
    /// Empty: the files were left out.
    files: Option<String>,
}

/// Where the files of a new backup go.
pub(super) fn default_path(backup: &Path) -> PathBuf {
    backup.with_added_extension("files")
}

/// Adds the folder's name to the first line of an encoded registry.
pub(super) fn with_name(copy: &[u8], backup: &Path, has_files: bool) -> Vec<u8> {
    let folder = if has_files { default_path(backup) } else { PathBuf::new() };
    let name = serde_json::json!(folder.file_name().unwrap_or_default().to_string_lossy());
    let Some(end) = copy.windows(2).position(|pair| pair == b"}\n") else { return copy.to_vec() };
    [&copy[..end], format!(",\"files\":{name}").as_bytes(), &copy[end..]].concat()
}

fn head(backup: &Path) -> io::Result<Head> {
    let mut file = BufReader::new(File::open(backup)?);
    let is_compressed = file.fill_buf()?.starts_with(&GZIP);
    let text: Box<dyn Read> =
        if is_compressed { Box::new(MultiGzDecoder::new(file)) } else { Box::new(file) };
    let mut line = String::new();
    BufReader::new(text.take(MAX_HEAD_BYTES)).read_line(&mut line)?;
    Ok(serde_json::from_str(&line)?)
}

impl BackupFolder {
    /// A folder that was renamed along with the backup comes before the recorded one.
    ///
    /// # Errors
    /// The file is no backup.
    pub fn of(backup: &Path) -> io::Result<Self> {
        let name = head(backup)?.files;
        let is_left_out = name.as_deref() == Some("");
        let recorded =
            name.and_then(|name| Some(backup.with_file_name(Path::new(&name).file_name()?)));
        let is_compressed = backup.extension().is_some_and(|ending| ending == "gz");
        let other_form = if is_compressed {
            backup.with_extension("")
        } else {
            backup.with_added_extension("gz")
        };
        let beside = [default_path(backup), default_path(&other_form)];
        let path = beside.into_iter().find(|path| path.is_dir()).or(recorded);
        Ok(Self { path: path.unwrap_or_else(|| default_path(backup)), is_left_out })
    }
}

/// The other backups whose files are in this one's folder, as after a rotation.
///
/// # Errors
/// The backup's directory cannot be read.
pub fn others_in_folder_of(backup: &Path) -> io::Result<Vec<PathBuf>> {
    let backup = std::path::absolute(backup)?;
    let folder = default_path(&backup);
    // Compressed or encrypted with a tool that Headroom cannot read. Nobody knows which files it needs.
    let stem = backup.file_prefix().unwrap_or_default().as_encoded_bytes();
    let is_opaque = |path: &Path| {
        let endings = ["xz", "bz2", "zst", "lz4", "zip", "7z", "gpg", "age"];
        path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(stem))
            && path.extension().is_some_and(|own| endings.iter().any(|ending| own == *ending))
    };
    let mut others = Vec::new();
    for entry in fs::read_dir(backup.parent().unwrap_or(&backup))? {
        let path = entry?.path();
        if path != backup
            && path.is_file()
            && (is_opaque(&path) || BackupFolder::of(&path).is_ok_and(|it| it.path == folder))
        {
            others.push(path);
        }
    }
    Ok(others)
}
