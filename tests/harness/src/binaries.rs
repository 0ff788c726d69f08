//! Finds the product's programs. Builds them once if the test runner has not.

use std::{
    env,
    path::{Path, PathBuf},
    process::Command,
    sync::OnceLock,
};

/// Directory of the programs, set by `cargo xtask test`, which builds them first.
const FOLDER: &str = "HEADROOM_TEST_PROGRAMS";

static PROGRAMS: OnceLock<PathBuf> = OnceLock::new();

/// Takes the programs from this folder. The first call counts.
pub fn take_from(folder: &Path) {
    PROGRAMS.get_or_init(|| folder.to_owned());
}

/// The path of a binary.
#[must_use]
pub fn find(name: &str) -> PathBuf {
    let folder = PROGRAMS.get_or_init(|| env::var_os(FOLDER).map_or_else(build, PathBuf::from));
    folder.join(name)
}

/// Builds the programs with the target directory and the profile of this test.
fn build() -> PathBuf {
    let own = env::current_exe().expect("a test has a path");
    let folder = own.ancestors().nth(2).expect("target/<profile>/deps/<test>").to_owned();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("a workspace");
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // With a test among the targets, the features are those that `cargo test` has just built.
    cargo.args(["build", "--quiet", "--bins", "--test", "product"]).current_dir(root);
    cargo.env("CARGO_TARGET_DIR", folder.parent().expect("a target folder"));
    cargo.arg(if folder.ends_with("release") { "--release" } else { "--profile=test" });
    // These describe the tests' package. Build scripts of other packages would see a change, and run again.
    let names = env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned());
    let own = |name: &String| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for name in names.filter(own) {
        cargo.env_remove(name);
    }
    assert!(cargo.status().expect("cargo").success(), "the programs do not build");
    folder
}
