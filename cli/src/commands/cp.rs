//! `headroom cp`: copies a file or folder to or from a task.

use std::fs;
use std::io::{self, BufWriter, Read};
use std::path::{Component, Path, PathBuf};

use clap::Args;
use headroom_archive::{Listing, RESULT_PREFIX, Selection, Unpacker, move_tree};
use headroom_linux::removal::remove_tree;
use headroom_proto::v1::{exec_input::Input, exec_start::Action};
use tokio::task::spawn_blocking;

use crate::client::Client;
use crate::exec_stream::{ExecStream, PIECE_BYTES};
use crate::exit;
use crate::failure::Failure;
use crate::{job_client, render::table};

const ACTION: &str = "cannot copy that";

type Filter<'a> = &'a dyn Fn(&Path) -> bool;

/// Copy a file or directory to or from a running or finished task
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  headroom cp train-1:model.bin .           from the task's sandbox
  headroom cp train-1: results              all of its sandbox
  headroom cp nginx.conf shop-web-1:/etc/nginx/

A path is relative to the task's sandbox. An absolute one is in its running Docker container.")]
pub(crate) struct CpArgs {
    /// Source: TASK:PATH or a local path
    #[arg(value_name = "FROM")]
    from: String,
    /// Destination: a local path or TASK:PATH. An existing directory receives the copy; `-` prints a file
    #[arg(value_name = "TO")]
    to: String,
    /// Framework ID, if several frameworks have a task of that name
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,
}

pub(crate) async fn cp(args: &CpArgs, client: &Client) -> Result<(), Failure> {
    let ids = async |name| job_client::task_ids(client, name, args.framework.as_deref()).await;
    let sides = match (in_task(&args.from), in_task(&args.to)) {
        (None, None) => (in_task_of_user(&args.from), in_task_of_user(&args.to)),
        sides => sides,
    };
    match sides {
        (Some((task, path)), None) => {
            let (task, framework) = ids(task).await?;
            match fetch(client, (&task, &framework), path, None, &args.to, |_| true).await? {
                Some(message) => Err(Failure::Call { action: "the copy is incomplete", message }),
                None => Ok(()),
            }
        }
        (None, Some((task, path))) => {
            let (task, framework) = ids(task).await?;
            send(client, (&task, &framework), &args.from, path).await
        }
        _ => Err(Failure::Usage(
            "write one of the two as TASK:PATH; a path of this machine with a colon begins with ./"
                .into(),
        )),
    }
}

/// The task and the path of `TASK:PATH`.
fn in_task(word: &str) -> Option<(&str, &str)> {
    word.split_once(':').filter(|(task, _)| !task.is_empty() && !task.contains('/'))
}

/// The same for `USER/TASK:PATH`, which looks like a local path, and so counts only if neither side names a task.
fn in_task_of_user(word: &str) -> Option<(&str, &str)> {
    word.split_once(':').filter(|(task, _)| !task.is_empty() && !task.starts_with(['.', '/']))
}

/// Without needless dots and slashes, and never empty.
fn tidy(path: &Path) -> PathBuf {
    let tidy: PathBuf = path.components().filter(|step| *step != Component::CurDir).collect();
    if tidy.as_os_str().is_empty() { ".".into() } else { tidy }
}

fn text(path: &Path) -> String {
    tidy(path).to_string_lossy().into_owned()
}

/// `result`: the output at or below `from` that is meant. `is_wanted` gets the path of each entry of the archive.
/// Returns what the node says that the copy lacks.
pub(crate) async fn fetch(
    client: &Client,
    task: (&str, &str),
    from: &str,
    result: Option<&Selection>,
    to: &str,
    is_wanted: impl Fn(&Path) -> bool + Send + 'static,
) -> Result<Option<String>, Failure> {
    let local = |source| Failure::Io { action: ACTION, source };
    let prefix = if result.is_some() { RESULT_PREFIX } else { "" };
    let path = format!("{prefix}{}", text(from.as_ref()));
    let exec = ExecStream::open(client, task, Action::Pack(path)).await?;
    if let Some(result) = result {
        let request = serde_json::to_vec(result).map_err(|error| local(error.into()))?;
        exec.input().send(Input::Data(request)).await;
        exec.input().send(Input::Closed(true)).await;
    }
    let (reader, writer) = io::pipe().map_err(local)?;
    let (name, to) = (tidy(from.as_ref()).file_name().map(PathBuf::from), to.to_owned());
    let unpacked = spawn_blocking(move || receive(reader, name.as_deref(), &to, &is_wanted));
    let sent = finish(exec, writer).await;
    let unpacked = unpacked.await.map_err(io::Error::other).flatten().map_err(local);
    // Whichever side has failed first has made the other one fail.
    match sent {
        Err(failure) if failure.is_closed_pipe() => unpacked.map(|()| None),
        sent => sent.and_then(|lack| unpacked.map(|()| lack)),
    }
}

/// Unpacks an archive of `name`, or without one of a folder's content.
fn receive(
    mut from: impl Read,
    name: Option<&Path>,
    to: &str,
    is_wanted: Filter<'_>,
) -> io::Result<()> {
    let place = Path::new(to);
    match name {
        _ if to == "-" => print(&mut from)?,
        Some(name) if !place.is_dir() && !to.ends_with('/') => {
            // Nothing has the name before it is whole.
            let beside = place.with_file_name(format!(".headroom-cp-{}", std::process::id()));
            let moved = unpack(&mut from, Some(name), &beside, is_wanted)
                .and_then(|()| move_tree(&beside.join(name), place));
            let _ = remove_tree(&beside);
            moved?;
        }
        _ => unpack(&mut from, name, place, is_wanted)?,
    }
    io::copy(&mut from, &mut io::sink()).map(drop)
}

/// Writes the only file of an archive to standard output.
fn print(from: impl Read) -> io::Result<()> {
    for entry in tar::Archive::new(from).entries()? {
        let mut entry = entry?;
        if !entry.header().entry_type().is_file() {
            return Err(io::Error::other("`-` takes one file, not a folder"));
        }
        io::copy(&mut entry, &mut io::stdout().lock())?;
    }
    Ok(())
}

fn unpack(
    from: impl Read,
    name: Option<&Path>,
    folder: &Path,
    is_wanted: Filter<'_>,
) -> io::Result<()> {
    Unpacker::new(folder).unpack(from, |path| {
        // A node must not write what nobody has asked it for.
        if name.is_some_and(|name| !path.starts_with(name)) {
            return Err(io::Error::other("the node has sent another file"));
        }
        Ok(is_wanted(&tidy(path)))
    })
}

async fn send(client: &Client, task: (&str, &str), from: &str, to: &str) -> Result<(), Failure> {
    let local = |source| Failure::Call { action: ACTION, message: format!("{from}: {source}") };
    let (source, target) = (PathBuf::from(from), tidy(to.as_ref()));
    fs::metadata(&source).map_err(local)?;
    let asked = ExecStream::open(client, task, Action::IsFolder(text(&target))).await?;
    let is_folder = asked.finish(io::sink(), io::sink()).await? == exit::OK || to.ends_with('/');
    let (folder, name) = match (target.parent(), target.file_name()) {
        (Some(folder), Some(name)) if !is_folder => (folder, name),
        _ => (&*target, source.file_name().unwrap_or(".".as_ref())),
    };
    let exec = ExecStream::open(client, task, Action::Unpack(text(folder))).await?;
    let (input, name) = (exec.input(), PathBuf::from(name));
    let packed = spawn_blocking(move || {
        Listing::of_local_copy(&source, &name)?
            .pack(BufWriter::with_capacity(PIECE_BYTES, input.clone()))?;
        input.close()
    });
    let mut received = std::pin::pin!(finish(exec, io::sink()));
    tokio::select! {
        received = &mut received => received.map(drop),
        packed = packed => match packed.map_err(io::Error::other).flatten() {
            Err(source) if source.kind() != io::ErrorKind::BrokenPipe => Err(Failure::Io { action: ACTION, source }),
            _ => received.await.map(drop),
        },
    }
}

/// Returns the standard error of a helper that has succeeded, if it has any.
pub(crate) async fn finish(
    exec: ExecStream,
    out: impl io::Write,
) -> Result<Option<String>, Failure> {
    let mut text = Vec::new();
    let exit_code = exec.finish(out, &mut text).await?;
    let text = String::from_utf8_lossy(&text);
    if exit_code == exit::OK {
        return Ok((!text.is_empty()).then(|| table::clean(text.trim())));
    }
    Err(Failure::Call {
        action: ACTION,
        message: text.trim().trim_start_matches("headroom: ").to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_writes_only_what_it_was_asked_for() {
        let dir = tempfile::tempdir().expect("a directory");
        let (file, mut packed) = (dir.path().join("file"), Vec::new());
        fs::write(&file, "content").expect("a file");
        let listing = Listing::of_local_copy(&file, Path::new(".bashrc")).expect("listed");
        listing.pack(&mut packed).expect("packed");
        let to = dir.path().to_string_lossy();
        assert!(receive(&packed[..], Some(Path::new("result")), &to, &|_| true).is_err());
        assert!(!dir.path().join(".bashrc").exists());
        receive(&packed[..], Some(Path::new(".bashrc")), &format!("{to}/copy"), &|_| true)
            .expect("unpacked");
        assert_eq!(fs::read_to_string(dir.path().join("copy")).expect("a copy"), "content");
    }

    #[test]
    fn paths_of_this_machine_may_have_colons() {
        assert_eq!(in_task("web:a:b"), Some(("web", "a:b")));
        assert_eq!(in_task_of_user("ann/web:a"), Some(("ann/web", "a")));
        assert_eq!(in_task_of_user("./a:b"), None);
        assert_eq!((in_task("./a:b"), in_task(":a"), in_task("a")), (None, None, None));
    }
}
