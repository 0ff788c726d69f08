//! The workload to replay: jobs that arrive, request CPUs and memory, and use them as in the trace.

use std::{collections::BTreeSet, fmt};
use thiserror::Error;

/// Maximum length of a trace: 10 years. More is an error in the trace.
pub const MAX_SPAN_MS: u64 = 10 * 365 * 24 * 3_600_000;
/// Maximum number of jobs.
pub const MAX_JOBS: usize = 1_000_000;
/// Maximum request of a job, in thousandths of the trace's unit. More is an error in the trace.
pub const MAX_REQUEST_MILLI: u64 = 1_000_000_000_000_000;
/// Nanoseconds per millisecond.
pub(crate) const NS_PER_MS: u64 = 1_000_000;

/// A trace cannot be replayed.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum WorkloadError {
    /// There are no usable jobs.
    #[error("it contains no usable job (corrected: {0})")]
    Empty(Repairs),
    /// A request exceeds [`MAX_REQUEST_MILLI`].
    #[error("job {0:?} requests more than {max:e} of CPU or memory; check the trace, or use a larger unit", max = MAX_REQUEST_MILLI / 1_000)]
    AsksTooMuch(String),
    /// Every job needs more than a node has.
    #[error("none of its {0} jobs fits a node; use larger nodes (--node-cpus, --node-memory)")]
    TooLarge(usize),
    /// There are more than [`MAX_JOBS`].
    #[error("it contains {0} jobs, but at most {MAX_JOBS} can be replayed")]
    TooMany(usize),
    /// Two jobs have the same name.
    #[error("job {0:?} occurs twice")]
    Twice(String),
    /// A job ends after [`MAX_SPAN_MS`].
    #[error("job {0:?} ends more than ten years after the start of the trace")]
    Span(String),
    /// A job has no CPU request.
    #[error("job {0:?} requests no CPU")]
    AsksNothing(String),
}

/// Usage of CPU or memory over a job's own time, which passes only while the job runs at full
/// speed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Profile {
    /// Periods of constant usage. Each has its end in the job's own time (ms), and the usage in
    /// thousandths of the trace's unit.
    periods: Vec<(u64, u64)>,
}

impl Profile {
    /// Appends `length_ms` of constant usage. Consecutive periods with the same usage are merged.
    pub fn push(&mut self, length_ms: u64, used_milli: u64) {
        let end = self.length_ms().saturating_add(length_ms);
        match self.periods.last_mut() {
            _ if length_ms == 0 => {}
            Some(last) if last.1 == used_milli => last.0 = end,
            _ => self.periods.push((end, used_milli)),
        }
    }

    /// Run time of the job at full speed.
    #[must_use]
    pub fn length_ms(&self) -> u64 {
        self.periods.last().map_or(0, |last| last.0)
    }

    /// Periods of constant usage: the end (ms of own time) and the usage (thousandths).
    #[must_use]
    pub fn periods(&self) -> &[(u64, u64)] {
        &self.periods
    }

    /// The usage at a moment of the job's own time. After the end, it is the last one.
    pub(crate) fn at(&self, own_ms: u64) -> u64 {
        let at = self.periods.partition_point(|(end, _)| *end <= own_ms);
        self.periods.get(at).or(self.periods.last()).map_or(0, |(_, used)| *used)
    }

    /// Total usage, in thousandths times milliseconds.
    #[must_use]
    pub fn work(&self) -> u128 {
        let mut start = 0;
        let parts = self.periods.iter().map(|(end, use_milli)| {
            let length = end - start;
            start = *end;
            u128::from(length) * u128::from(*use_milli)
        });
        parts.sum()
    }

    /// Cuts the profile after `length_ms`. Returns whether it was longer.
    pub(crate) fn truncate(&mut self, length_ms: u64) -> bool {
        let cut = self.length_ms() > length_ms;
        if cut {
            let keep = self.periods.partition_point(|(end, _)| *end < length_ms);
            self.periods.truncate(keep + 1);
            if let Some(last) = self.periods.last_mut() {
                last.0 = length_ms;
            }
            if length_ms == 0 {
                self.periods.clear();
            }
        }
        cut
    }

    /// Applies a function to each usage.
    #[must_use]
    pub(crate) fn mapped(&self, of: impl Fn(u64) -> u64) -> Self {
        let mut mapped = Self::default();
        let mut start = 0;
        for (end, used) in &self.periods {
            mapped.push(end - start, of(*used));
            start = *end;
        }
        mapped
    }

    /// Limits the usage to `most_milli`. Returns whether it was exceeded.
    pub(crate) fn cap(&mut self, most_milli: u64) -> bool {
        let passes = self.periods.iter().any(|(_, used)| *used > most_milli);
        if passes {
            *self = self.mapped(|used| used.min(most_milli));
        }
        passes
    }
}

/// Memory of a job, in thousandths of the trace's unit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    pub request_milli: u64,
    pub profile: Profile,
}

/// A job: a single task that runs to its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    /// Name in the trace.
    pub name: String,
    /// Submission time, from the start of the trace.
    pub submitted_ms: u64,
    /// Requested CPUs, in thousandths.
    pub request_cpus_milli: u64,
    /// CPU usage.
    pub profile: Profile,
    /// Absent if the trace has no memory.
    pub memory: Option<Memory>,
}

/// Counts the corrected errors of a trace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Repairs {
    /// Jobs whose usage exceeded their request. It was cut.
    pub capped: u64,
    /// Jobs without run time, which were dropped.
    pub instant: u64,
    /// Jobs that request more than a node has, which were dropped.
    pub too_large: u64,
    /// Jobs whose usage data end early. They are idle for the rest.
    pub short_usage: u64,
    /// Samples that were negative or not a number. They repeat the previous one.
    pub not_a_use: u64,
    /// Jobs that never started or never ended, which were dropped.
    pub never_ran: u64,
    /// Samples dropped because their usage or limit was negative or not a number.
    pub samples_left_out: u64,
    /// Samples whose time was before that of the previous one. They were sorted in.
    pub backwards: u64,
    /// Steps without samples that repeat the previous step.
    pub carried: u64,
    /// Steps in longer gaps, which count as unused.
    pub gaps: u64,
    /// Tasks dropped because they have no usable sample, or a limit of zero.
    pub no_use: u64,
}

impl fmt::Display for Repairs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let repaired = [
            (self.capped, "jobs or samples cut to their request"),
            (self.instant, "jobs dropped: no run time"),
            (self.too_large, "jobs dropped: larger than a node"),
            (self.short_usage, "jobs whose usage ends early"),
            (self.not_a_use, "samples replaced: negative or not a number"),
            (self.never_ran, "jobs dropped: never started or ended"),
            (self.samples_left_out, "samples dropped: usage or limit negative or not a number"),
            (self.backwards, "samples out of order"),
            (self.carried, "missing steps filled with the last sample"),
            (self.gaps, "missing steps counted as unused"),
            (self.no_use, "tasks dropped: no usable sample, or a limit of zero"),
        ];
        let repaired = repaired.into_iter().filter(|(count, _)| *count > 0);
        let texts: Vec<_> = repaired.map(|(count, what)| format!("{count} {what}")).collect();
        f.write_str(&if texts.is_empty() { "nothing".to_owned() } else { texts.join("; ") })
    }
}

/// All jobs, in the order of submission.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Workload {
    pub jobs: Vec<Job>,
    /// Corrected errors of the trace.
    pub repairs: Repairs,
}

impl Workload {
    /// Corrects or drops invalid jobs, and sorts the others. The first one is submitted at time 0.
    ///
    /// # Errors
    /// There are no usable jobs, or the trace has an error that cannot be corrected.
    pub fn new(mut jobs: Vec<Job>, mut repairs: Repairs) -> Result<Self, WorkloadError> {
        let before = jobs.len();
        jobs.retain(|job| job.profile.length_ms() > 0);
        repairs.instant += (before - jobs.len()) as u64;
        if jobs.is_empty() {
            return Err(WorkloadError::Empty(repairs));
        }
        if jobs.len() > MAX_JOBS {
            return Err(WorkloadError::TooMany(jobs.len()));
        }
        let start = jobs.iter().map(|job| job.submitted_ms).min().unwrap_or(0);
        let mut names = BTreeSet::new();
        for job in &mut jobs {
            job.submitted_ms -= start;
            if !names.insert(job.name.clone()) {
                return Err(WorkloadError::Twice(job.name.clone()));
            }
            if job.submitted_ms.saturating_add(job.profile.length_ms()) > MAX_SPAN_MS {
                return Err(WorkloadError::Span(job.name.clone()));
            }
            let memory_milli = job.memory.as_ref().map_or(0, |memory| memory.request_milli);
            if job.request_cpus_milli.max(memory_milli) > MAX_REQUEST_MILLI {
                return Err(WorkloadError::AsksTooMuch(job.name.clone()));
            }
            if job.request_cpus_milli == 0 {
                return Err(WorkloadError::AsksNothing(job.name.clone()));
            }
            let mut capped = job.profile.cap(job.request_cpus_milli);
            if let Some(memory) = &mut job.memory {
                memory.profile.truncate(job.profile.length_ms());
                capped |= memory.profile.cap(memory.request_milli);
            }
            repairs.capped += u64::from(capped);
        }
        jobs.sort_by_key(|job| job.submitted_ms);
        Ok(Self { jobs, repairs })
    }

    /// Drops jobs that need more than a node has.
    ///
    /// # Errors
    /// No job is left.
    pub fn fitting(mut self, cpus_milli: u64, memory_milli: u64) -> Result<Self, WorkloadError> {
        let before = self.jobs.len();
        let asks = |job: &Job| job.memory.as_ref().map_or(0, |memory| memory.request_milli);
        self.jobs.retain(|job| job.request_cpus_milli <= cpus_milli && asks(job) <= memory_milli);
        self.repairs.too_large += (before - self.jobs.len()) as u64;
        // A replay begins with its first job.
        let first_ms = self.jobs.first().map_or(0, |job| job.submitted_ms);
        self.jobs.iter_mut().for_each(|job| job.submitted_ms -= first_ms);
        if self.jobs.is_empty() { Err(WorkloadError::TooLarge(before)) } else { Ok(self) }
    }

    /// The largest memory request of a job. `None` if the trace has no memory.
    #[must_use]
    pub fn largest_request_memory_milli(&self) -> Option<u64> {
        let asked = self.jobs.iter().filter_map(|job| Some(job.memory.as_ref()?.request_milli));
        asked.max().filter(|most| *most > 0)
    }

    /// The largest CPU request of a job.
    #[must_use]
    pub fn largest_request_cpus_milli(&self) -> u64 {
        self.jobs.iter().map(|job| job.request_cpus_milli).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(name: &str, submitted_ms: u64, parts: &[(u64, u64)]) -> Job {
        let mut profile = Profile::default();
        parts.iter().for_each(|(length, used)| profile.push(*length, *used));
        Job { name: name.into(), submitted_ms, request_cpus_milli: 1_000, profile, memory: None }
    }

    #[test]
    fn profiles_merge_equal_periods_and_can_be_cut_and_capped() {
        let mut profile = job("a", 0, &[(10, 5), (0, 9), (10, 5), (20, 7)]).profile;
        assert_eq!(profile.periods(), [(20, 5), (40, 7)]);
        assert_eq!(profile.work(), 20 * 5 + 20 * 7);
        assert!(profile.cap(6) && !profile.cap(6));
        assert!(profile.truncate(30) && !profile.truncate(30));
        assert_eq!(profile.periods(), [(20, 5), (30, 6)]);
        assert!(profile.truncate(0));
        assert_eq!(profile.length_ms(), 0);
    }

    #[test]
    fn invalid_jobs_are_errors_or_counted() {
        let new = |jobs| Workload::new(jobs, Repairs::default());
        assert_eq!(new(vec![]), Err(WorkloadError::Empty(Repairs::default())));
        let instant = Repairs { instant: 1, ..Repairs::default() };
        assert_eq!(new(vec![job("a", 0, &[])]), Err(WorkloadError::Empty(instant)));
        let much = Job { request_cpus_milli: MAX_REQUEST_MILLI + 1, ..job("a", 0, &[(1, 1)]) };
        assert_eq!(new(vec![much]), Err(WorkloadError::AsksTooMuch("a".into())));
        let twice = vec![job("a", 0, &[(1, 1)]), job("a", 5, &[(1, 1)])];
        assert_eq!(new(twice), Err(WorkloadError::Twice("a".into())));
        let long = vec![job("a", 0, &[(u64::MAX, 1)])];
        assert_eq!(new(long), Err(WorkloadError::Span("a".into())));
        let ok = new(vec![job("b", 9, &[(5, 2_000)]), job("c", 7, &[(5, 1)]), job("d", 8, &[])]);
        let ok = ok.unwrap();
        assert_eq!((ok.repairs.capped, ok.repairs.instant), (1, 1));
        assert_eq!((ok.jobs[0].name.as_str(), ok.jobs[1].submitted_ms), ("c", 2));
        assert_eq!(ok.clone().fitting(1_000, 0).unwrap(), ok);
        assert_eq!(ok.fitting(999, 0), Err(WorkloadError::TooLarge(2)));
        let mut large = job("m", 0, &[(5, 1)]);
        let mut profile = Profile::default();
        profile.push(9, 30);
        large.memory = Some(Memory { request_milli: 20, profile });
        let large = new(vec![large]).unwrap();
        let memory = large.jobs[0].memory.as_ref().unwrap();
        assert_eq!(
            memory.profile.periods(),
            [(5, 20)],
            "cut to the job's run time and to its request"
        );
        assert_eq!(large.largest_request_memory_milli(), Some(20));
        assert_eq!(large.fitting(1_000, 19), Err(WorkloadError::TooLarge(1)));
    }
}
