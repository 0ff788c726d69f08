//! Says whether a job has failed because its node isolates it. The node's supervisor does that for other tasks, but
//! does not see a job's own error file.

use headroom_server::isolation_hint::{Visibility, follow_links};
use std::{
    fs::File,
    os::{fd::AsRawFd as _, unix::fs::FileExt as _},
};

const TAIL_BYTES: u64 = 16 << 10;
/// As Apptainer, Singularity and Enroot print it, in lower case.
const NO_USER_NAMESPACE: [&str; 2] = ["create user namespace", "unshare user namespace"];
const CONTAINER_HINT: &str = "this node isolates lent tasks, so they cannot create user namespaces, which Apptainer and \
    Enroot need; no administrator has to act: use `srun --container-image IMAGE`, or in Nextflow \
    `clusterOptions '--container-image=IMAGE'`";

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
