//! Published rules for predicting a machine's peak usage, one per file, each with its source.
//!
//! They predict exactly as published, so that comparisons are fair. Some predict less than the
//! current usage.

mod decayed_histogram;
mod koordinator_batch;
mod koordinator_like;
mod largest;
mod limit;
mod machine_maximum;
mod n_sigma;
mod rc_like;
mod tasks;
mod vpa_like;
mod window;

pub use koordinator_batch::KoordinatorBatch;
pub use koordinator_like::KoordinatorLike;
pub use largest::Largest;
pub use limit::Limit;
pub use machine_maximum::MachineMaximum;
pub use n_sigma::NSigma;
pub use rc_like::RcLike;
pub use tasks::Tasks;
pub use vpa_like::VpaLike;

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_agent_core::forecast::{Predictor, Step, TaskSample};
    use headroom_types::{ids::TaskHandle, time::Time};
    use proptest::prelude::*;
    use std::time::Duration;

    const HOUR: Duration = Duration::from_secs(3_600);

    /// The prediction after steps of one hour. Each task has a limit of 10 and the given usage.
    fn peak_after(mut predictor: impl Predictor, steps: &[&[f64]]) -> f64 {
        let mut now = Time::ZERO;
        for used in steps {
            now = now + HOUR;
            let present: Vec<TaskSample> = (0..)
                .zip(*used)
                .map(|(task, used)| TaskSample {
                    task: TaskHandle::from_number(task),
                    limit: 10.0,
                    used: *used,
                })
                .collect();
            predictor.observe(&Step { now, present: &present });
        }
        predictor.peak(HOUR)
    }

    fn assert_close(a: f64, b: f64) {
        assert!((a - b).abs() < 1e-5, "{a} is not {b}");
    }

    #[test]
    fn published_rules_match_results_computed_by_hand() {
        let steps: [&[f64]; 4] = [&[2.0, 1.0], &[4.0, 1.0], &[6.0, 3.0], &[1.0, 1.0]];
        assert_close(peak_after(Limit::new(0.9), &steps), 18.0);
        assert_close(peak_after(MachineMaximum::new(HOUR * 24, 1.1), &steps), 9.9);
        assert_close(peak_after(MachineMaximum::new(HOUR, 1.1), &steps), 2.2);
        // The medians of 1 2 4 6 and of 1 1 1 3.
        assert_close(peak_after(RcLike::new(50.0, HOUR * 24), &steps), 4.0);
        assert_close(peak_after(RcLike::new(100.0, HOUR * 2), &steps), 9.0);
        // Both tasks are past their warm-up in the last two steps, with shares of 9/20 and 2/20.
        let deviation = (2.0f64 * 0.175 * 0.175).sqrt();
        assert_close(peak_after(NSigma::new(1.0, HOUR * 24), &steps), (0.275 + deviation) * 20.0);
        assert_close(peak_after(NSigma::new(9.0, HOUR * 24), &steps), 20.0);
        assert_close(peak_after(KoordinatorBatch::cpu(), &steps), 2.0 + 8.0);
    }

    #[test]
    fn young_tasks_count_with_their_limit() {
        let steps: [&[f64]; 4] = [&[1.0], &[1.0], &[1.0], &[1.0, 1.0]];
        assert_close(peak_after(RcLike::new(99.0, HOUR * 24), &steps), 11.0);
        assert_close(peak_after(NSigma::new(5.0, HOUR * 24), &steps), 11.0);
        assert_close(peak_after(KoordinatorLike::cpu(), &steps), 20.0);
        let vpa = peak_after(VpaLike::cpu(), &steps);
        assert!((11.15..=11.21).contains(&vpa), "{vpa}");
    }

    proptest! {
        #[test]
        fn predictions_are_between_zero_and_the_limits(uses in prop::collection::vec(prop::collection::vec(0.0f64..10.0, 1..6), 1..60)) {
            let steps: Vec<&[f64]> = uses.iter().map(Vec::as_slice).collect();
            let limit = 10.0 * steps.last().map_or(0, |step| step.len()) as f64;
            let predictors: Vec<Box<dyn Predictor>> = vec![
                Box::new(Limit::new(1.0)),
                Box::new(RcLike::new(99.0, HOUR * 10)),
                Box::new(NSigma::new(5.0, HOUR * 2)),
                Box::new(KoordinatorLike::cpu()),
                Box::new(KoordinatorLike::memory()),
                Box::new(KoordinatorBatch::memory()),
                Box::new(VpaLike::cpu()),
                Box::new(VpaLike::memory()),
                Box::new(MachineMaximum::new(HOUR * 24, 1.1)),
            ];
            for (number, predictor) in predictors.into_iter().enumerate() {
                let peak = peak_after(predictor, &steps);
                prop_assert!((0.0..=limit + 1e-9).contains(&peak), "predictor {number}: {peak}");
            }
        }
    }
}
