//! Reads Bitbrains (Grid Workloads Archive GWA-T-12; Shen, van Beek, Iosup, CCGrid 2015): a folder or archive
//! as published, or all VMs in one file.
//!
//! As published, each VM has a file with a header and fields between semicolons. In the one file, a line
//! `#vm NAME` starts a VM. Its samples follow: unix s, cores, CPU provisioned MHz, CPU used MHz, memory
//! provisioned KB, memory active KB. Usage may exceed the provisioned amount by up to 14 %; it is cut.

use super::{
    Lines, Place, Reading, Resource, Trace, TraceError,
    gather::{Gatherer, Sample, Samples},
    source,
};
use std::{io::BufReader, path::Path, time::Duration};

const STEP: Duration = Duration::from_secs(300);
/// Archives have these names.
const ARCHIVES: [&str; 5] = [".zip", ".tar", ".tgz", ".tar.gz", ".tar.xz"];
/// Later times count milliseconds, as the header of the published files says. Most files have seconds.
const LAST_SECOND: f64 = 1e11;

/// How the samples of a file are written.
struct Form {
    separator: char,
    fields: usize,
    /// The places of the provisioned and the used amount.
    cpu: (usize, usize),
    memory: (usize, usize),
}

const PUBLISHED: Form = Form { separator: ';', fields: 11, cpu: (2, 3), memory: (5, 6) };
const ONE_FILE: Form = Form { separator: ',', fields: 6, cpu: (2, 3), memory: (4, 5) };

/// In both forms.
const CORES_FIELD: usize = 1;

/// The samples of one VM, and the most CPUs or MiB that it has had.
#[derive(Default)]
struct Vm {
    samples: Samples,
    size: f64,
}

impl Vm {
    fn close(self, name: &str, gatherer: &mut Gatherer) {
        gatherer.close_sized(name, &self.samples, Some(self.size as f32));
    }
}

impl Form {
    fn sample(
        &self,
        place: Place<'_>,
        line: &str,
        resource: Resource,
        vm: &mut Vm,
    ) -> Result<Sample, TraceError> {
        let fields: Vec<_> = line.split(self.separator).map(str::trim).collect();
        if fields.len() != self.fields {
            let (count, expected) = (fields.len(), self.fields);
            return Err(place.fault(format_args!("{count} fields instead of {expected}")));
        }
        let (limit, used) = match resource {
            Resource::Cpu => self.cpu,
            Resource::Memory => self.memory,
        };
        let time = place.seconds("time", fields[0])?;
        let time_s = if time > LAST_SECOND { time / 1_000.0 } else { time };
        let limit = place.number("provisioned", fields[limit])?;
        vm.size = vm.size.max(match resource {
            Resource::Cpu => fields[CORES_FIELD].parse().unwrap_or_default(),
            Resource::Memory => limit / 1_024.0,
        });
        Ok(Sample {
            time_s: time_s.floor() as i64,
            limit,
            used: place.number("used", fields[used])?,
        })
    }
}

pub(crate) fn read(path: &Path, reading: &Reading) -> Result<Trace, TraceError> {
    let name = path.to_string_lossy().to_lowercase();
    let mut gatherer = Gatherer::new(reading.step.unwrap_or(STEP));
    if path.is_dir() || ARCHIVES.iter().any(|ending| name.ends_with(ending)) {
        published(path, reading, &mut gatherer)?;
    } else {
        one_file(path, reading, &mut gatherer)?;
    }
    gatherer.finish(&path.display().to_string(), reading.resource)
}

fn published(path: &Path, reading: &Reading, gatherer: &mut Gatherer) -> Result<(), TraceError> {
    source::each_member(path, |name, content| {
        let is_wanted = reading.only.as_ref().is_none_or(|only| name.starts_with(only));
        let Some(vm) = name.strip_suffix(".csv").filter(|_| is_wanted) else { return Ok(()) };
        let mut lines = Lines::new(format!("{}: {name}", path.display()), BufReader::new(content));
        let mut read = Vm::default();
        while let Some((place, line)) = lines.next()? {
            if !line.is_empty() && !line.starts_with("Timestamp") {
                let sample = PUBLISHED.sample(place, line, reading.resource, &mut read)?;
                gatherer.note(&mut read.samples, sample, place)?;
            }
        }
        read.close(vm, gatherer);
        Ok(())
    })
}

fn one_file(path: &Path, reading: &Reading, gatherer: &mut Gatherer) -> Result<(), TraceError> {
    let mut lines = Lines::new(path.display(), source::open(path)?);
    let (mut vm, mut read) = (None::<String>, Vm::default());
    while let Some((place, line)) = lines.next()? {
        if let Some(next) = line.strip_prefix("#vm") {
            let next = next.trim().to_owned();
            if let Some(vm) = vm.replace(next) {
                std::mem::take(&mut read).close(&vm, gatherer);
            }
            continue;
        }
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let sample = ONE_FILE.sample(place, line, reading.resource, &mut read)?;
        if vm.is_none() {
            return Err(place.fault("a sample before the first `#vm` line"));
        }
        gatherer.note(&mut read.samples, sample, place)?;
    }
    if let Some(vm) = vm {
        read.close(&vm, gatherer);
    }
    Ok(())
}
