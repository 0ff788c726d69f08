//! State directories in archives.

use headroom_tests::Json;
use lzma_rust2::XzReader;
use std::{
    fs::{self, File},
    io::BufReader,
    path::{Path, PathBuf},
};

/// The folder with a folder for each stored format.
pub(crate) fn releases() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("releases")
}

/// The folders of all releases.
pub(crate) fn all() -> Vec<PathBuf> {
    let entries = fs::read_dir(releases()).expect("the releases").flatten();
    let mut found: Vec<_> =
        entries.map(|entry| entry.path()).filter(|path| path.is_dir()).collect();
    found.sort();
    found
}

pub(crate) fn unpack_archive(archive: &Path, state: &Path) {
    let file = File::open(archive).expect("an archive");
    let mut archive = tar::Archive::new(XzReader::new(BufReader::new(file), true));
    archive.unpack(state).expect("unpacked");
}

/// Unpacks `allocator` and `agent` to `state`.
pub(crate) fn unpack(archive: &Path, state: &Path) {
    unpack_archive(archive, state);
    let agent = state.join("agent");
    move_paths(&agent.join("meta/containers"), &agent);
}

/// Documents have absolute paths, which lead to the state directory of their time.
fn move_paths(dir: &Path, agent: &Path) {
    for path in fs::read_dir(dir).expect("a directory").flatten().map(|entry| entry.path()) {
        if path.is_dir() {
            move_paths(&path, agent);
        } else if path.ends_with("spec.json") {
            let text = fs::read_to_string(&path).expect("a document");
            let launch: Json = serde_json::from_str(&text).expect("JSON");
            let sandbox = launch["sandbox"].as_str().expect("a sandbox");
            let (former, _) = sandbox.split_once("/slaves/").expect("below the state directory");
            fs::write(&path, text.replace(former, &agent.display().to_string())).expect("written");
        }
    }
}
