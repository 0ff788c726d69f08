//! Each outside crate has the same features whichever package is built. Else cargo would build it again.

use super::{none, root};
use std::{collections::BTreeSet, env, process::Command};

/// `cargo xtask` builds the chores with the features of all, and waits for no crate that they do not use.
const CHORES: [&str; 2] = ["xtask", "headroom-harness"];

fn cargo(arguments: &[&str]) -> String {
    let cargo = env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let arguments = [&["--offline"], arguments].concat();
    let output = Command::new(cargo).args(arguments).current_dir(root()).output().expect("cargo");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("a text")
}

/// Outside crates with their features, as a build of these packages has them.
fn features(packages: &[&str]) -> BTreeSet<String> {
    let form = ["--prefix", "none", "--edges", "normal,build", "--format", "{p} with {f}"];
    let tree = cargo(&[&["tree"], &form[..], packages].concat());
    let ours = format!("({}", root().display());
    let crates = tree.lines().filter(|line| !line.contains(&ours) && !line.is_empty());
    crates.map(|line| line.trim_end_matches(" (*)").replace(" (proc-macro)", "")).collect()
}

#[test]
fn outside_crates_are_built_once() {
    let whole = features(&[]);
    // The default members: what the others need may not be on this machine.
    let list = cargo(&["tree", "--depth", "0", "--prefix", "none", "--format", "{p}"]);
    let ours = list.lines().filter_map(|line| line.split(' ').next()).collect::<BTreeSet<_>>();
    assert!(ours.len() > 10, "{list}");
    let mut faults = Vec::new();
    for package in ours.into_iter().filter(|name| !name.is_empty() && !CHORES.contains(name)) {
        let alone = features(&["--package", package]);
        let others = alone.difference(&whole);
        faults.extend(
            others.map(|of| format!("{package} alone builds {of}: see features/Cargo.toml")),
        );
    }
    none(&faults);
}
