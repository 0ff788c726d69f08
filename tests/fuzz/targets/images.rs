//! Archives of images, their manifests, and layers whose entries try to leave their directory.
#![no_main]

#[path = "../../../agent/fetcher/src/image"]
#[allow(dead_code, unused_imports)]
mod image {
    pub mod archive;
    pub mod error;
    pub mod layer;
    pub mod manifest;

    pub fn unpack(tar: &[u8], root: &std::path::Path, progress: &layer::Progress) {
        let sha256 = headroom_server::store::sha256(tar).expect("a hash");
        let layer = manifest::Layer { sha256, bytes: tar.len() as u64, legacy_path: None };
        let _ = layer::unpack(tar, &layer, root, progress);
    }
}

use image::{archive::Archive, layer::Progress, manifest::Source as _};
use libfuzzer_sys::fuzz_target;
use std::{
    fs::{self, File},
    os::unix::fs::MetadataExt as _,
    path::Path,
};
use tar::{Builder, EntryType, Header};

const KINDS: [EntryType; 6] = [
    EntryType::Regular,
    EntryType::Directory,
    EntryType::Symlink,
    EntryType::Link,
    EntryType::Fifo,
    EntryType::Char,
];

/// Random bytes would almost never have a header's checksum, so they only choose the entries.
fn layer(bytes: &[u8], outside: &Path) -> Vec<u8> {
    let starts = ["a", "b", "a/b", ".", "../outside", outside.to_str().expect("a name")];
    let ends = ["", "/a", "/b", "/file", "/.wh.a", "/.wh.file", "/.wh..wh..opq"];
    let path = |byte: u8| {
        [starts[usize::from(byte >> 4) % starts.len()], ends[usize::from(byte & 15) % ends.len()]]
            .concat()
    };
    let mut tar = Builder::new(Vec::new());
    for &[kind, name, target] in bytes.as_chunks().0.iter().take(12) {
        let mut header = Header::new_gnu();
        let name = path(name);
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_link_name_literal(path(target)).expect("a short name");
        header.set_entry_type(KINDS[usize::from(kind) % KINDS.len()]);
        header.set_mode(0o4700);
        header.set_size(0);
        header.set_cksum();
        tar.append(&header, &[][..]).expect("memory");
    }
    tar.into_inner().expect("memory")
}

/// Each line is the name of a file, a space and its content.
fn archive(text: &str) -> Vec<u8> {
    let mut tar = Builder::new(Vec::new());
    for (name, content) in text.lines().filter_map(|line| line.split_once(' ')) {
        let mut header = Header::new_gnu();
        header.set_size(content.len() as u64);
        let _ = tar.append_data(&mut header, name, content.as_bytes());
    }
    tar.into_inner().expect("memory")
}

fuzz_target!(|bytes: &[u8]| {
    let dir = tempfile::tempdir_in("/dev/shm").expect("a directory");
    let [root, outside, file] =
        ["root", "outside", "outside/file"].map(|name| dir.path().join(name));
    let content = str::from_utf8(bytes).map_or_else(|_| bytes.to_vec(), archive);
    fs::create_dir(&root)
        .and(fs::create_dir(&outside))
        .and(fs::write(&file, content))
        .expect("space");
    let progress = Progress::new(1 << 20, Default::default());
    let _ = Archive::open(File::open(&file).expect("a file"), &root, &progress)
        .and_then(|it| it.manifest());

    let state = || {
        [&outside, &file].map(|path| {
            fs::symlink_metadata(path)
                .ok()
                .map(|it| (it.ino(), it.nlink(), it.mode(), it.size(), it.mtime()))
        })
    };
    let before = state();
    image::unpack(&layer(bytes, &outside), &root, &progress);
    assert_eq!(state(), before, "a layer has changed a file outside of its directory");
});
