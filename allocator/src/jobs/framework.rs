//! The framework of a job, as the core knows it.

use super::description;
use crate::convert::{Wrong, scheduler as wire};
use headroom_allocator_core::command::FrameworkInfo;
use headroom_proto::v1;

/// The core stores no constraints: only the job has them.
pub(super) fn for_core(
    framework: v1::FrameworkInfo,
    job: &v1::Job,
    known: &FrameworkInfo,
) -> Result<FrameworkInfo, Wrong> {
    let mut framework = v1::FrameworkInfo { job: Some(job.clone()), ..framework };
    let stored = description::encode(&framework);
    let queue = wire::queue_of(&framework);
    framework.job = None;
    let (_, said) = wire::framework_in(Some(description::on_node(framework, &job.hostname)))?;
    let FrameworkInfo { user, principal, .. } = known.clone();
    Ok(FrameworkInfo { user, principal, job: stored, queue, detached: false, ..said })
}
