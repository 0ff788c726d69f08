//! Converts the accuracy of an agent's recent forecasts, and the peak that they rest on.

use super::{Wrong, at_most, cut, measured, wrong};
use headroom_proto::v1;
use headroom_types::forecast::{Accuracy, DayPeak, Quality, Resource, Warmup};
use std::time::Duration;

pub use headroom_server::wire::{day_peak_out, quality_out};

/// Maximum number of entries, one for each resource and horizon.
const MAX_QUALITIES: usize = 16;
const FIELD: &str = "report.node.forecast_quality";

pub(crate) fn qualities_in(given: Vec<v1::ForecastQuality>) -> Result<Vec<Quality>, Wrong> {
    at_most(FIELD, given.len(), MAX_QUALITIES)?;
    given.into_iter().map(quality_in).collect()
}

fn quality_in(given: v1::ForecastQuality) -> Result<Quality, Wrong> {
    let resource = match given.resource() {
        v1::ForecastResource::Cpus => Resource::Cpus,
        v1::ForecastResource::Memory => Resource::Memory,
        v1::ForecastResource::Unspecified => {
            return Err(wrong(FIELD, "names no resource that this allocator knows"));
        }
    };
    let peak = measured(FIELD, given.peak)?.map(|peak| (peak * 1e3) as u64);
    Ok(Quality {
        resource,
        horizon: Duration::from_millis(given.horizon_ms),
        peak,
        target: measured(FIELD, Some(given.target))?.unwrap_or_default(),
        calibrated: given.calibrated,
        accuracy: accuracy_in(&given)?,
        reason: cut(given.reason),
    })
}

/// All metrics, or none: without one of them the others say little.
fn accuracy_in(given: &v1::ForecastQuality) -> Result<Option<Accuracy>, Wrong> {
    let savings = given.savings.filter(|savings| savings.is_finite());
    let metrics = (
        measured(FIELD, given.forecasts)?,
        measured(FIELD, given.violation_rate)?,
        measured(FIELD, given.severity)?,
        savings,
    );
    let held_per_used = measured(FIELD, given.held_per_used)?;
    let (Some(forecasts), Some(violation_rate), Some(severity), Some(savings)) = metrics else {
        return Ok(None);
    };
    Ok(Some(Accuracy { forecasts, violation_rate, severity, savings, held_per_used }))
}

pub(crate) fn day_peak_in(given: v1::DayPeak) -> Result<DayPeak, Wrong> {
    let field = "report.node.cpu_day_peak";
    let milli = |cpus| Ok(measured(field, Some(cpus))?.unwrap_or_default() * 1e3);
    Ok(DayPeak {
        peak: milli(given.cpus)?,
        system: milli(given.system_cpus)?,
        age: Duration::from_millis(given.age_ms),
        fades_in: Duration::from_millis(given.fades_in_ms),
    })
}

pub(crate) fn warmup_in(given: v1::Warmup) -> Result<Warmup, Wrong> {
    let requested = measured("report.node.warmup", Some(given.young_requested))?;
    Ok(Warmup {
        node: Duration::from_millis(given.node_ms),
        young_requested: (requested.unwrap_or_default() * 1e3).round() as u64,
        oldest_young: Duration::from_millis(given.oldest_young_ms),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quality_comes_through_as_it_is_and_nonsense_does_not() {
        let wire = v1::ForecastQuality {
            resource: v1::ForecastResource::Memory.into(),
            horizon_ms: 600_000,
            peak: Some(1.5),
            target: 0.01,
            calibrated: true,
            forecasts: Some(96.0),
            violation_rate: Some(0.02),
            severity: Some(0.001),
            savings: Some(0.5),
            held_per_used: Some(2.0),
            reason: String::new(),
        };
        let core = qualities_in(vec![wire.clone()]).unwrap();
        assert_eq!(quality_out(&core[0]), wire);
        assert!(qualities_in(vec![wire.clone(); 17]).is_err());
        let odd = v1::ForecastQuality { severity: Some(f64::NAN), ..wire.clone() };
        assert!(qualities_in(vec![odd]).unwrap_err().to_string().contains("forecast_quality"));
        let unjudged = v1::ForecastQuality {
            forecasts: None,
            reason: "no forecast of 600 s has come due yet".into(),
            ..wire
        };
        let core = qualities_in(vec![unjudged]).unwrap();
        assert_eq!(core[0].accuracy, None, "half of the metrics are none");
    }
}
