//! What an `--output` or `--checkpoint` names in a sandbox.

use globset::{Glob, GlobBuilder, GlobSet};
use serde::{Deserialize, Serialize};
use std::{
    ffi::OsStr,
    path::{Path, PathBuf},
};

const WILDCARDS: [char; 3] = ['*', '?', '['];
/// Before the path of `ExecStart.pack`, this asks for a result, whose [`Selection`] follows as JSON on standard input.
/// Clients and agents of 0.13 know no other way to say that.
pub const RESULT_PREFIX: &str = ".//./";

/// As `UploadPath` of inputs.proto.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    pub path: String,
    /// Empty: it has no wildcards.
    pub glob: String,
}

impl From<headroom_proto::v1::OutputPath> for Selection {
    fn from(output: headroom_proto::v1::OutputPath) -> Self {
        Self { path: output.path, glob: output.glob }
    }
}

impl Selection {
    /// A path whose wildcards all count.
    pub fn of_pattern(pattern: &str) -> Self {
        let glob = if pattern.contains(WILDCARDS) { pattern } else { "" };
        Self { path: pattern.to_owned(), glob: glob.to_owned() }
    }

    /// The directory before the first wildcard, and what the glob matches. As in a shell, a name such as `a[1]` also
    /// stands for itself. `None`: it has no valid glob.
    #[must_use]
    pub fn pattern(&self) -> Option<(PathBuf, GlobSet)> {
        if self.glob.is_empty() {
            return None;
        }
        let glob = GlobBuilder::new(&self.glob).literal_separator(true).build().ok()?;
        let literal = Glob::new(&globset::escape(&self.path)).ok()?;
        let set = GlobSet::builder().add(glob).add(literal).build().ok()?;
        let is_plain = |step: &&OsStr| !step.to_string_lossy().contains(WILDCARDS);
        Some((Path::new(&self.path).iter().take_while(is_plain).collect(), set))
    }

    /// No path with more components matches the glob.
    pub(super) fn glob_depth(&self) -> usize {
        if self.glob.contains("**") { usize::MAX } else { Path::new(&self.glob).iter().count() }
    }
}

/// Headroom's own files match no pattern.
#[must_use]
pub fn matches(set: &GlobSet, path: &Path) -> bool {
    !path.as_os_str().is_empty()
        && set.is_match(path)
        && !path.iter().any(|step| step.as_encoded_bytes().starts_with(b".headroom-"))
}
