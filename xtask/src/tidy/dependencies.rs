//! Which of our crates may use which. Cargo itself only forbids cycles.

use super::{files, none, read};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// Folders of crates, each with the folders whose crates may use them. The first row that matches a crate applies, and
/// everybody may use a crate without a row. `NAME/` stands for the crates below that folder.
const USERS: [(&str, &[&str]); 13] = [
    ("crates/allocator-core", SCHEDULING),
    ("crates/jobs", SCHEDULING),
    ("allocator/service", &["allocator", "allocator/", "benches", "cli", "sim/jobs"]),
    ("allocator/api", &["allocator", "allocator/"]),
    ("allocator/", &["allocator"]),
    ("allocator", &["benches", "cli"]),
    ("agent/", &["agent", "agent/", "benches", "cli", "tests/network"]),
    ("agent", &["benches", "cli"]),
    ("integrations/mpi", &["agent/runtime", "integrations/"]),
    ("integrations/", &["cli"]),
    ("sim", &["cli", "sim/"]),
    ("tests", &["benches"]),
    ("tests/", &["tests", "tests/", "xtask"]),
];
/// A change of a scheduling policy rebuilds these crates, and no others.
const SCHEDULING: &[&str] =
    &["allocator", "allocator/", "benches", "benches/", "cli", "crates/jobs", "sim", "sim/"];
/// These crates do no I/O.
const PURE_CRATES: [&str; 6] = [
    "crates/agent-core",
    "crates/allocator-core",
    "crates/authorization",
    "crates/jobs",
    "crates/types",
    "crates/zookeeper",
];
/// The libraries that pure crates may use: none has a runtime, sockets or clocks. `jiff` reads the system's time zones.
const PURE_LIBRARIES: [&str; 12] = [
    "base64",
    "crc32fast",
    "croner",
    "humantime",
    "jiff",
    "percent-encoding",
    "regex-lite",
    "serde",
    "serde_json",
    "smallvec",
    "thiserror",
    "uuid",
];

#[derive(Clone, Copy, Debug)]
enum Dependency<'a> {
    Ours { folder: &'a str },
    Library { name: &'a str },
}

fn matches(pattern: &str, folder: &str) -> bool {
    if pattern.ends_with('/') { folder.starts_with(pattern) } else { folder == pattern }
}

fn may_use(user: &str, dependency: Dependency<'_>) -> bool {
    let is_pure = PURE_CRATES.contains(&user);
    match dependency {
        Dependency::Library { name } => !is_pure || PURE_LIBRARIES.contains(&name),
        Dependency::Ours { folder } if is_pure && !PURE_CRATES.contains(&folder) => false,
        Dependency::Ours { folder } => {
            let row = USERS.iter().find(|(used, _)| matches(used, folder));
            row.is_none_or(|(_, users)| users.iter().any(|allowed| matches(allowed, user)))
        }
    }
}

/// The manifests of the workspace's crates, by their folders. The fuzzers are a workspace of their own.
fn manifests() -> BTreeMap<String, toml::Table> {
    let parse = |path: PathBuf| {
        let folder = path.parent().unwrap_or(Path::new("")).display().to_string();
        (folder, read(&path).parse::<toml::Table>().expect("a manifest"))
    };
    let all = files("Cargo.toml").into_iter().map(parse);
    all.filter(|(_, manifest)| !manifest.contains_key("workspace")).collect()
}

#[test]
fn crates_use_only_what_the_architecture_allows() {
    let manifests = manifests();
    let folders: BTreeMap<&str, &str> = manifests
        .iter()
        .map(|(folder, manifest)| {
            (manifest["package"]["name"].as_str().expect("a name"), folder.as_str())
        })
        .collect();
    assert_eq!(folders["headroom-agent-runtime"], "agent/runtime");
    let mut errors = Vec::new();
    for (user, manifest) in &manifests {
        let names = manifest.get("dependencies").and_then(toml::Value::as_table);
        for name in names.into_iter().flat_map(toml::Table::keys) {
            let dependency = match folders.get(name.as_str()) {
                Some(folder) => Dependency::Ours { folder },
                None => Dependency::Library { name },
            };
            if !may_use(user, dependency) {
                errors.push(format!("{user} must not depend on {name} (ARCHITECTURE.md)"));
            }
        }
    }
    none(&errors);
}

#[test]
fn forbidden_dependencies_are_found() {
    for (user, folder) in [
        ("agent/runtime", "crates/allocator-core"),
        ("integrations/slurm", "crates/jobs"),
        ("crates/server", "crates/allocator-core"),
        ("allocator/web", "allocator/mesos"),
        ("allocator/api", "agent/runtime"),
        ("crates/jobs", "proto"),
    ] {
        assert!(!may_use(user, Dependency::Ours { folder }), "{user} may use {folder}");
    }
    assert!(!may_use("crates/jobs", Dependency::Library { name: "tokio" }));
    assert!(may_use("allocator/web", Dependency::Ours { folder: "allocator/api" }));
}
