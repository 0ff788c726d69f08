//! A job whose tasks start together, and end together when one of them does not end well.

use crate::job_state::{Over, Stage};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Wait,
    /// All need their places now.
    Start,
    /// Those with a place have to end.
    EndAll,
    /// All begin anew. `has_failed`: it counts as a restart.
    Again {
        has_failed: bool,
    },
    /// Those that would start again don't.
    GiveUp,
}

/// `is_launched`: its tasks were launched, or were about to be.
#[must_use]
pub fn next(stages: &[Stage], is_launched: bool, may_restart: bool) -> Step {
    let any = |is_so: fn(Stage) -> bool| stages.iter().copied().any(is_so);
    let has_failed = any(|stage| stage == Stage::Over(Over::Failed));
    let is_displaced = any(|stage| matches!(stage, Stage::Due | Stage::Blocked));
    let is_stopped = any(|stage| stage == Stage::Over(Over::Stopped));
    let has_begun =
        is_launched || any(|stage| stage.has_place() || matches!(stage, Stage::Over(_)));
    if !has_begun {
        return if any(|stage| stage != Stage::Due) { Step::Wait } else { Step::Start };
    }
    if !(has_failed || is_displaced || is_stopped) {
        return Step::Wait;
    }
    if any(|stage| stage.has_place() || stage == Stage::Unknown) {
        return Step::EndAll;
    }
    match (has_failed, is_displaced) {
        (true, _) if may_restart => Step::Again { has_failed },
        (true, true) => Step::GiveUp,
        (false, true) => Step::Again { has_failed },
        (_, false) => Step::Wait,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_start_together_and_end_with_the_first_failure() {
        let [failed, stopped, done] =
            [Over::Failed, Over::Stopped, Over::Succeeded].map(Stage::Over);
        for (stages, is_launched, may_restart, step) in [
            ([Stage::Due, Stage::Unknown], false, true, Step::Wait),
            ([Stage::Due, Stage::Due], false, false, Step::Start),
            ([Stage::Healthy, done], true, true, Step::Wait),
            ([Stage::Healthy, failed], true, true, Step::EndAll),
            ([Stage::Unknown, Stage::Due], true, true, Step::EndAll),
            ([stopped, failed], true, true, Step::Again { has_failed: true }),
            ([stopped, failed], true, false, Step::Wait),
            ([stopped, Stage::Due], true, false, Step::Again { has_failed: false }),
            ([failed, Stage::Blocked], true, false, Step::GiveUp),
            ([stopped, stopped], true, true, Step::Wait),
        ] {
            assert_eq!(next(&stages, is_launched, may_restart), step, "{stages:?}");
        }
    }
}
