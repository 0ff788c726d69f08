//! Says whether a job has failed because its node isolates it. The node's supervisor does that for other tasks, but
//! does not see a job's own error file.

use crate::{error::Error, spec::JobSpec};
use headroom_server::isolation_hint::{Visibility, advice_for_path, follow_links};
use std::{
    fs::{self, File},
    os::{fd::AsRawFd as _, unix::fs::FileExt as _},
    path::Path,
};

const TAIL_BYTES: u64 = 16 << 10;
/// As Apptainer, Singularity and Enroot print it, in lower case.
const NO_USER_NAMESPACE: [&str; 2] = ["create user namespace", "unshare user namespace"];
const CONTAINER_HINT: &str = "this node isolates lent tasks, so they cannot create user namespaces, which Apptainer and \
    Enroot need; no administrator has to act: use `srun --container-image IMAGE`, or in Nextflow \
    `clusterOptions '--container-image=IMAGE'`";

/// A node may have lost or closed a directory since the submission. Without its environment or the directory of its
/// output, a job could succeed with a wrong result or none.
pub(super) fn check_directories(spec: &JobSpec) -> Result<(), Error> {
    let visibility = Visibility::of_this_task();
    let is_withheld =
        |dir: &str| visibility.as_ref().is_some_and(|it| it.withholds(Path::new(dir)));
    let others = spec.needed_dirs.iter().map(|dir| (dir, "readable_paths"));
    let mut dirs = [(&spec.directory, "writable_paths")].into_iter().chain(others);
    if let Some((dir, setting)) = dirs.find(|(dir, _)| is_withheld(dir)) {
        let advice = advice_for_path(setting, Path::new(dir));
        return Err(Error::Failed(format!(
            "the job needs {dir}, which this node hides from lent tasks; submit it again, or {advice}"
        )));
    }
    fs::metadata(&spec.directory)
        .map(drop)
        .map_err(Error::io(format!("cannot work in {}", spec.directory)))
}

/// `errors`: the job's error file, open for writing. `lacks_home`: the job has a stand-in for its submitter's home.
pub(super) fn isolation_hint(errors: &File, lacks_home: bool) -> Option<String> {
    let tail = tail(errors).unwrap_or_default();
    let visibility = Visibility::of_this_task()?;
    if NO_USER_NAMESPACE.iter().any(|words| tail.to_lowercase().contains(words)) {
        return Some(CONTAINER_HINT.to_owned());
    }
    let hint = visibility.hint(&tail, follow_links);
    // A missing virtual environment shows only as a missing module.
    hint.or_else(|| {
        lacks_home.then(|| {
            "this node isolates lent tasks, and the job has run without your home".to_owned()
        })
    })
}

fn tail(file: &File) -> Option<String> {
    let length = file.metadata().ok().filter(|found| found.is_file())?.len();
    let mut tail = vec![0; length.min(TAIL_BYTES) as usize];
    let readable = File::open(format!("/proc/self/fd/{}", file.as_raw_fd())).ok()?;
    readable.read_exact_at(&mut tail, length.saturating_sub(TAIL_BYTES)).ok()?;
    Some(String::from_utf8_lossy(&tail).into_owned())
}
