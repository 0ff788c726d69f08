//! Compares several predictors on one trace.

use super::{ForecastError, Metrics, NamedPredictor, PlacedTrace, Placement, Rule, Setting};
use crate::trace::{Repairs, Resource, Trace};
use std::{
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::Duration,
};

/// By default, less time is skipped at the start of traces shorter than this.
const SHORT: Duration = Duration::from_secs(2 * 86_400);

/// Settings of a comparison.
#[derive(Clone, Debug)]
pub struct Terms {
    /// How to assign tasks to machines.
    pub rule: Rule,
    /// Seed of the assignment.
    pub seed: u64,
    /// The horizons to forecast.
    pub horizons: Vec<Duration>,
    /// Target violation rate.
    pub target: f64,
    /// Time to skip at the start of the evaluation. Unset: a day, or 2 h for traces shorter than
    /// two days.
    pub skip: Option<Duration>,
    /// Number of threads. Unset: number of CPUs.
    pub threads: Option<usize>,
}

/// The result of one predictor at one horizon.
#[derive(Clone, Debug, serde::Serialize)]
pub struct Row {
    /// Name of the predictor.
    pub predictor: &'static str,
    pub horizon_s: u64,
    /// Absent if the trace is too short for the horizon.
    #[serde(rename = "figures")]
    pub metrics: Option<Metrics>,
}

/// The results of all predictors, with the trace's properties.
#[derive(Clone, Debug, serde::Serialize)]
pub struct Comparison {
    pub resource: Resource,
    /// Length of a step.
    pub step_s: u64,
    /// Number of steps.
    pub steps: usize,
    /// Number of tasks.
    pub tasks: usize,
    /// Number of machines.
    pub machines: usize,
    /// Number of tasks that are larger than a machine.
    pub oversized_tasks: usize,
    /// Seed of the assignment.
    pub seed: u64,
    /// Time at the start that was not evaluated.
    pub skipped_s: u64,
    /// Target violation rate.
    pub target: f64,
    /// Share of all limits that was used.
    pub used_share: f64,
    /// Corrected errors of the trace.
    pub repairs: Repairs,
    /// One row for each horizon and predictor. The perfect forecast comes first.
    pub rows: Vec<Row>,
}

impl Comparison {
    /// Assigns the tasks, runs all predictors and evaluates them. `after_step` is called for each
    /// predictor and step, from several threads. The result does not depend on the number of
    /// threads.
    pub fn run(
        trace: &Trace,
        predictors: &[NamedPredictor],
        terms: &Terms,
        after_step: &(dyn Fn() + Sync),
    ) -> Result<Self, ForecastError> {
        let placement = Placement::new(trace, terms.rule, terms.seed);
        let placed_trace = PlacedTrace::new(trace, &placement, &terms.horizons)?;
        let skip = terms.skip.unwrap_or_else(|| default_skip(trace));
        let skip_steps = skip.as_nanos().div_ceil(trace.step.as_nanos().max(1)) as usize;
        let evaluate = Evaluation { placed_trace: &placed_trace, skip_steps, target: terms.target };
        if terms.horizons.iter().all(|horizon| evaluate.steps(*horizon).is_empty()) {
            let (steps, step_s) = (trace.steps, trace.step.as_secs());
            return Err(ForecastError::TooShort { steps, step_s, skip_s: skip.as_secs() });
        }
        let setting = Setting {
            resource: trace.resource,
            machines: placed_trace.machines(),
            horizons: terms.horizons.clone(),
            target: terms.target,
            cold: skip,
        };
        let results = evaluate.all(predictors, &setting, terms.threads, after_step);
        let mut rows = Vec::new();
        for (number, horizon) in terms.horizons.iter().enumerate() {
            let row = |predictor, metrics: &[Option<Metrics>]| Row {
                predictor,
                horizon_s: horizon.as_secs(),
                metrics: metrics[number].clone(),
            };
            rows.push(row("oracle", &evaluate.oracle()));
            let named = predictors.iter().zip(&results);
            rows.extend(named.map(|(predictor, metrics)| row(predictor.name, metrics)));
        }
        let (used, limit): (f64, f64) =
            (placed_trace.used.iter().sum(), placed_trace.limit.iter().sum());
        Ok(Self {
            resource: trace.resource,
            step_s: trace.step.as_secs(),
            steps: trace.steps,
            tasks: trace.series.len(),
            machines: placed_trace.machines(),
            oversized_tasks: placement.oversized,
            seed: terms.seed,
            skipped_s: skip.as_secs(),
            target: terms.target,
            used_share: used / limit,
            repairs: trace.repairs,
            rows,
        })
    }
}

fn default_skip(trace: &Trace) -> Duration {
    let length = trace.step * u32::try_from(trace.steps).unwrap_or(u32::MAX);
    Duration::from_secs(if length >= SHORT { 86_400 } else { 2 * 3_600 })
}

struct Evaluation<'a> {
    placed_trace: &'a PlacedTrace<'a>,
    skip_steps: usize,
    target: f64,
}

impl Evaluation<'_> {
    /// The steps whose whole horizon is inside the trace.
    fn steps(&self, horizon: Duration) -> std::ops::Range<usize> {
        let known = self.placed_trace.horizons.iter().find(|other| other.length == horizon);
        let end =
            known.map_or(0, |known| self.placed_trace.trace.steps.saturating_sub(known.steps));
        self.skip_steps..end.max(self.skip_steps)
    }

    fn metrics(&self, grids: &[&Vec<f64>]) -> Vec<Option<Metrics>> {
        let horizons = self.placed_trace.horizons.iter().zip(grids);
        horizons
            .map(|(horizon, grid)| {
                let steps = self.steps(horizon.length);
                Metrics::evaluate(self.placed_trace, horizon, grid, steps, self.target)
            })
            .collect()
    }

    fn oracle(&self) -> Vec<Option<Metrics>> {
        let grids: Vec<_> =
            self.placed_trace.horizons.iter().map(|horizon| &horizon.oracle).collect();
        self.metrics(&grids)
    }

    /// Runs one predictor per thread, because a predictor may learn from all machines.
    fn all(
        &self,
        predictors: &[NamedPredictor],
        setting: &Setting,
        threads: Option<usize>,
        after_step: &(dyn Fn() + Sync),
    ) -> Vec<Vec<Option<Metrics>>> {
        let usual = || thread::available_parallelism().map_or(1, usize::from);
        let threads = threads.unwrap_or_else(usual).clamp(1, predictors.len().max(1));
        let next = AtomicUsize::new(0);
        let results = Mutex::new(vec![Vec::new(); predictors.len()]);
        let work = || {
            while let Some(predictor) = predictors.get(next.fetch_add(1, Ordering::Relaxed)) {
                let mut fleet = predictor.make(setting);
                let grids = self.placed_trace.predict(fleet.as_mut(), after_step);
                let metrics = self.metrics(&grids.iter().collect::<Vec<_>>());
                let number = predictors.iter().position(|other| std::ptr::eq(other, predictor));
                let mut results = results.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
                if let Some(result) = number.and_then(|number| results.get_mut(number)) {
                    *result = metrics;
                }
            }
        };
        thread::scope(|scope| {
            for _ in 1..threads {
                scope.spawn(work);
            }
            work();
        });
        results.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}
