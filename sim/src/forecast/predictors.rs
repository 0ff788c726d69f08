//! All predictors by name.

use super::{
    Fleet, ForecastError, Independent, SharedCalibration,
    published::{
        KoordinatorBatch, KoordinatorLike, Largest, Limit, MachineMaximum, NSigma, RcLike, VpaLike,
    },
};
use crate::trace::Resource;
use headroom_agent_core::forecast::{Headroom, HeadroomSettings, Predictor};
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3_600);

/// Settings for creating a predictor.
#[derive(Clone, Debug)]
pub struct Setting {
    /// The resource.
    pub resource: Resource,
    /// Number of machines.
    pub machines: usize,
    /// The horizons to forecast.
    pub horizons: Vec<Duration>,
    /// Target violation rate, for predictors that support one.
    pub target: f64,
    /// How long a new pod counts with its request, if the published 24 h exceed the trace.
    pub cold: Duration,
}

type Make = Box<dyn Fn(&Setting) -> Box<dyn Fleet> + Send + Sync>;

/// A predictor with its name.
pub struct NamedPredictor {
    /// The name for `--predictor`.
    pub name: &'static str,
    /// A short description with the source.
    pub about: &'static str,
    make: Make,
}

impl NamedPredictor {
    fn new<E: Predictor + 'static>(
        name: &'static str,
        about: &'static str,
        make: impl Fn(&Setting) -> E + Send + Sync + 'static,
    ) -> Self {
        let make: Make =
            Box::new(move |setting| Box::new(Independent::new(setting.machines, || make(setting))));
        Self { name, about, make }
    }

    /// Headroom's predictor, with one calibration for all machines.
    fn shared(name: &'static str, about: &'static str) -> Self {
        let make: Make = Box::new(move |setting| {
            Box::new(SharedCalibration::new(setting.machines, &settings(setting)))
        });
        Self { name, about, make }
    }

    /// Creates the predictor for all machines.
    #[must_use]
    pub fn make(&self, setting: &Setting) -> Box<dyn Fleet> {
        (self.make)(setting)
    }
}

fn settings(setting: &Setting) -> HeadroomSettings {
    HeadroomSettings {
        horizons: setting.horizons.clone(),
        target: setting.target,
        ..HeadroomSettings::default()
    }
}

/// All predictors, in the order of the table.
#[must_use]
pub fn all() -> Vec<NamedPredictor> {
    let maximum =
        |hours: u32, factor: f64| move |_: &Setting| MachineMaximum::new(HOUR * hours, factor);
    let cpu = |setting: &Setting| setting.resource == Resource::Cpu;
    vec![
        NamedPredictor::new("limit", "no overcommitment", |_| Limit::new(1.0)),
        NamedPredictor::new("borg-default", "0.9 of the limits", |_| Limit::new(0.9)),
        NamedPredictor::new("rc-p95-10h", "RC-like, EuroSys 2021", |_| {
            RcLike::new(95.0, HOUR * 10)
        }),
        NamedPredictor::new("rc-p99-10h", "RC-like, EuroSys 2021", |_| {
            RcLike::new(99.0, HOUR * 10)
        }),
        NamedPredictor::new("rc-p99-24h", "RC-like, EuroSys 2021", |_| {
            RcLike::new(99.0, HOUR * 24)
        }),
        NamedPredictor::new("n-sigma-2h", "N-sigma 5, EuroSys 2021", |_| {
            NSigma::new(5.0, HOUR * 2)
        }),
        NamedPredictor::new("n-sigma-10h", "N-sigma 5, EuroSys 2021", |_| {
            NSigma::new(5.0, HOUR * 10)
        }),
        NamedPredictor::new("n-sigma-24h", "N-sigma 5, EuroSys 2021", |_| {
            NSigma::new(5.0, HOUR * 24)
        }),
        NamedPredictor::new("max", "largest of n-sigma-2h and rc-p99-10h, EuroSys 2021", |_| {
            let n_sigma = NSigma::new(5.0, HOUR * 2);
            Largest::new(vec![Box::new(n_sigma), Box::new(RcLike::new(99.0, HOUR * 10))])
        }),
        NamedPredictor::new("koordinator-mid", "decayed p95 (memory p98) x 1.1", move |setting| {
            let predictor =
                if cpu(setting) { KoordinatorLike::cpu() } else { KoordinatorLike::memory() };
            predictor.cold_for(setting.cold)
        }),
        NamedPredictor::new("koordinator-batch", "use now + 40 % (memory 35 %)", move |setting| {
            if cpu(setting) { KoordinatorBatch::cpu() } else { KoordinatorBatch::memory() }
        }),
        NamedPredictor::new("vpa", "decayed p90 x 1.15 of each task", move |setting| {
            if cpu(setting) { VpaLike::cpu() } else { VpaLike::memory() }
        }),
        NamedPredictor::new("machine-max-1d", "the machine's maximum of a day", maximum(24, 1.0)),
        NamedPredictor::new("machine-max-7d", "the machine's maximum of a week", maximum(168, 1.0)),
        NamedPredictor::new("machine-max-1d-x1.1", "the same, plus 10 %", maximum(24, 1.1)),
        NamedPredictor::new("machine-max-7d-x1.1", "the same, plus 10 %", maximum(168, 1.1)),
        NamedPredictor::shared(
            "headroom",
            "Headroom's: peaks of day, week and season, calibrated online",
        ),
        NamedPredictor::new(
            "headroom-alone",
            "the same, but each machine is calibrated separately",
            |setting| Headroom::new(&settings(setting)),
        ),
    ]
}

/// Finds predictors by name. `all` stands for all predictors.
pub fn named(names: &[String]) -> Result<Vec<NamedPredictor>, ForecastError> {
    let mut chosen = Vec::new();
    for name in names {
        if name == "all" {
            return Ok(all());
        }
        let found = all().into_iter().find(|predictor| predictor.name == name);
        chosen.push(found.ok_or_else(|| ForecastError::NoSuchPredictor {
            name: name.clone(),
            known: all().iter().map(|predictor| predictor.name).collect::<Vec<_>>().join(", "),
        })?);
    }
    Ok(chosen)
}
