//! Finds the results of a task, and copies them to this machine.

mod staging;

use std::path::{Component, Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use globset::GlobSet;
use headroom_archive::{Selection, Unpacker, make_writable, matches as is_result, move_tree};
use headroom_jobs::rows::{self, is_glob};
use headroom_proto::v1::{ResultRequest, StoredFile, Uri};
use headroom_server::{
    store::StoreError,
    transfer::{Content, with_fallback},
};
use ignore::WalkBuilder;

use self::staging::{Staging, while_writable};
use super::overwriting::Overwriting;
use crate::client::Client;
use crate::commands::cp;
use crate::exec_stream::Absent;
use crate::failure::Failure;
use crate::job_client;

const PARTIAL: &str = "partial";
const INCOMPLETE: &str = "it is incomplete";
const MAX_NAMED_PATHS: usize = 20;

/// A path that stays inside a sandbox, and inside the folder that it is copied to.
pub(crate) fn sandbox_path(text: &str) -> Result<String, String> {
    let path: PathBuf =
        Path::new(text).components().filter(|step| *step != Component::CurDir).collect();
    let is_inside = path.components().all(|step| matches!(step, Component::Normal(_)));
    match path.to_str().filter(|path| is_inside && !path.is_empty()) {
        Some(path) => Ok(path.to_owned()),
        None => Err("name a file or folder inside the task's working directory, by a relative path without `..`"
            .to_owned()),
    }
}

/// Has a node remove the copies of an input that a task has not changed, unless an output names them. A glob does not.
pub(crate) fn temporary(input: Uri, outputs: &[String]) -> Uri {
    Uri {
        temporary: true,
        keep: outputs.iter().filter(|it| !is_glob(it)).cloned().collect(),
        ..input
    }
}

/// The name for what an unsuccessful task has left at the path of a result.
pub(super) fn partial(path: &Path) -> PathBuf {
    path.with_added_extension(PARTIAL)
}

/// What an `--output` means for one task.
#[derive(Clone, Debug)]
pub(super) struct ResultPath {
    /// With the task's cells in place of its columns.
    pub(super) text: String,
    selection: Selection,
    /// The directory before the first wildcard, and what matches in it.
    glob: Option<(PathBuf, GlobSet)>,
}

/// An `--output` with the cells of a row in place of its columns.
pub(crate) fn path_for_row(output: &str, columns: &[String], row: &str) -> Result<String, String> {
    let text = rows::fill(output, columns, row);
    sandbox_path(&text).map_err(|why| format!("{text}: {why}"))
}

impl ResultPath {
    /// Wildcards in a cell are ordinary characters.
    pub(super) fn for_task(
        output: &str,
        columns: &[String],
        cells: &[String],
    ) -> Result<Self, String> {
        // The caller may not see the cells.
        let columns = if cells.is_empty() { &[] } else { columns };
        let row = cells.join(rows::SEPARATOR);
        let text = path_for_row(output, columns, &row)?;
        let mut selection = Selection { path: text.clone(), glob: String::new() };
        if is_glob(output) {
            selection.glob = sandbox_path(&rows::glob(output, columns, &row)).unwrap_or_default();
        }
        Ok(Self { text, glob: selection.pattern(), selection })
    }

    /// Whether this result may have files at or below a path of the sandbox.
    pub(super) fn overlaps(&self, path: &Path) -> bool {
        let base = self.glob.as_ref().map_or(Path::new(&self.text), |(base, _)| base);
        base.starts_with(path) || path.starts_with(base)
    }

    /// The paths below `root` that are this result, or would be without their ending `.partial`.
    pub(super) fn find(&self, root: &Path) -> Vec<PathBuf> {
        let Some((base, set)) = &self.glob else { return vec![self.text.clone().into()] };
        let mut found: Vec<PathBuf> = Vec::new();
        for entry in WalkBuilder::new(root.join(base)).standard_filters(false).build().flatten() {
            let Ok(path) = entry.path().strip_prefix(root) else { continue };
            let is_partial =
                !set.is_match(path) && path.extension().is_some_and(|it| it == PARTIAL);
            let path = if is_partial { path.with_extension("") } else { path.to_owned() };
            if is_result(set, &path)
                && !entry.path_is_symlink()
                && !found.last().is_some_and(|last| path.starts_with(last))
            {
                found.push(path);
            }
        }
        found
    }
}

/// Where a result is read.
#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    /// The IDs of the task and its framework, and the attempt unless the task cannot start again.
    Node((&'a str, &'a str), Option<&'a ResultRequest>),
    Store(&'a ResultRequest, &'a StoredFile),
}

/// What [`copy`] has brought to this machine.
pub(super) struct Copied {
    pub(super) copies: Vec<FileCopy>,
    /// What its node has said that it lacks. For a stored result, that is in the job's record.
    pub(super) lack: Option<String>,
    is_partial: bool,
}

#[derive(Clone)]
pub(super) struct FileCopy {
    pub(super) in_sandbox: PathBuf,
    pub(super) here: PathBuf,
}

impl Copied {
    /// Why it is not the whole result, in words.
    pub(super) fn shortfall(&self) -> Option<String> {
        if !self.is_partial {
            return self.lack.as_ref().map(|lack| format!("{INCOMPLETE}: {lack}"));
        }
        let paths =
            self.copies.iter().take(MAX_NAMED_PATHS).map(|copy| copy.here.to_string_lossy());
        let paths = paths.collect::<Vec<_>>().join(", ");
        Some(format!("the task has not succeeded; what it has left is in {paths}"))
    }
}

/// Calls `read` with the content of the file `id` of the store, which `request` names.
pub(super) async fn read_stored<T: Send + 'static>(
    client: &Client,
    request: &ResultRequest,
    id: &str,
    read: impl FnOnce(&mut dyn io::Read) -> io::Result<T> + Clone + Send + 'static,
) -> Result<T, Failure> {
    let action = "cannot read it from the store";
    let transfer = |direct| {
        let read = read.clone();
        async move {
            let mut jobs = client.jobs();
            let call = jobs.read_result(ResultRequest { direct, ..request.clone() });
            Content::of(&id.parse()?, call).await?.file()?.read_with(read).await
        }
    };
    let read = with_fallback(transfer).await.map_err(|error| match &error {
        StoreError::Call(status) => Failure::of_transfer(action, status.code(), error.to_string()),
        _ => Failure::Call { action, message: error.to_string() },
    });
    read?.map_err(|source| Failure::Io { action: "cannot write it", source })
}

/// A node serves the sandbox of a task's last attempt, and another one may have started since the request was made.
async fn check_is_last_attempt(client: &Client, request: &ResultRequest) -> Result<(), Failure> {
    let target = job_client::get(client, request.job.clone().unwrap_or_default()).await?;
    let last = target.task.as_ref().and_then(|task| task.attempts.last());
    if last.is_some_and(|last| last.start_id != request.start_id) {
        let message = "the task has started again during the copy; repeat the command".to_owned();
        return Err(Failure::Call { action: "its node cannot send it", message });
    }
    Ok(())
}

/// Copies a result to its path in the sandbox below `root`, with the ending `.partial` if `is_partial`.
/// Nothing changes there before all has arrived, and a folder there is merged.
pub(super) async fn copy(
    client: &Client,
    from: Source<'_>,
    result: &ResultPath,
    root: &Path,
    is_partial: bool,
    overwriting: Overwriting<'_>,
) -> Result<Copied, Failure> {
    let unwritable = |source| Failure::Io { action: "cannot write it", source };
    let target = |path: &Path, is_partial| {
        if is_partial { partial(&root.join(path)) } else { root.join(path) }
    };
    let source = result.glob.as_ref().map_or(Path::new(&result.text), |(base, _)| base);
    // A folder may be on another file system than its parent.
    let near = target(source, result.glob.is_none() && is_partial);
    let beside = Path::new(".").join(if result.glob.is_some() || near.is_dir() {
        &near
    } else {
        near.parent().unwrap_or(root)
    });
    let staging = Staging::near(&beside, root).map_err(unwritable)?;
    // The archive's paths begin with the last step of `source`.
    let above = source.parent().unwrap_or(source).to_owned();
    let (into, set) =
        (staging.path().join(&above), result.glob.as_ref().map(|(_, set)| set.clone()));
    fs::create_dir_all(&into).map_err(unwritable)?;
    let is_wanted = move |path: &Path| {
        set.as_ref().is_none_or(|set| above.join(path).ancestors().any(|it| is_result(set, it)))
    };
    let lack = match from {
        Source::Node(task, request) => {
            let source = source.to_string_lossy();
            let into = into.to_string_lossy();
            let fetched =
                cp::fetch(client, task, &source, Some(&result.selection), &into, is_wanted).await;
            if let Some(request) = request {
                check_is_last_attempt(client, request).await?;
            }
            match fetched {
                Err(failure) if result.glob.is_some() && is_absent(&failure) => {
                    return Err(absent());
                }
                fetched => fetched?,
            }
        }
        Source::Store(request, file) => {
            let into = staging.path().to_owned();
            let unpack =
                move |from: &mut dyn io::Read| Unpacker::new(&into).unpack(from, |_| Ok(true));
            read_stored(client, request, &file.id, unpack).await?;
            None
        }
    };
    let mut copies = Vec::new();
    let mut near_time = None;
    for path in result.find(staging.path()) {
        let to = target(&path, is_partial);
        // The node has chosen this path, and an earlier result may have put a link on it.
        if let Some(link) = to.ancestors().take_while(|it| *it != near).find(|it| it.is_symlink()) {
            return Err(unwritable(io::Error::other(format!("{} is a link", link.display()))));
        }
        let arrived = staging.path().join(&path);
        if to == near && arrived.is_dir() {
            near_time =
                Some(fs::metadata(&arrived).and_then(|it| it.modified()).map_err(unwritable)?);
        }
        overwriting.prepare(&arrived, &to, root).map_err(unwritable)?;
        install(&arrived, &to, root).map_err(unwritable)?;
        copies.push(FileCopy { in_sandbox: path, here: to });
    }
    // It may be inside the result, whose time changes when it goes.
    drop(staging);
    if let Some(time) = near_time {
        set_folder_time(&near, time).map_err(unwritable)?;
    }
    match lack {
        Some(message) if copies.is_empty() => Err(Failure::Call { action: INCOMPLETE, message }),
        None if copies.is_empty() => Err(absent()),
        lack => Ok(Copied { copies, lack, is_partial }),
    }
}

/// A result can be merged into another user's folder, whose time only that user can set.
fn set_folder_time(folder: &Path, time: SystemTime) -> io::Result<()> {
    match fs::File::open(folder).and_then(|folder| folder.set_modified(time)) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        set => set,
    }
}

pub(super) fn absent() -> Failure {
    Absent(io::Error::from(nix::Error::ENOENT).to_string()).into_failure("no file matches")
}

/// Whether [`copy`] has failed because the task has left nothing there.
pub(super) fn is_absent(failure: &Failure) -> bool {
    Absent::is_cause_of(failure)
}

/// Moves a result into place. Its parent may be a read-only folder of another result.
fn install(from: &Path, to: &Path, root: &Path) -> io::Result<()> {
    let Some(parent) = to.parent().filter(|parent| *parent != root) else { return merge(from, to) };
    fs::create_dir_all(parent)?;
    while_writable(parent, || merge(from, to))
}

/// A folder that exists keeps its mode, unless one of the two is read-only.
fn merge(from: &Path, to: &Path) -> io::Result<()> {
    let metadata = fs::symlink_metadata(from)?;
    if !(metadata.is_dir() && to.is_dir()) {
        return move_tree(from, to);
    }
    let is_read_only = make_writable(from)?.is_some();
    let was_read_only = make_writable(to)?.is_some();
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        let to = to.join(&name);
        // An earlier result may have put it there, to lead anywhere.
        if to.is_symlink() {
            fs::remove_file(&to)?;
        }
        merge(&from.join(name), &to)?;
    }
    set_folder_time(to, metadata.modified()?)?;
    if is_read_only || was_read_only {
        fs::set_permissions(to, metadata.permissions())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_output_stays_inside_the_sandbox() {
        assert_eq!(sandbox_path("./out//a.csv").as_deref(), Ok("out/a.csv"));
        assert!(
            ["", ".", "/etc/passwd", "../x", "a/../../x"]
                .iter()
                .all(|path| sandbox_path(path).is_err())
        );
        assert!(ResultPath::for_task("{name}/x", &["name".into()], &["..".into()]).is_err());
    }

    #[test]
    fn a_cell_in_a_glob_matches_only_itself() {
        let cells = ["ab", r"a\b", "a*", "a?", "[a]b", "{a,c}b"];
        let root = tempfile::tempdir().unwrap();
        for cell in cells {
            fs::write(root.path().join(format!("{cell}-1.csv")), "").unwrap();
        }
        for cell in cells {
            let result =
                ResultPath::for_task("{name}-*.csv", &["name".into()], &[cell.into()]).unwrap();
            assert_eq!(result.find(root.path()), [PathBuf::from(format!("{cell}-1.csv"))]);
        }
    }
}
