//! The servers of a trace: their sizes, and what their owners use in each step.

use super::arguments::{Arguments, Half};
use crate::trace::{self, Reading, Resource, Series, TraceError};
use headroom_types::resources::Amounts;
use std::{collections::BTreeMap, time::Duration};

/// A server is left out if the trace has less of it, in hundredths.
const MIN_COVERED_PERCENT: usize = 95;

#[derive(Clone, Debug)]
pub(super) struct Server {
    pub(super) name: String,
    pub(super) total: Amounts,
    used: Vec<Amounts>,
}

impl Server {
    /// After its end the trace begins anew, so that every job can finish.
    pub(super) fn used(&self, step: usize) -> Amounts {
        self.used[step % self.used.len()]
    }
}

#[derive(Clone, Debug)]
pub(super) struct Servers {
    pub(super) all: Vec<Server>,
    pub(super) step: Duration,
    pub(super) steps: usize,
}

pub(super) fn milli(units: f64) -> u64 {
    (units * 1e3).round() as u64
}

/// The share of its limit that a series uses.
fn share(series: &Series, step: usize) -> f64 {
    let used = step.checked_sub(series.first).and_then(|at| series.used.get(at));
    used.map_or(0.0, |used| f64::from(used / series.limit))
}

impl Servers {
    pub(super) fn read(arguments: &Arguments) -> Result<Self, TraceError> {
        let (path, format) = (&arguments.trace, arguments.format);
        let read =
            |resource| trace::read(path, &Reading { format, resource, step: None, only: None });
        let cpu = read(Resource::Cpu)?;
        let memory =
            trace::has_memory(path, format)?.then(|| read(Resource::Memory)).transpose()?;
        let memory: BTreeMap<_, _> =
            memory.iter().flat_map(|it| &it.series).map(|it| (&it.name, it)).collect();
        let server = |series: &Series| {
            let memory = memory.get(&series.name);
            let cpus = series.size.map_or(arguments.node_cpus, f64::from);
            let mib = memory.and_then(|it| it.size).map_or(arguments.node_memory_mib, f64::from);
            let used = |step| {
                let memory_share = memory.map_or(0.0, |memory| share(memory, step));
                Amounts::of(milli(cpus * share(series, step)), milli(mib * memory_share))
            };
            let is_large = cpus >= arguments.min_node_cpus && mib >= arguments.min_node_memory_mib;
            let is_covered = series.used.len() * 100 >= cpu.steps * MIN_COVERED_PERCENT;
            (is_large && is_covered).then(|| Server {
                name: series.name.clone(),
                total: Amounts::of(milli(cpus), milli(mib)),
                used: (0..cpu.steps).map(used).collect(),
            })
        };
        let (skipped, stride) = match arguments.half {
            None => (0, 1),
            Some(Half::Odd) => (0, 2),
            Some(Half::Even) => (1, 2),
        };
        let all = cpu.series.iter().filter_map(server).skip(skipped).step_by(stride).collect();
        Ok(Self { all, step: cpu.step, steps: cpu.steps })
    }

    /// How many jobs of this size fit into what owners leave idle, on average over the trace.
    pub(super) fn mean_slots(&self, job: Amounts) -> f64 {
        let slots = |server: &Server, used: &Amounts| {
            let idle = server.total.minus(*used);
            (idle.cpus_milli() / job.cpus_milli())
                .min(idle.memory_milli_mib() / job.memory_milli_mib())
        };
        let of_server =
            |server: &Server| server.used.iter().map(|it| slots(server, it)).sum::<u64>();
        self.all.iter().map(of_server).sum::<u64>() as f64 / self.steps as f64
    }
}
