//! Makes one tree of a project's files, with all that they extend and include.

use super::{
    error::{Error, Problem},
    extends,
    fields::check_keys,
    forms,
    merge::{Level, merge},
    node::{Map, Node, Place, Source, Value},
    reader::{MAX_CHAIN, Reader},
    scalar,
    variables::Variables,
};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

pub(super) const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";

/// Files that count as one, as several `-f` do.
pub(super) struct Set {
    pub(super) files: Vec<PathBuf>,
    /// Relative paths start here.
    pub(super) directory: PathBuf,
    pub(super) variables: Variables,
}

/// The merged tree of a set. `including` are the files that lead to it.
pub(super) fn load(
    reader: &mut Reader<'_>,
    set: &Set,
    including: &[PathBuf],
) -> Result<Node, Error> {
    let name = set.files.first().cloned().unwrap_or_default();
    let source = Arc::new(Source { name, directory: set.directory.clone(), home: None });
    let mut whole = Node::new(Value::Null, &Place { source, line: 1 });
    for file in &set.files {
        let mut tree = reader.parse(file, &set.directory)?;
        reader.replace(&mut tree, &set.variables)?;
        check_version(&tree)?;
        let tree = extends::apply(reader, tree, &set.variables)?;
        whole = merge(whole, tree, Level::File, "this file")?;
    }
    let Value::Map(map) = &mut whole.value else { return Ok(whole) };
    let Some(entries) = map.remove("include") else { return Ok(whole) };
    let chain = [including, &set.files].concat();
    let mut included = Node::new(Value::Null, &whole.place);
    for entry in entries.into_list("include")? {
        let tree = include(reader, entry, &set.variables, &chain)?;
        included = merge(included, tree, Level::File, "include")?;
    }
    merge(included, whole, Level::File, "include")
}

/// The tree of one entry of `include`.
fn include(
    reader: &mut Reader<'_>,
    entry: Node,
    known: &Variables,
    chain: &[PathBuf],
) -> Result<Node, Error> {
    let place = entry.place.clone();
    let mut entry = match entry.value {
        Value::Text { .. } => Map::from([("path".to_owned(), entry)]),
        _ => entry.into_map("include")?,
    };
    check_keys(&entry, "include.", &["path", "env_file", "project_directory"])?;
    let mut paths = |key: &str| {
        let list = entry.remove(key).map(forms::items).map(|list| list.into_list(key));
        let paths = list.transpose()?.unwrap_or_default().into_iter();
        let paths = paths.map(|path| Ok(place.resolve(&path.into_text(key)?)));
        paths.collect::<Result<Vec<_>, Error>>()
    };
    let (files, env_files) = (paths("path")?, paths("env_file")?);
    let directory = paths("project_directory")?.into_iter().next();
    if chain.len() > MAX_CHAIN || files.iter().any(|file| chain.contains(file)) {
        return Err(place.error(Problem::Endless("`include`")));
    }
    let parent = || files.first().and_then(|file| file.parent()).unwrap_or(Path::new(""));
    let directory = directory.unwrap_or_else(|| parent().to_owned());
    let variables = reader.dot_env(&directory, known, &env_files)?;
    load(reader, &Set { files, directory, variables }, chain)
}

/// The name that the last of the files says. Others can use it as a variable.
pub(super) fn name(reader: &mut Reader<'_>, set: &Set) -> Result<Option<String>, Error> {
    let mut name = None;
    for file in &set.files {
        if let Value::Map(mut map) = reader.parse(file, &set.directory)?.value {
            name = map.remove("name").or(name);
        }
    }
    let Some(mut name) = name else { return Ok(None) };
    reader.replace(&mut name, &set.variables)?;
    name.into_text("name").map(Some)
}

/// `version: 3.8` is a number, which other readers refuse too.
fn check_version(tree: &Node) -> Result<(), Error> {
    let Value::Map(map) = &tree.value else { return Ok(()) };
    match map.get("version") {
        Some(version) if scalar::is_number(version) => {
            Err(version.wrong("version", "it in quotes, or leave it out"))
        }
        _ => Ok(()),
    }
}
