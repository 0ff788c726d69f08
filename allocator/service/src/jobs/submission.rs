//! A submission without a caller whose rights are checked, as `sim/jobs` makes them.

use super::spec;
use crate::convert::{Wrong, scheduler::framework_in};
use headroom_jobs::engine::Submission;
use headroom_proto::v1;

/// What `owner` submits with a framework.
///
/// # Errors
/// The description is wrong.
pub fn of_framework(owner: String, framework: v1::FrameworkInfo) -> Result<Submission, Wrong> {
    let (_, info) = framework_in(Some(framework.clone()))?;
    spec::submission(owner, framework, &info)
}
