//! The crates that this project is required to be built on. Each does real work: a line in a manifest is not enough.

use super::{files, none, read};
use std::path::Path;

const REQUIRED: [&str; 10] = [
    "aya",
    "cgroups-rs",
    "criterion",
    "hdrhistogram",
    "io-uring",
    "nix",
    "prost",
    "serde",
    "tokio",
    "tonic",
];
/// The sources of the product and of the benchmarks.
const USERS: [&str; 5] = ["agent", "allocator", "benches", "cli", "crates"];

/// Whether a source names an item of the crate outside of comments and tests.
fn uses(source: &str, name: &str) -> bool {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let lines = code.lines().map(|line| line.split("//").next().unwrap_or_default());
    let mut paths =
        lines.flat_map(|line| line.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':'));
    let prefix = format!("{}::", name.replace('-', "_"));
    paths.any(|path| path.starts_with(&prefix))
}

#[test]
fn required_crates_are_used_by_shipped_code_or_benchmarks() {
    let is_user = |path: &Path| {
        USERS.iter().any(|dir| path.starts_with(dir)) && !path.to_string_lossy().contains("tests")
    };
    let sources: Vec<_> =
        files(".rs").iter().filter(|path| is_user(path)).map(|path| read(path)).collect();
    let unused = REQUIRED.iter().filter(|name| !sources.iter().any(|source| uses(source, name)));
    none(&unused.map(|name| format!("nothing uses the required crate {name}")).collect::<Vec<_>>());
    let mentions = "// nix::a\nuse std::os::unix::fs;\n#[cfg(test)]\nmod tests { use nix::b; }";
    assert!(!uses(mentions, "nix"));
}
