//! Finds output that an executor has written where no other process sees it.
//!
//! Hadoop's committer has each task write below `OUTPUT/_temporary`, and the driver move what it finds there. If
//! `OUTPUT` is not shared, the driver finds nothing and reports a success.

use std::collections::{BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{env, fs};

use headroom_proto::images::IMAGE_VARIABLES;
use headroom_server::isolation_hint::Visibility;

const MAX_ENTRIES: usize = 100_000;
/// An image has many directories, so those that have not changed are searched only so deep.
const MAX_UNCHANGED_DEPTH: usize = 3;

/// The first such directory of this task. `since`: the executor's start.
pub(super) fn find(since: SystemTime) -> Option<PathBuf> {
    let mut roots = Vec::new();
    if Visibility::of_this_task().is_some() {
        roots.extend(["/tmp", "/var/tmp", "/dev/shm"].map(PathBuf::from));
    }
    if env::var_os(IMAGE_VARIABLES).is_some() {
        roots.push("/".into());
    }
    let table = fs::read_to_string("/proc/self/mountinfo").ok()?;
    let mount_point = |line: &str| Some(line.split(' ').nth(4)?.replace("\\040", " ").into());
    search(roots, &table.lines().filter_map(mount_point).collect(), since)
}

/// Other file systems may be shared, so it enters no `mounts`.
fn search(roots: Vec<PathBuf>, mounts: &BTreeSet<PathBuf>, since: SystemTime) -> Option<PathBuf> {
    let is_new =
        |dir: &Path| fs::metadata(dir).and_then(|it| it.modified()).is_ok_and(|at| at >= since);
    let mut next: VecDeque<_> = roots.into_iter().map(|root| (root, 0)).collect();
    let mut budget = 0..MAX_ENTRIES;
    while let Some((dir, depth)) = next.pop_front() {
        let has_changed = is_new(&dir);
        if has_changed && dir.ends_with("_temporary") {
            return dir.parent().map(Path::to_owned);
        }
        if !has_changed && depth >= MAX_UNCHANGED_DEPTH {
            continue;
        }
        for (entry, _) in fs::read_dir(dir).into_iter().flatten().flatten().zip(&mut budget) {
            if entry.file_type().is_ok_and(|it| it.is_dir()) && !mounts.contains(&entry.path()) {
                next.push_back((entry.path(), depth + 1));
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn only_new_output_outside_of_other_mounts_counts() {
        let root = tempfile::tempdir().unwrap();
        let output = root.path().join("a/b/c/d/result");
        fs::create_dir_all(output.join("_temporary/0")).unwrap();
        let search = |mount: &str, since| {
            search(vec![root.path().to_owned()], &[root.path().join(mount)].into(), since)
        };
        assert_eq!(search("other", SystemTime::UNIX_EPOCH), Some(output));
        assert_eq!(search("a/b", SystemTime::UNIX_EPOCH), None);
        assert_eq!(search("other", SystemTime::now() + Duration::from_secs(60)), None);
    }
}
