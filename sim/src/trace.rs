//! Traces: the limit and usage of tasks in equal time steps.
//!
//! Each format has its own reader. [`Repairs`] counts the corrected errors of a trace; other errors
//! name the file and the line. `docs/guides/evaluating-forecasts.md` documents the formats.

mod bitbrains;
mod csv;
mod error;
mod gather;
mod gcd;
mod lines;
mod openb;
mod percentages;
mod planetlab;
mod repairs;
pub(crate) mod source;
pub(crate) mod surf;
pub(crate) mod swf;

pub use error::TraceError;
pub use openb::{Node, Pod, read_nodes, read_pods};
pub use repairs::Repairs;
pub use swf::{Adjusted, LeftOut};

pub(crate) use lines::{Lines, Place};
use std::{path::Path, time::Duration};

/// A resource in a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Resource {
    /// CPU time.
    Cpu,
    /// Memory.
    #[value(name = "mem", alias = "memory")]
    Memory,
}

/// The format of a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    /// Bitbrains (GWA-T-12) as published: a folder or .zip with a file for each VM. Or all VMs in one file:
    /// `#vm N`, then unix s, cores, MHz provisioned, MHz used, KB provisioned, KB active
    Bitbrains,
    /// SURF Lisa in OpenDC's format: NAME-tasks.csv, with NAME-usage-rle.csv beside it (CPU only)
    Surf,
    /// PlanetLab: folders of files with one CPU percentage for each 5 minutes of a day (CPU only)
    Planetlab,
    /// Google 2011, as derived by HiPro-IT: files with CPU and memory percentages for each 5
    /// minutes of a day
    Gcd,
    /// Alibaba openb: requests and waits of pods, without usage (not for forecasts)
    Openb,
    /// Your own trace: a header, then time_s,task,cpu_limit,cpu_used,memory_limit,memory_used
    Csv,
    /// Standard Workload Format: the users and jobs of a batch system, without usage (only for schedule)
    Swf,
}

/// The usage of one task, from step `first` on.
#[derive(Clone, Debug, PartialEq)]
pub struct Series {
    /// Name of the task in the trace.
    pub name: String,
    /// The first step with the task.
    pub first: usize,
    /// The maximum usage.
    pub limit: f32,
    /// What `limit` is in CPUs or MiB, if the format says that.
    pub size: Option<f32>,
    /// Usage in each step, at most `limit`.
    pub used: Vec<f32>,
}

impl Series {
    /// The first step after the task's end.
    #[must_use]
    pub fn end(&self) -> usize {
        self.first + self.used.len()
    }
}

/// The usage of one resource by all tasks of a trace.
#[derive(Clone, Debug)]
pub struct Trace {
    /// The resource.
    pub resource: Resource,
    /// Length of a step.
    pub step: Duration,
    /// Start of step 0, in seconds by the trace's clock.
    pub start_s: i64,
    /// Number of steps.
    pub steps: usize,
    /// All tasks, in the order of the file.
    pub series: Vec<Series>,
    /// Corrected errors.
    pub repairs: Repairs,
}

/// How to read a trace.
#[derive(Clone, Debug)]
pub struct Reading {
    /// The format.
    pub format: Format,
    /// The resource to read.
    pub resource: Resource,
    /// Length of a step. Unset: that of the format, or for csv the most common interval between
    /// samples.
    pub step: Option<Duration>,
    /// Reads only the files of an archive or folder whose names start with this.
    pub only: Option<String>,
}

/// Reads a trace.
pub fn read(path: &Path, reading: &Reading) -> Result<Trace, TraceError> {
    let trace = match reading.format {
        Format::Bitbrains => bitbrains::read(path, reading),
        Format::Surf => surf::read(path, reading),
        Format::Planetlab => planetlab::read(path, reading),
        Format::Gcd => gcd::read(path, reading),
        Format::Csv => csv::read(path, reading),
        Format::Openb => Err(TraceError::File {
            file: path.display().to_string(),
            what: "openb contains requests but no usage, so there is nothing to forecast \
                   (it serves `headroom simulate schedule`)"
                .to_owned(),
        }),
        Format::Swf => Err(TraceError::File {
            file: path.display().to_string(),
            what: "swf contains jobs but no usage; replay it with `headroom simulate schedule`"
                .to_owned(),
        }),
    };
    trace.map(|trace| trace.cut_to_limits())
}

/// Whether a trace contains memory usage.
pub fn has_memory(path: &Path, format: Format) -> Result<bool, TraceError> {
    match format {
        Format::Bitbrains | Format::Gcd => Ok(true),
        Format::Csv => csv::has_memory(path),
        Format::Surf | Format::Planetlab | Format::Openb | Format::Swf => Ok(false),
    }
}

impl Trace {
    /// Number of tasks in the busiest step.
    #[must_use]
    pub fn max_tasks_in_a_step(&self) -> usize {
        let comes = self.series.iter().map(|series| (series.first, 1i64));
        let goes = self.series.iter().map(|series| (series.end(), -1i64));
        let mut changes: Vec<_> = comes.chain(goes).collect();
        changes.sort_unstable(); // who goes in a step goes before who comes
        let mut present = 0;
        let counts = changes.into_iter().map(|(_, change)| {
            present += change;
            present
        });
        counts.max().map_or(0, |most| most as usize)
    }

    /// Cuts usage to the limits, because rounding a mean could exceed them.
    fn cut_to_limits(mut self) -> Self {
        for series in &mut self.series {
            for used in &mut series.used {
                *used = used.min(series.limit);
            }
        }
        self
    }
}

fn cpu_only(path: &Path, resource: Resource, format: &str) -> Result<(), TraceError> {
    if resource == Resource::Cpu {
        return Ok(());
    }
    let what = format!("{format} traces contain only CPU usage; use --resource cpu");
    Err(TraceError::File { file: path.display().to_string(), what })
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A trace of tasks with a limit of 10. Each has its first step and its usage.
    pub(crate) fn trace_of(series: &[(usize, Vec<u8>)]) -> Trace {
        let series: Vec<Series> = series
            .iter()
            .map(|(first, used)| Series {
                size: None,
                name: String::new(),
                first: *first,
                limit: 10.0,
                used: used.iter().map(|used| f32::from(*used)).collect(),
            })
            .collect();
        let steps = series.iter().map(Series::end).max().unwrap_or(0);
        let (step, repairs) = (Duration::from_secs(300), Repairs::default());
        Trace { resource: Resource::Cpu, step, start_s: 0, steps, series, repairs }
    }

    #[test]
    fn most_present_finds_the_busiest_step() {
        let trace = trace_of(&[(0, vec![1; 5]), (3, vec![1; 4]), (5, vec![1; 2]), (9, vec![1])]);
        assert_eq!(trace.max_tasks_in_a_step(), 2);
    }
}
