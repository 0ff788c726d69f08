//! Opens a directory of the node to an isolated task, whose launcher can write there anyway.
//!
//! The launcher proves that with a file in the directory (`directory_probe`), and gets a grant: a keyed hash of user
//! and path. The job carries it, so the node stores only its key. Deleting the key revokes all grants.

use super::settings::{IsolationMode, IsolationSettings};
use crate::containers::Layout;
use headroom_tls::{Fingerprint, Key, KeyError};
use nix::unistd::Uid;
use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

const KEY_FILE: &str = "directory-grants.key";
/// 132 bits.
const GRANT_CHARS: usize = 22;
/// Never opened, besides `hidden_paths` and the state directory.
const OF_THE_NODE: [&str; 6] = ["/run", "/var/run", "/etc/headroom", "/proc", "/sys", "/dev"];

#[derive(Clone, Debug)]
pub struct DirectoryGrants {
    /// Locked while the key is made.
    key_file: Arc<Mutex<PathBuf>>,
    state_dir: PathBuf,
    closed: Vec<PathBuf>,
    writable: Vec<PathBuf>,
    pub shares_homes: bool,
}

impl DirectoryGrants {
    pub(crate) fn new(settings: &IsolationSettings) -> Self {
        let is_strict = settings.isolation == IsolationMode::Strict;
        let real = |path: &PathBuf| path.canonicalize().unwrap_or_else(|_| path.clone());
        let shares_homes = settings.share_homes.unwrap_or(!is_strict);
        let everything = (is_strict && !shares_homes).then_some("/");
        let own: Vec<_> = OF_THE_NODE.into_iter().chain(everything).map(PathBuf::from).collect();
        let closed = own.iter().chain(&settings.hidden_paths).chain([&settings.state_dir]);
        Self {
            key_file: Arc::new(Mutex::new(Layout::new(&settings.state_dir).meta().join(KEY_FILE))),
            state_dir: real(&settings.state_dir),
            closed: closed.map(real).collect(),
            shares_homes,
            writable: settings.writable_paths.iter().map(real).collect(),
        }
    }

    /// Whether the operator has opened the directory (`true`) or closed it. The most specific path wins.
    pub fn is_open(&self, dir: &Path) -> Option<bool> {
        let depth = |paths: &[PathBuf]| {
            paths.iter().filter(|it| dir.starts_with(it)).map(|it| it.components().count()).max()
        };
        let (writable, closed) = (depth(&self.writable), depth(&self.closed));
        writable.or(closed).map(|_| writable >= closed)
    }

    /// Whether the directory is one of the agent's, such as a task's sandbox.
    pub fn is_of_agent(&self, dir: &Path) -> bool {
        dir.starts_with(&self.state_dir)
    }

    /// `None`: the directory needs no grant, or gets none.
    pub fn issue(&self, dir: &Path, uid: Uid) -> Result<Option<String>, KeyError> {
        let Some(dir) = self.grantable(dir) else { return Ok(None) };
        let key = Key::load_or_make(&self.key_file.lock().unwrap_or_else(PoisonError::into_inner))?;
        Ok(Some(sign(&key, dir, uid)))
    }

    /// The directory for which one of the lines `GRANT,GRANT:PATH` has a grant of this node.
    pub(super) fn verify(&self, lines: &str, uid: Uid) -> Option<PathBuf> {
        let mut lines = lines.lines().filter_map(|line| line.split_once(':')).peekable();
        lines.peek()?;
        let key =
            Key::load(&self.key_file.lock().unwrap_or_else(PoisonError::into_inner)).ok()??;
        lines.find_map(|(grants, dir)| {
            let own = sign(&key, self.grantable(Path::new(dir))?, uid);
            grants.split(',').any(|grant| grant == own).then(|| dir.into())
        })
    }

    fn grantable<'a>(&self, dir: &'a Path) -> Option<&'a str> {
        let is_plain = dir.parent().is_some() && self.is_open(dir).is_none();
        dir.to_str().filter(|text| is_plain && !text.contains(['\n', '\r']))
    }
}

/// The key comes last, so that nobody can extend the hash.
fn sign(key: &Key, dir: &str, uid: Uid) -> String {
    let hash = Fingerprint::of(format!("{uid}\0{dir}\0{}", key.pem()).as_bytes());
    hash.to_string().chars().take(GRANT_CHARS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_is_for_one_user_directory_and_node_and_yields_to_the_operator() {
        let [here, there] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
        let node = |state: &Path, settings: &str| {
            std::fs::create_dir_all(state.join("meta")).expect("a directory");
            let settings = format!("state_dir = {state:?}\n{settings}");
            DirectoryGrants::new(&IsolationSettings::from_toml(&settings))
        };
        let (own, uid, dir) =
            (node(here.path(), ""), Uid::from_raw(1_000), Path::new("/home/ann/study"));
        let grant = own.issue(dir, uid).expect("a key").expect("a grant");
        let line = format!("other,{grant}:/home/ann/study");
        assert_eq!(own.verify(&line, uid).as_deref(), Some(dir));
        assert_eq!(own.verify(&line, Uid::from_raw(1_001)), None);
        assert_eq!(own.verify(&format!("{grant}:/home/ann"), uid), None);
        let other = node(there.path(), "");
        assert_ne!(other.issue(dir, uid).expect("a key"), Some(grant));
        assert_eq!(other.verify(&line, uid), None);
        assert_eq!(node(here.path(), "hidden_paths = ['/home/ann']").verify(&line, uid), None);
        for closed in [Path::new("/"), Path::new("/run/docker"), &here.path().join("meta")] {
            assert_eq!(own.issue(closed, uid).expect("no key is needed"), None, "{closed:?}");
        }
    }
}
