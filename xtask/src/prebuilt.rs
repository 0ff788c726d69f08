//! The committed objects of the kernel programs, and the note with their sources and tools.

use std::{fs, path::PathBuf};

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::workspace;

/// Each binary of `agent-ebpf`, and the file that the agent embeds.
pub(crate) const OBJECTS: [(&str, &str); 3] = [
    ("headroom-ebpf", "headroom.bpf.o"),
    ("headroom-containers-ebpf", "containers.bpf.o"),
    ("headroom-ports-ebpf", "ports.bpf.o"),
];

/// The contents of the note.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Note {
    /// SHA-256 of all sources of the objects.
    pub(crate) sources: String,
    /// SHA-256 of the objects.
    pub(crate) object: String,
    /// The compiler's version.
    pub(crate) rustc: String,
    /// The linker's version.
    pub(crate) linker: String,
}

impl Note {
    pub(crate) fn new(rustc: String, linker: String) -> Result<Self> {
        Ok(Self { sources: hash_sources()?, object: hash_objects()?, rustc, linker })
    }
}

fn hash_objects() -> Result<String> {
    let mut hash = Sha256::new();
    for file in OBJECTS.map(|(_, file)| folder().join(file)) {
        hash.update(fs::read(&file).with_context(|| format!("{}", file.display()))?);
    }
    Ok(hex(hash.finalize()))
}

fn note() -> PathBuf {
    folder().join("headroom.bpf.json")
}

pub(crate) fn folder() -> PathBuf {
    workspace::root().join("agent-ebpf/prebuilt")
}

pub(crate) fn write_note(made: &Note) -> Result<()> {
    let text = format!("{}\n", serde_json::to_string_pretty(made)?);
    fs::write(note(), text).with_context(|| format!("cannot write {}", note().display()))
}

/// Fails if the object does not match the sources.
pub(crate) fn check() -> Result<()> {
    let text = fs::read_to_string(note()).with_context(|| format!("{}", note().display()))?;
    let made: Note =
        serde_json::from_str(&text).with_context(|| format!("{}", note().display()))?;
    ensure!(
        hash_objects()? == made.object,
        "the objects in {} do not match their note: run `cargo xtask build-ebpf`",
        folder().display()
    );
    if hash_sources()? != made.sources {
        bail!("agent-ebpf changed since its object was built: run `cargo xtask build-ebpf`");
    }
    println!("the kernel programs are of these sources ({}, {})", made.rustc, made.linker);
    Ok(())
}

/// Hashes all sources of the crate, and the locked versions of its dependencies.
fn hash_sources() -> Result<String> {
    let root = workspace::root();
    let mut files = vec![root.join("agent-ebpf/Cargo.toml")];
    let sources = root.join("agent-ebpf/src");
    for entry in fs::read_dir(&sources).with_context(|| format!("{}", sources.display()))? {
        files.push(entry?.path());
    }
    files.sort();
    let mut hash = Sha256::new();
    for file in files {
        let bytes = fs::read(&file).with_context(|| format!("{}", file.display()))?;
        hash.update(file.strip_prefix(&root)?.as_os_str().as_encoded_bytes());
        hash.update((bytes.len() as u64).to_le_bytes());
        hash.update(bytes);
    }
    let lock = fs::read_to_string(root.join("Cargo.lock")).context("Cargo.lock")?;
    for package in lock.split("[[package]]").filter(|text| text.contains("name = \"aya-ebpf")) {
        hash.update(package.trim());
    }
    Ok(hex(hash.finalize()))
}

fn hex(bytes: impl AsRef<[u8]>) -> String {
    bytes.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}
