//! Which files make the project, and what it is called, by the rules of Docker Compose.

use super::{
    error::{Error, Problem},
    load::{self, PROJECT_NAME, Set},
    node::normal,
    reader::{ReadFile, Reader},
    variables::Variables,
};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// The names that Docker Compose looks for. The first one wins.
const FILES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
/// One of these changes what the found file says.
const OVERRIDES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

/// What to read, and with what.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// Later files change what earlier ones say. Paths in them start at the first one. Without any,
    /// `COMPOSE_FILE` names them, or they are looked for in `directory` and above.
    pub files: &'a [PathBuf],
    /// The caller's directory, where relative paths of the result start, too. The project may take
    /// its name from it.
    pub directory: &'a Path,
    /// The project's name, whatever files and variables say.
    pub name: Option<&'a str>,
    /// Read in place of `.env`.
    pub env_files: &'a [PathBuf],
    pub profiles: &'a [String],
    /// The services to select. Their profiles are active.
    pub services: &'a [String],
    pub environment: &'a BTreeMap<String, String>,
    /// Refuse keys that nothing reads.
    pub strict: bool,
    pub read: ReadFile<'a>,
}

impl<'a> Request<'a> {
    /// The project of a directory, without any option.
    #[must_use]
    pub fn new(
        directory: &'a Path,
        environment: &'a BTreeMap<String, String>,
        read: ReadFile<'a>,
    ) -> Self {
        let (files, env_files, profiles, services) = Default::default();
        let (name, strict) = (None, false);
        Self { files, directory, name, env_files, profiles, services, environment, strict, read }
    }

    pub(super) fn reader(&self) -> Reader<'a> {
        let home = self.environment.get("HOME").map(PathBuf::from);
        let (blank, texts) = Default::default();
        Reader { read: self.read, blank, home, files: 0, texts }
    }
}

/// The files of the project, and its variables.
pub(super) fn files(
    request: &Request<'_>,
    reader: &Reader<'_>,
    warnings: &mut Vec<String>,
) -> Result<Set, Error> {
    let env_files = match request.env_files {
        [] => split(request.environment, "COMPOSE_ENV_FILES", ","),
        named => named.to_vec(),
    };
    let folder = |files: &[PathBuf]| {
        files.first().and_then(|file| file.parent()).unwrap_or(Path::new("")).to_owned()
    };
    let mut variables = reader.dot_env(&folder(request.files), request.environment, &env_files)?;
    let mut files = request.files.to_vec();
    if files.is_empty() {
        let separator = variables.get("COMPOSE_PATH_SEPARATOR").filter(|text| !text.is_empty());
        files = split(&variables, "COMPOSE_FILE", separator.map_or(":", String::as_str));
    }
    if files.is_empty() {
        files = search(request.directory, reader, warnings)?;
    }
    let directory = folder(&files);
    if env_files.is_empty() && directory != folder(request.files) {
        variables = reader.dot_env(&directory, &variables, &[])?;
    }
    Ok(Set { files, directory, variables })
}

fn split(variables: &Variables, name: &str, separator: &str) -> Vec<PathBuf> {
    let parts = variables.get(name).into_iter().flat_map(|list| list.split(separator));
    parts.filter(|part| !part.is_empty()).map(PathBuf::from).collect()
}

/// The files of the nearest directory that has some.
fn search(
    directory: &Path,
    reader: &Reader<'_>,
    warnings: &mut Vec<String>,
) -> Result<Vec<PathBuf>, Error> {
    for folder in [Path::new("")].into_iter().chain(directory.ancestors().skip(1)) {
        if let Some(file) = first(folder, &FILES, reader, warnings)? {
            let more = first(folder, &OVERRIDES, reader, warnings)?;
            return Ok([file].into_iter().chain(more).collect());
        }
    }
    Err(Error { file: FILES[0].to_owned(), line: None, fault: Problem::NoFile })
}

fn first(
    folder: &Path,
    names: &[&str],
    reader: &Reader<'_>,
    warnings: &mut Vec<String>,
) -> Result<Option<PathBuf>, Error> {
    let mut found: Option<PathBuf> = None;
    for file in names.iter().map(|name| folder.join(name)) {
        match (&found, reader.optional(&file)?) {
            (_, None) => {}
            (None, Some(_)) => found = Some(file),
            (Some(used), Some(_)) => {
                warnings.push(format!("using {}, and not {}", used.display(), file.display()));
            }
        }
    }
    Ok(found)
}

/// The project's name, and how the file writes it if that differs.
pub(super) fn name(
    request: &Request<'_>,
    reader: &mut Reader<'_>,
    set: &Set,
) -> Result<(String, Option<String>), Error> {
    let given = request.name.into_iter().chain(set.variables.get(PROJECT_NAME).map(String::as_str));
    if let Some(name) = given.into_iter().find(|name| !name.is_empty()) {
        return Ok((name.to_owned(), None));
    }
    let written = load::name(reader, set)?.filter(|name| !name.is_empty());
    let name = match written.as_deref().map(normal_name).filter(|name| !name.is_empty()) {
        Some(name) => name,
        None => directory_name(&request.directory.join(&set.directory)),
    };
    if name.is_empty() {
        let file = set.files.first().map(|file| file.display().to_string()).unwrap_or_default();
        return Err(Error { file, line: None, fault: Problem::NoName });
    }
    let written = written.filter(|written| *written != name);
    Ok((name, written))
}

fn directory_name(directory: &Path) -> String {
    normal_name(&normal(directory).file_name().unwrap_or_default().to_string_lossy())
}

/// Without the characters that a project's name cannot have.
fn normal_name(name: &str) -> String {
    let mut name = name.to_lowercase();
    name.retain(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
    name.trim_start_matches(['_', '-']).to_owned()
}
