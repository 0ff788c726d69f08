//! Opens the files of a trace: plain, compressed (.xz, .gz), in an archive (.tar, .tar.xz, .tar.gz,
//! .zip) or in a folder.

use super::TraceError;
use std::{
    fs::File,
    io::{self, BufReader, Read},
    path::{Path, PathBuf},
};
use zip::{ZipArchive, result::ZipError};

const BUFFER_BYTES: usize = 1 << 18;
/// Compressed files that are not read.
const PACKED: [&str; 7] = ["zst", "bz2", "tbz2", "lz4", "7z", "rar", "zip"];

/// Opens a file and decompresses it according to its extension.
pub(crate) fn open(path: &Path) -> Result<BufReader<Box<dyn Read>>, TraceError> {
    let file = File::open(path).map_err(|source| unreadable(path, source))?;
    let file = BufReader::with_capacity(BUFFER_BYTES, file);
    let ending = path.extension().and_then(|ending| ending.to_str());
    if let Some(ending) = ending.filter(|ending| PACKED.contains(ending)) {
        let what =
            format!("a .{ending} file is not read here; unpack it first, or pack it as .xz or .gz");
        return Err(TraceError::File { file: path.display().to_string(), what });
    }
    let content: Box<dyn Read> = match ending {
        Some("xz") => Box::new(lzma_rust2::XzReader::new(file, true)),
        Some("gz" | "tgz") => Box::new(flate2::bufread::MultiGzDecoder::new(file)),
        _ => Box::new(file),
    };
    Ok(BufReader::with_capacity(BUFFER_BYTES, content))
}

/// Passes each file of an archive or folder to `on_file`, with its name. Files of a folder are sorted
/// by name.
pub(crate) fn each_member(
    path: &Path,
    mut on_file: impl FnMut(&str, &mut dyn Read) -> Result<(), TraceError>,
) -> Result<(), TraceError> {
    if path.is_dir() {
        for file in files_below(path)? {
            let name = file.strip_prefix(path).unwrap_or(&file).display().to_string();
            on_file(&name, &mut open(&file)?)?;
        }
        return Ok(());
    }
    if path.extension().is_some_and(|ending| ending == "zip") {
        return each_in_zip(path, on_file);
    }
    let mut archive = tar::Archive::new(open(path)?);
    for entry in archive.entries().map_err(|source| unreadable(path, source))? {
        let mut entry = entry.map_err(|source| unreadable(path, source))?;
        if !entry.header().entry_type().is_file() {
            continue;
        }
        let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        on_file(&name, &mut entry)?;
    }
    Ok(())
}

fn each_in_zip(
    path: &Path,
    mut on_file: impl FnMut(&str, &mut dyn Read) -> Result<(), TraceError>,
) -> Result<(), TraceError> {
    let file = File::open(path).map_err(|source| unreadable(path, source))?;
    let error = |error: ZipError| unreadable(path, io::Error::other(error));
    let mut archive = ZipArchive::new(BufReader::new(file)).map_err(error)?;
    for at in 0..archive.len() {
        let mut entry = archive.by_index(at).map_err(error)?;
        if entry.is_file() {
            let name = entry.name().map_err(error)?.into_owned();
            on_file(&name, &mut entry)?;
        }
    }
    Ok(())
}

fn files_below(folder: &Path) -> Result<Vec<PathBuf>, TraceError> {
    let (mut folders, mut files) = (vec![folder.to_path_buf()], Vec::new());
    while let Some(folder) = folders.pop() {
        for entry in folder.read_dir().map_err(|source| unreadable(&folder, source))? {
            let entry = entry.map_err(|source| unreadable(&folder, source))?;
            let kind = entry.file_type().map_err(|source| unreadable(&entry.path(), source))?;
            // Symbolic links are skipped, because they could form a cycle.
            if kind.is_dir() {
                folders.push(entry.path());
            } else if kind.is_file() {
                files.push(entry.path());
            }
        }
    }
    files.sort();
    Ok(files)
}

fn unreadable(path: &Path, source: io::Error) -> TraceError {
    TraceError::Read { file: path.display().to_string(), lines: 0, source }
}
