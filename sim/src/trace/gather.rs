//! Converts samples with arbitrary times to equal steps, and counts the corrections.
//!
//! The usage in a step is the mean of its samples. A step without samples repeats the previous one
//! for up to [`MAX_REPEAT`], and then counts as unused. A task exists from its first to its last
//! sample. Its limit is the largest it ever had, and higher usage is cut. Samples with a negative
//! or non-numeric usage or limit are dropped. Samples may be out of order.

use super::{Place, Repairs, Resource, Series, Trace, TraceError};
use std::time::Duration;

/// How long the last sample replaces missing ones.
const MAX_REPEAT: Duration = Duration::from_secs(30 * 60);
/// Maximum length of a trace. A time beyond it comes from a broken clock.
const MAX_LENGTH: Duration = Duration::from_secs(1_000 * 86_400);
/// Maximum number of steps (ten years of 5 minutes). It bounds the memory if the step is far too
/// short.
const MAX_STEPS: i64 = 1 << 20;
/// Maximum number of steps of all tasks together (half a GB).
const MAX_CELLS: usize = 1 << 27;

/// A measurement of one task.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    pub(crate) time_s: i64,
    pub(crate) limit: f64,
    pub(crate) used: f64,
}

/// The samples of one task, in the order of the file.
#[derive(Debug, Default)]
pub(crate) struct Samples(Vec<(i64, f32, f32)>);

impl Samples {
    /// Sorts them by time, so that the order of the file has no effect.
    pub(crate) fn sort(&mut self) {
        let key =
            |(time_s, limit, used): &(i64, f32, f32)| (*time_s, limit.to_bits(), used.to_bits());
        self.0.sort_unstable_by_key(key);
    }

    /// The time of the first sample.
    pub(crate) fn first_s(&self) -> Option<i64> {
        self.0.first().map(|sample| sample.0)
    }

    /// The intervals between consecutive samples, in seconds.
    pub(crate) fn distances_s(&self) -> impl Iterator<Item = i64> {
        self.0.windows(2).map(|pair| pair[1].0 - pair[0].0).filter(|distance| *distance > 0)
    }
}

pub(crate) struct Gatherer {
    step_s: i64,
    /// The earliest and the latest time.
    span_s: Option<(i64, i64)>,
    series: Vec<(i64, Series)>,
    cells: usize,
    repairs: Repairs,
}

impl Gatherer {
    pub(crate) fn new(step: Duration) -> Self {
        let repairs = Repairs::default();
        let mut new = Self { step_s: 1, span_s: None, series: Vec::new(), cells: 0, repairs };
        new.set_step(step);
        new
    }

    pub(crate) fn set_step(&mut self, step: Duration) {
        self.step_s = i64::try_from(step.as_secs()).unwrap_or(i64::MAX).max(1);
    }

    pub(crate) fn repairs(&mut self) -> &mut Repairs {
        &mut self.repairs
    }

    /// Adds a sample, unless it is invalid.
    pub(crate) fn note(
        &mut self,
        samples: &mut Samples,
        sample: Sample,
        place: Place<'_>,
    ) -> Result<(), TraceError> {
        let time_s = sample.time_s;
        let (earliest, latest) = self.span_s.unwrap_or((time_s, time_s));
        let (earliest, latest) = (earliest.min(time_s), latest.max(time_s));
        if latest.abs_diff(earliest) > MAX_LENGTH.as_secs() {
            let days = MAX_LENGTH.as_secs() / 86_400;
            let other = if time_s == latest { earliest } else { latest };
            return Err(place.fault(format_args!(
                "time {time_s} is more than {days} days from that of another sample, {other}"
            )));
        }
        self.span_s = Some((earliest, latest));
        if !is_amount(sample.used) {
            self.repairs.not_a_use += 1;
            return Ok(());
        }
        if !is_amount(sample.limit) {
            self.repairs.not_a_limit += 1;
            return Ok(());
        }
        if samples.0.last().is_some_and(|last| sample.time_s < last.0) {
            self.repairs.backwards += 1;
        }
        samples.0.push((sample.time_s, sample.limit as f32, sample.used as f32));
        Ok(())
    }

    /// Adds a task with all its samples.
    pub(crate) fn close(&mut self, name: &str, samples: &Samples) {
        self.close_sized(name, samples, None);
    }

    /// As [`Self::close`], with [`Series::size`].
    pub(crate) fn close_sized(&mut self, name: &str, samples: &Samples, size: Option<f32>) {
        let step_of = |time_s: i64| time_s.div_euclid(self.step_s);
        let cells = samples.0.iter().map(|sample| step_of(sample.0));
        let (Some(first), Some(last)) = (cells.clone().min(), cells.max()) else {
            self.repairs.tasks_without_samples += 1;
            return;
        };
        let limit = samples.0.iter().fold(0f32, |most, sample| most.max(sample.1));
        if limit <= 0.0 {
            self.repairs.tasks_without_limit += 1;
            return;
        }
        let length = (last - first + 1).min(MAX_STEPS + 1) as usize;
        self.cells = self.cells.saturating_add(length);
        if self.cells > MAX_CELLS {
            return; // `finish` rejects such a large trace
        }
        let (mut sums, mut counts) = (vec![0f64; length], vec![0u32; length]);
        for (time_s, _, used) in &samples.0 {
            let at = (step_of(*time_s) - first) as usize;
            if at >= length {
                continue; // `finish` rejects such a long trace
            }
            self.repairs.samples += 1;
            self.repairs.capped += u64::from(*used > limit);
            sums[at] += f64::from(used.min(limit));
            counts[at] += 1;
        }
        let used = self.fill(&sums, &counts);
        self.series.push((first, Series { name: name.to_owned(), first: 0, limit, size, used }));
    }

    fn fill(&mut self, sums: &[f64], counts: &[u32]) -> Vec<f32> {
        let carried_steps = MAX_REPEAT.as_secs() as i64 / self.step_s;
        let (mut last, mut missing) = (0f32, 0);
        let mut used = Vec::with_capacity(sums.len());
        for (sum, count) in sums.iter().zip(counts) {
            if *count > 0 {
                (last, missing) = ((sum / f64::from(*count)) as f32, 0);
            } else {
                missing += 1;
                if missing > carried_steps {
                    last = 0.0;
                    self.repairs.gap_steps += 1;
                } else {
                    self.repairs.carried_steps += 1;
                }
            }
            used.push(last);
        }
        used
    }

    /// Adds a task that has exactly one value for each step.
    pub(crate) fn whole(&mut self, name: &str, start_s: i64, limit: f64, used: &[f64]) {
        let mut samples = Samples::default();
        for (at, used) in (0i64..).zip(used) {
            if is_amount(*used) && is_amount(limit) {
                samples.0.push((start_s + at * self.step_s, limit as f32, *used as f32));
            } else {
                self.repairs.not_a_use += 1;
            }
        }
        self.close(name, &samples);
    }

    /// Returns all tasks. Step 0 is the first step of the earliest task.
    pub(crate) fn finish(self, file: &str, resource: Resource) -> Result<Trace, TraceError> {
        let failed = |what: String| TraceError::File { file: file.to_owned(), what };
        if self.cells > MAX_CELLS {
            let most = format!("more than {MAX_CELLS} steps of all tasks together");
            return Err(failed(format!("{most}; choose a longer step than {} s", self.step_s)));
        }
        let Some(start) = self.series.iter().map(|(first, _)| *first).min() else {
            return Err(failed(format!("it has no usable sample ({})", self.repairs)));
        };
        let end = |(first, series): &(i64, Series)| first + series.used.len() as i64;
        let steps = self.series.iter().map(end).max().unwrap_or(start) - start;
        if steps > MAX_STEPS {
            return Err(failed(format!(
                "{steps} steps of {} s exceed the maximum of {MAX_STEPS}; choose a longer step",
                self.step_s
            )));
        }
        let settle =
            |(first, series): (i64, Series)| Series { first: (first - start) as usize, ..series };
        Ok(Trace {
            resource,
            step: Duration::from_secs(self.step_s.unsigned_abs()),
            start_s: start * self.step_s,
            steps: steps as usize,
            series: self.series.into_iter().map(settle).collect(),
            repairs: self.repairs,
        })
    }
}

/// Whether an amount is a non-negative number within the range of `f32`.
fn is_amount(amount: f64) -> bool {
    amount >= 0.0 && amount <= f64::from(f32::MAX)
}
