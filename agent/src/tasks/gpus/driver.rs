//! The files of NVIDIA's driver that an image needs. `nvidia-ctk cdi generate` lists them in a file of the Container
//! Device Interface (CDI).
//!
//! That also names programs to run as root in the image. They are not run: the links that they would make are mounted.

use headroom_agent_runtime::containers::{DRIVER_LIBRARIES, ImageMount};
use serde::Deserialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    fs, io,
    path::{Path, PathBuf},
};
use thiserror::Error;

/// A later one replaces an earlier one.
const DIRECTORIES: [&str; 2] = ["/etc/cdi", "/var/run/cdi"];
const KIND: &str = "nvidia.com/gpu";
const MAX_FILES: usize = 1_024;

#[derive(Debug, Error)]
#[error("the node's GPU driver cannot be added to its image: {}: {problem}; its operator has to run `nvidia-ctk cdi generate` again", .path.display())]
pub(in crate::tasks) struct DriverError {
    path: PathBuf,
    problem: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Specification {
    kind: String,
    #[serde(default)]
    container_edits: Edits,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Edits {
    mounts: Vec<Mount>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Mount {
    host_path: PathBuf,
    container_path: PathBuf,
}

fn failed(path: &Path, problem: impl Display) -> DriverError {
    DriverError { path: path.to_owned(), problem: problem.to_string() }
}

/// Empty: the node has no such list.
pub(in crate::tasks) fn files() -> Result<Vec<ImageMount>, DriverError> {
    let paths = DIRECTORIES.iter().rev().flat_map(|dir| entries(Path::new(dir)));
    for path in paths.filter(|path| path.extension().is_some_and(|it| it == "yaml" || it == "json"))
    {
        let text = fs::read_to_string(&path).map_err(|error| failed(&path, error))?;
        // The files of other devices are none of our business, also if they are damaged.
        if !text.contains(KIND) {
            continue;
        }
        let found: Specification =
            serde_saphyr::from_str(&text).map_err(|error| failed(&path, error))?;
        if found.kind == KIND {
            let files = with_links(found.container_edits.mounts)?;
            return if files.len() > MAX_FILES {
                Err(failed(&path, "it has too many files"))
            } else {
                Ok(files)
            };
        }
    }
    Ok(Vec::new())
}

fn entries(dir: &Path) -> BTreeSet<PathBuf> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

/// Programs load a library by the name of a link, such as `libcuda.so.1`, which the node has beside it.
fn with_links(mounts: Vec<Mount>) -> Result<Vec<ImageMount>, DriverError> {
    let mut sources = BTreeMap::new();
    let mut libraries = BTreeMap::new();
    for Mount { host_path, container_path } in mounts {
        let is_library = host_path.to_string_lossy().contains(".so");
        let source = match fs::canonicalize(&host_path) {
            // The sockets of its daemons come and go.
            Err(error) if error.kind() == io::ErrorKind::NotFound && !is_library => continue,
            found => found.map_err(|error| failed(&host_path, error))?,
        };
        if is_library {
            libraries.insert(source.clone(), container_path.with_file_name(""));
        }
        sources.insert(container_path, source);
    }
    let dirs: BTreeSet<_> = libraries.keys().filter_map(|library| library.parent()).collect();
    for path in dirs.into_iter().flat_map(entries) {
        let Some(name) = path.file_name().filter(|name| name.to_string_lossy().contains(".so"))
        else {
            continue;
        };
        let Some((source, dir)) =
            fs::canonicalize(&path).ok().and_then(|it| libraries.get_key_value(&it))
        else {
            continue;
        };
        for dir in [dir, Path::new(DRIVER_LIBRARIES)] {
            sources.entry(dir.join(name)).or_insert_with(|| source.clone());
        }
    }
    Ok(sources
        .into_iter()
        .map(|(target, source)| ImageMount { source, target, read_only: true })
        .collect())
}
