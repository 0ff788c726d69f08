//! Reads single files for a project: trees, and variables.

use super::{
    env_file,
    error::{Error, Problem},
    node::{Node, Source},
    variables::{Replacer, Variables},
    yaml,
};
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    io::{
        self,
        ErrorKind::{IsADirectory, NotFound},
    },
    path::{Path, PathBuf},
    sync::Arc,
};

/// Files may include files, and services extend services: this many in a row.
pub(super) const MAX_CHAIN: usize = 32;
/// A few files that include each other can stand for billions.
const MAX_FILES: usize = 10_000;

/// Reads a file for the caller.
pub type ReadFile<'a> = &'a dyn Fn(&Path) -> io::Result<String>;

pub(super) struct Reader<'a> {
    pub(super) read: ReadFile<'a>,
    /// Variables that were used and have no value.
    pub(super) blank: RefCell<BTreeSet<String>>,
    /// What `~` stands for.
    pub(super) home: Option<PathBuf>,
    /// The number of files that were read, at most [`MAX_FILES`].
    pub(super) files: usize,
    /// A file can be a pipe, which gives its text only once.
    pub(super) texts: BTreeMap<PathBuf, String>,
}

impl Reader<'_> {
    /// The tree of a file, with its variables still in it.
    pub(super) fn parse(&mut self, file: &Path, directory: &Path) -> Result<Node, Error> {
        self.files += 1;
        if self.files > MAX_FILES {
            let fault = Problem::TooLarge { what: "files", limit: MAX_FILES };
            return Err(Error { file: file.display().to_string(), line: None, fault });
        }
        if !self.texts.contains_key(file) {
            let text = (self.read)(file).map_err(|error| unreadable(file, &error))?;
            self.texts.insert(file.to_owned(), text);
        }
        let source = Source {
            name: file.to_owned(),
            directory: directory.to_owned(),
            home: self.home.clone(),
        };
        yaml::parse(&self.texts[file], &Arc::new(source))
    }

    pub(super) fn replace(&mut self, tree: &mut Node, known: &Variables) -> Result<(), Error> {
        let value_of = |name: &str| known.get(name).cloned();
        Replacer { value_of: &value_of, blank: self.blank.get_mut() }.tree(tree)
    }

    /// The caller's variables, and those that `.env` or the files in its place add.
    pub(super) fn dot_env(
        &self,
        directory: &Path,
        outside: &Variables,
        files: &[PathBuf],
    ) -> Result<Variables, Error> {
        let value_of = |name: &str| outside.get(name).cloned();
        let mut known = Variables::new();
        if files.is_empty() {
            self.env_file(&directory.join(".env"), &value_of, &mut known)?;
        }
        for file in files {
            if !self.env_file(file, &value_of, &mut known)? {
                return Err(unreadable(file, &NotFound.into()));
            }
        }
        known.extend(outside.clone());
        Ok(known)
    }

    /// Adds the variables of a file to `known`. Returns whether there is such a file.
    pub(super) fn env_file(
        &self,
        file: &Path,
        outside: env_file::Outside<'_>,
        known: &mut Variables,
    ) -> Result<bool, Error> {
        let Some(text) = self.optional(file)? else { return Ok(false) };
        let error =
            |(line, fault)| Error { file: file.display().to_string(), line: Some(line), fault };
        env_file::parse(&text, outside, known, &mut self.blank.borrow_mut()).map_err(error)?;
        Ok(true)
    }

    /// The text of a file; `None` if there is no such file.
    pub(super) fn optional(&self, file: &Path) -> Result<Option<String>, Error> {
        match (self.read)(file) {
            Ok(text) => Ok(Some(text)),
            // Some people have a folder `.env` for Python.
            Err(error) if [NotFound, IsADirectory].contains(&error.kind()) => Ok(None),
            Err(error) => Err(unreadable(file, &error)),
        }
    }
}

pub(super) fn unreadable(file: &Path, error: &io::Error) -> Error {
    let fault = match error.kind() {
        NotFound => Problem::Missing,
        _ => Problem::Unreadable(error.to_string()),
    };
    Error { file: file.display().to_string(), line: None, fault }
}
