//! Opens the files of `--input`, `--output` and `--error`.

use crate::{
    error::Error,
    syntax::file_pattern::{self, Names},
};
use std::{
    collections::BTreeSet,
    fs::{File, OpenOptions},
};

/// Several tasks, or both streams, may write to one file. It is emptied only once.
#[derive(Debug)]
pub(super) struct Outputs {
    appends: bool,
    opened: BTreeSet<String>,
}

fn path(pattern: &str, names: Names<'_>) -> String {
    if pattern.eq_ignore_ascii_case("none") {
        "/dev/null".into()
    } else {
        file_pattern::expand(pattern, names)
    }
}

pub(super) fn input(pattern: &str, names: Names<'_>) -> Result<File, Error> {
    let path = path(pattern, names);
    File::open(&path).map_err(Error::io(format!("cannot open the input file {path}")))
}

impl Outputs {
    pub(super) const fn new(appends: bool) -> Self {
        Self { appends, opened: BTreeSet::new() }
    }

    pub(super) fn open(&mut self, pattern: &str, names: Names<'_>) -> Result<File, Error> {
        let path = path(pattern, names);
        let failed = Error::io(format!("cannot open the output file {path}"));
        let file = OpenOptions::new().create(true).append(true).open(&path).map_err(failed)?;
        if !self.appends && self.opened.insert(path) {
            // Devices and pipes have no length.
            let _ = file.set_len(0);
        }
        Ok(file)
    }
}
