//! What a job's token opens: that job, and the jobs and frameworks that it has started. Root on the job's node can read
//! the token, and must get nothing else of its owner's.

use super::{Action, Denied};
use headroom_types::ids::FrameworkId;

/// The calling job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JobScope {
    pub job: u64,
    /// That of the calling task.
    pub framework: Option<FrameworkId>,
    /// Then all that it starts is lent too. A guaranteed task is not isolated, and would read its user's files.
    pub is_lent: bool,
}

/// Which job or framework something belongs to, as far as that is known. The default is in no scope.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    pub job: Option<u64>,
    pub framework: Option<FrameworkId>,
    /// The job that has started that one.
    pub parent_job: Option<u64>,
}

impl JobScope {
    pub(super) fn includes(self, lineage: Lineage) -> bool {
        [lineage.job, lineage.parent_job].contains(&Some(self.job))
            || self.framework.is_some() && lineage.framework == self.framework
    }

    /// The job's owner needs the right as well.
    pub(super) fn may(self, action: Action<'_>) -> Result<(), Denied> {
        let thing = match action {
            Action::Own(_, owner) if self.includes(owner.lineage) => return Ok(()),
            Action::Own(thing, _) => thing.to_string(),
            Action::See | Action::SeeOf(_) => "the work of others".to_owned(),
            Action::Operate(..) | Action::Admit | Action::Link => {
                "what needs an operator".to_owned()
            }
            Action::ViewCluster
            | Action::Read(..)
            | Action::UseRole(_)
            | Action::RunAs(_)
            | Action::UseDocker { .. }
            | Action::Mount => return Ok(()),
        };
        Err(Denied::OutOfScope { job: self.job, thing })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_has_its_job_and_the_children_of_that() {
        let scope = JobScope { job: 7, framework: None, is_lent: false };
        let includes =
            |job, parent_job| scope.includes(Lineage { job, parent_job, framework: None });
        assert!(
            includes(Some(7), Some(3)) && includes(Some(9), Some(7)) && includes(None, Some(7))
        );
        assert!(!includes(Some(3), None) && !includes(Some(8), Some(3)) && !includes(None, None));
    }
}
