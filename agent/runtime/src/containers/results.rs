//! Tells the declared results in a sandbox from its scratch files.
//!
//! The list of results is written before the task starts, outside of its reach, and is removed after its sandbox. If a
//! power cut has damaged the list, all files count as results.

use super::{ContainerSpec, Layout};
use crate::containers::docker;
use crate::containers::output_files::STREAMS;
use headroom_agent_core::glob;
use headroom_agent_fetcher::thinned;
use headroom_archive::{Listing, Root, Selection};
use headroom_linux::{safe_path, xattr};
use std::{
    ffi::{CStr, OsStr},
    fs::{self, File},
    io,
    os::{fd::AsRawFd as _, unix::fs::OpenOptionsExt as _},
    path::{Component, Path, PathBuf},
    time::SystemTime,
};

/// A directory that is nested more deeply on the way to a result stays whole.
const MAX_DEPTH: usize = 16;
/// With more paths behind the links of its results, a sandbox stays whole.
const MAX_LINKED_PATHS: usize = 1_000;
/// Of a sandbox: the directory of its task's image that has the sandbox's files. A task that changes it gains nothing.
pub const WORKING_DIR_ATTRIBUTE: &CStr = c"user.headroom.workdir";

impl Layout {
    pub(crate) fn declare_results(&self, spec: &ContainerSpec) -> io::Result<()> {
        self.declare_checkpoint(spec)?;
        if spec.results().is_empty() && !spec.uris.iter().any(|uri| uri.temporary) {
            return Ok(());
        }
        fs::write(self.result_list(&spec.id), serde_json::to_vec(spec.results())?)
    }

    /// Its results, and its checkpoint until the store has that. `None`: nobody knows which of its files matter.
    pub fn kept_paths(&self, id: &str) -> Option<Vec<PathBuf>> {
        let mut kept = self.declared_results(id);
        if let Some(directory) = self.unsaved_checkpoint(id) {
            kept.get_or_insert_default().push(directory);
        }
        kept
    }

    /// Lets a task's results go at their age, or when the disk is below its floor. `count`: how many of them the store has.
    pub fn mark_stored(&self, id: &str, count: usize) {
        if self.declared_results(id).is_some_and(|declared| declared.len() <= count) {
            let _ = fs::rename(self.result_list(id), self.stored_result_list(id));
        }
    }

    /// Results that the store has not taken stay for as long as the allocator asks for them.
    pub fn note_results_wanted(&self, id: &str) {
        let _ =
            File::open(self.result_list(id)).and_then(|list| list.set_modified(SystemTime::now()));
    }

    /// When they were declared or last asked for. `None`: the store has them, or the task has none.
    pub(crate) fn unsent_results_wanted_at(&self, id: &str) -> Option<SystemTime> {
        fs::metadata(self.result_list(id)).and_then(|list| list.modified()).ok()
    }

    pub fn has_stored_results(&self, id: &str) -> bool {
        self.stored_result_list(id).exists()
    }

    /// `None`: the container's task has neither results nor temporary inputs.
    fn declared_results(&self, id: &str) -> Option<Vec<PathBuf>> {
        // In the order of the rename.
        let read = fs::read(self.result_list(id)).or_else(|error| match error.kind() {
            io::ErrorKind::NotFound => fs::read(self.stored_result_list(id)),
            _ => Err(error),
        });
        match read {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            read => Some(
                serde_json::from_slice(&read.unwrap_or_default())
                    .unwrap_or_else(|_| vec![".".into()]),
            ),
        }
    }

    /// Opens a sandbox for packing, with each path at which its task may have seen it.
    pub fn archive_root(&self, sandbox: &Path) -> io::Result<Root> {
        let dir = self.open_sandbox(sandbox)?;
        let id = sandbox.file_name().unwrap_or_default().to_string_lossy();
        let home = self.short_way(&id);
        let mut aliases = vec![sandbox.to_owned(), home, docker::SANDBOX.into()];
        aliases.extend(fs::read_link(safe_path::of(&dir)));
        aliases.extend(xattr::read(&safe_path::of(&dir), WORKING_DIR_ATTRIBUTE).map(PathBuf::from));
        Ok(Root::of_sandbox(dir, aliases).with_temporary_dirs(self.temporary_dirs(&id)))
    }

    /// The other paths of a sandbox that the links in these results lead to.
    pub(crate) fn linked_paths(&self, sandbox: &Path, results: &[PathBuf]) -> Vec<PathBuf> {
        let mut linked = Vec::new();
        for result in results {
            let selection = Selection::of_pattern(&result.to_string_lossy());
            if let Ok(root) = self.archive_root(sandbox)
                && let Ok(listing) = Listing::of_result(&root, &selection)
            {
                linked.extend(listing.into_linked_sources());
            }
        }
        if linked.len() > MAX_LINKED_PATHS { vec![PathBuf::new()] } else { linked }
    }

    /// Calls `remove` for everything in a sandbox but these results, which may be patterns, what their links lead to,
    /// and the task's output. The sandbox keeps its age.
    pub fn remove_scratch(
        &self,
        sandbox: &Path,
        results: &[PathBuf],
        remove: fn(&Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let plain: Vec<_> = results.iter().map(|path| simplified(path)).collect();
        let mut kept = Vec::from_iter(plain.iter().map(PathBuf::as_path));
        let dir = open_dir(sandbox)?;
        // Each scan comes here again, and need not search the results for links then.
        let refuse = |_: &Path| Err(io::ErrorKind::DirectoryNotEmpty.into());
        let has_scratch = remove_others(&dir, &kept, is_output, refuse).is_err();
        // Such as `best.pt`, which leads to one of many checkpoints.
        if !has_scratch || has_link(&dir, &kept)? {
            return Ok(());
        }
        let linked: Vec<_> =
            self.linked_paths(sandbox, results).iter().map(|path| simplified(path)).collect();
        kept.extend(linked.iter().map(PathBuf::as_path));
        let exited = dir.metadata()?.modified()?;
        let removed = remove_others(&dir, &kept, is_output, remove);
        if dir.metadata()?.modified()? != exited {
            dir.set_modified(exited)?;
        }
        removed
    }
}

/// The beginning of a pattern that can be compared name by name, which `**` and `{a,b}` cannot. All below it stays.
fn simplified(pattern: &Path) -> PathBuf {
    let steps = pattern.components().filter(|step| matches!(step, Component::Normal(_)));
    let is_simple = |step: &Component<'_>| {
        let name = step.as_os_str().to_string_lossy();
        name != "**" && !name.contains('{')
    };
    steps.take_while(is_simple).take(MAX_DEPTH).collect()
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
            let modified = || inner.metadata().and_then(|it| it.modified()).ok();
            let before = modified();
            removed = removed.and(remove_others(&inner, &below, |_| false, remove));
            if modified() != before {
                thinned::mark(&inner);
            }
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

/// Whether this entry of a sandbox has the task's stdout or stderr.
pub fn is_output(name: &OsStr) -> bool {
    let name = name.to_str().unwrap_or_default();
    let (stream, number) = name.split_once('.').unwrap_or((name, "0"));
    STREAMS.contains(&stream) && number.parse::<u32>().is_ok()
}
