//! Tells the declared results in a sandbox from its scratch files.
//!
//! The list of results is written before the task starts, outside of its reach, and is removed after its sandbox. If a
//! power cut has damaged the list, all files count as results.

use super::{ContainerSpec, Layout};
use crate::runtime::outputs::STREAMS;
use headroom_agent_core::glob;
use std::{
    ffi::OsStr,
    fs::{self, File},
    io,
    os::{fd::AsRawFd as _, unix::fs::OpenOptionsExt as _},
    path::{Component, Path, PathBuf},
};

/// A directory that is nested more deeply on the way to a result stays whole.
const MAX_DEPTH: usize = 16;

impl Layout {
    pub(super) fn declare_results(&self, spec: &ContainerSpec) -> io::Result<()> {
        if spec.results().is_empty() && !spec.uris.iter().any(|uri| uri.temporary) {
            return Ok(());
        }
        fs::write(self.result_list(&spec.id), serde_json::to_vec(spec.results())?)
    }

    /// `None`: the container's task has neither results nor temporary inputs.
    pub(crate) fn declared_results(&self, id: &str) -> Option<Vec<PathBuf>> {
        match fs::read(self.result_list(id)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            read => Some(
                serde_json::from_slice(&read.unwrap_or_default())
                    .unwrap_or_else(|_| vec![".".into()]),
            ),
        }
    }
}

/// Calls `remove` for everything in a sandbox but these results, which may be patterns, and the task's output. The sandbox keeps its age.
pub(crate) fn remove_scratch(
    sandbox: &Path,
    results: &[PathBuf],
    remove: fn(&Path) -> io::Result<()>,
) -> io::Result<()> {
    let plain = |path: &PathBuf| {
        path.components()
            .filter(|step| matches!(step, Component::Normal(_)))
            .take(MAX_DEPTH)
            .collect()
    };
    let results: Vec<PathBuf> = results.iter().map(plain).collect();
    let results = Vec::from_iter(results.iter().map(PathBuf::as_path));
    let dir = open_dir(sandbox)?;
    // Such as `best.pt`, which leads to one of many checkpoints.
    if has_link(&dir, &results)? {
        return Ok(());
    }
    let exited = dir.metadata()?.modified()?;
    let removed = remove_others(&dir, &results, is_output, remove);
    if dir.metadata()?.modified()? != exited {
        dir.set_modified(exited)?;
    }
    removed
}

fn remove_others(
    dir: &File,
    results: &[&Path],
    stays: fn(&OsStr) -> bool,
    remove: fn(&Path) -> io::Result<()>,
) -> io::Result<()> {
    if results.contains(&Path::new("")) {
        return Ok(());
    }
    let mut removed = Ok(());
    for entry in entries(dir)? {
        let below = below(results, &entry);
        let is_file = entry.file_type().is_ok_and(|kind| kind.is_file());
        let is_needed = if is_file { below.contains(&Path::new("")) } else { !below.is_empty() };
        if !is_needed && !stays(&entry.file_name()) {
            removed = removed.and(remove(&entry.path()));
        } else if let Ok(inner) = open_dir(&entry.path()) {
            removed = removed.and(remove_others(&inner, &below, |_| false, remove));
        }
    }
    removed
}

/// Whether a result, or a directory on the way to one, is a link.
fn has_link(dir: &File, results: &[&Path]) -> io::Result<bool> {
    if results.iter().all(|path| path.as_os_str().is_empty()) {
        return Ok(false);
    }
    for entry in entries(dir)? {
        let below = below(results, &entry);
        if !below.is_empty()
            && (entry.file_type()?.is_symlink()
                || open_dir(&entry.path()).map_or(Ok(false), |inner| has_link(&inner, &below))?)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// By the descriptor, because the task's user can replace any name in the sandbox by a link.
fn entries(dir: &File) -> io::Result<impl Iterator<Item = fs::DirEntry>> {
    Ok(fs::read_dir(format!("/proc/self/fd/{}", dir.as_raw_fd()))?.flatten())
}

/// The rest of each result whose first step matches this entry.
fn below<'a>(results: &[&'a Path], entry: &fs::DirEntry) -> Vec<&'a Path> {
    let name = entry.file_name();
    let rest = |path: &&'a Path| {
        let mut steps = path.iter();
        glob::matches(&steps.next()?.to_string_lossy(), &name.to_string_lossy())
            .then_some(steps.as_path())
    };
    results.iter().filter_map(rest).collect()
}

fn open_dir(path: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags(libc::O_DIRECTORY | libc::O_NOFOLLOW).open(path)
}

fn is_output(name: &OsStr) -> bool {
    let name = name.to_str().unwrap_or_default();
    let (stream, number) = name.split_once('.').unwrap_or((name, "0"));
    STREAMS.contains(&stream) && number.parse::<u32>().is_ok()
}
