//! Tests of the project as a whole, for the rules that the compiler does not check.

mod copies;
mod dependencies;
mod documents;
mod import_cycles;
mod required_crates;

use crate::workspace::root;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// Folders without our sources.
const SKIPPED: [&str; 2] = ["target", "node_modules"];

/// Files of the project whose names end so, relative to its root.
fn files(ending: &str) -> Vec<PathBuf> {
    let (root, mut found, mut folders) = (root(), Vec::new(), vec![root()]);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry")) {
            let (path, name) = (entry.path(), entry.file_name().to_string_lossy().into_owned());
            if path.is_dir() && !name.starts_with('.') && !SKIPPED.contains(&name.as_str()) {
                folders.push(path);
            } else if name.ends_with(ending) {
                found.push(path.strip_prefix(&root).expect("below the root").to_owned());
            }
        }
    }
    found.sort();
    found
}

fn read(path: &Path) -> String {
    fs::read_to_string(root().join(path)).expect("a text")
}

/// Fails with all errors at once.
fn none(errors: &[String]) {
    assert!(errors.is_empty(), "\n{}", errors.join("\n"));
}

/// `tests/NAME/mod.rs` has to be: cargo would take `tests/NAME.rs` for a test.
fn is_helper_of_tests(path: &Path) -> bool {
    path.components().rev().nth(2).is_some_and(|folder| folder.as_os_str() == "tests")
}

#[test]
fn modules_stand_beside_their_folders() {
    let old = files(".rs").into_iter().filter(|path| path.ends_with("mod.rs"));
    let old = old.filter(|path| !is_helper_of_tests(path));
    let errors = old.map(|path| format!("{}: name it as its folder, beside it", path.display()));
    none(&errors.collect::<Vec<_>>());
}

/// `cargo xtask test` would not run them.
#[test]
fn there_are_no_doctests() {
    let has_one = |path: &PathBuf| {
        let text = read(path);
        let fences = text
            .lines()
            .filter_map(|it| it.trim().strip_prefix("//")?.get(1..)?.strip_prefix(" ```"));
        fences.step_by(2).any(|language| ["", "rust"].contains(&language))
    };
    none(&Vec::from_iter(
        files(".rs")
            .into_iter()
            .filter(has_one)
            .map(|it| format!("{}: make its example a test", it.display())),
    ));
}
