//! Short ways to sandboxes. The path of a Unix socket has at most 108 bytes, and a sandbox's own path,
//! which is that of Mesos, is longer than that. So a running task's HOME is a link to its sandbox.

use super::Layout;
use std::{
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

/// So much of a container's id tells the running ones apart.
const ID_BYTES: usize = 8;

impl Layout {
    /// `<state>/s`.
    pub(crate) fn short_ways(&self) -> PathBuf {
        self.state().join("s")
    }

    pub(crate) fn short_way(&self, id: &str) -> PathBuf {
        self.short_ways().join(id.get(..ID_BYTES).unwrap_or(id))
    }

    /// Links to the sandbox of the container `id`.
    pub(crate) fn make_short_way(&self, id: &str, sandbox: &Path) -> io::Result<PathBuf> {
        let way = self.short_way(id);
        symlink(sandbox, &way)?;
        Ok(way)
    }

    /// Removes the link after the container's end, if it is not another one's.
    pub(crate) fn remove_short_way(&self, id: &str, sandbox: &Path) {
        let way = self.short_way(id);
        // It leads nowhere if the state directory was moved.
        if fs::read_link(&way).is_ok_and(|target| target == sandbox || !way.exists()) {
            let _ = fs::remove_file(way);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_way_belongs_to_one_container() {
        let state = tempfile::tempdir().expect("a directory");
        let layout = Layout::new(state.path());
        let [one, other] = ["one", "other"].map(|name| state.path().join(name));
        for dir in [&one, &layout.short_ways()] {
            fs::create_dir(dir).expect("a directory");
        }
        let way = layout.make_short_way("0123456789ab", &one).expect("a link");
        assert_eq!(way, state.path().join("s/01234567"));
        assert!(layout.make_short_way("01234567cdef", &other).is_err());
        layout.remove_short_way("01234567cdef", &other);
        assert!(way.is_symlink());
        layout.remove_short_way("0123456789ab", &one);
        assert!(!way.is_symlink());
    }
}
