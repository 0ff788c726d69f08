//! What people and programs use of Headroom goes on working in every later release: commands, flags, variables, exit
//! codes, settings, HTTP paths, gRPC messages, JSON fields and metrics.
//!
//! `tests/releases/VERSION.txt` lists what that release added, one a line.

mod answers;
mod commands;
mod paths;
mod reference;
mod settings;
mod wire;

use headroom_tests::program;
use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    path::{Path, PathBuf},
};

pub(crate) type Surface = BTreeSet<String>;

const VERSION: &str = env!("CARGO_PKG_VERSION");
pub(crate) const PROGRAMS: [&str; 3] = ["headroom", "headroom-allocator", "headroom-agent"];

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("releases")
}

/// The lists of all releases, by version. A line can have its reason behind ` # `, if it was taken back.
fn lists() -> BTreeMap<String, Surface> {
    let files = fs::read_dir(folder()).expect("the lists").flatten().map(|entry| entry.path());
    let lists = files.filter(|path| path.extension().is_some_and(|kind| kind == "txt"));
    let read = |path: PathBuf| {
        let text = fs::read_to_string(&path).expect("a list");
        let version = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        (version, text.lines().filter(|line| !line.contains(" # ")).map(str::to_owned).collect())
    };
    lists.map(read).collect()
}

/// Compares a part of today's surface with the lists. `is_part` tells whose lines these are.
fn check(today: &Surface, is_part: impl Fn(&str) -> bool) {
    let lists = lists();
    let known: Surface = lists.values().flatten().filter(|line| is_part(line)).cloned().collect();
    let gone: Vec<_> = known.difference(today).collect();
    assert!(
        gone.is_empty(),
        "an earlier release had these, so people use them; keep each under its former name too \
         (CONTRIBUTING.md, Releases):\n{gone:#?}"
    );
    let new: Vec<_> = today.difference(&known).cloned().collect();
    if new.is_empty() {
        return;
    }
    assert!(
        env::var_os("HEADROOM_REGENERATE").is_some(),
        "these are new and will have to work for ever; if that is meant, run \
         `HEADROOM_REGENERATE=1 cargo test --test product surface::` and commit \
         tests/releases/{VERSION}.txt:\n{new:#?}"
    );
    let mut list = lists.get(VERSION).cloned().unwrap_or_default();
    list.extend(new);
    let text: String = list.iter().map(|line| format!("{line}\n")).collect();
    fs::write(folder().join(format!("{VERSION}.txt")), text).expect("written");
}

#[test]
fn all_programs_have_the_version_of_the_release() {
    for name in PROGRAMS {
        let output = program(name).arg("--version").output().expect(name);
        let text = String::from_utf8(output.stdout).expect("a text");
        assert_eq!(text.trim(), format!("{name} {VERSION}"));
    }
    let numbers =
        |version: &String| -> Vec<u32> { version.split('.').flat_map(str::parse).collect() };
    let newest = lists().into_keys().max_by_key(numbers);
    assert_eq!(newest.as_deref(), Some(VERSION), "each release has a list in tests/releases");
}

// One test, because all write to the same list.
#[test]
fn what_earlier_releases_had_is_there() {
    let mut quick = commands::all();
    quick.extend(settings::all());
    quick.extend(wire::all());
    check(&quick, |line| !answers::is_one(line) && !paths::is_one(line));
    if headroom_tests::can_run() {
        check(&paths::all(), paths::is_one);
        let known: Surface =
            lists().into_values().flatten().filter(|it| answers::is_one(it)).collect();
        check(&answers::all(&known), answers::is_one);
    }
}
