//! Accuracy of forecasts, by node, resource and horizon: the risk and gain of overcommitting.
//! Metrics that an agent does not report are omitted.

use super::FloatGauge;
use super::registry::Registry;
use headroom_allocator_core::{agents::Agent, machine::State};
use headroom_types::forecast::{Accuracy, Quality, Resource};
use prometheus_client::{encoding::EncodeLabelSet, metrics::family::Family};

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Label {
    agent: String,
    hostname: String,
    resource: &'static str,
    horizon_seconds: u64,
}

type Getter = fn(&Quality) -> Option<f64>;

fn accuracy(of: &Quality, getter: fn(&Accuracy) -> f64) -> Option<f64> {
    of.accuracy.as_ref().map(getter)
}

const GAUGES: [(&str, &str, Getter); 6] = [
    ("agent_forecast_violation_rate", "Share of forecasts that the real peak exceeded", |of| {
        accuracy(of, |accuracy| accuracy.violation_rate)
    }),
    ("agent_forecast_target", "Target violation rate", |of| Some(of.target)),
    ("agent_forecast_severity", "Mean of max(0, peak - forecast) / peak", |of| {
        accuracy(of, |accuracy| accuracy.severity)
    }),
    ("agent_forecast_savings", "Share of the limits that was not kept free", |of| {
        accuracy(of, |accuracy| accuracy.savings)
    }),
    ("agent_forecast_held_over_used", "Forecast per unit of real usage", |of| {
        of.accuracy.and_then(|accuracy| accuracy.held_per_used)
    }),
    (
        "agent_forecasts_judged",
        "Number of forecasts behind these metrics; old ones count less",
        |of| accuracy(of, |accuracy| accuracy.forecasts),
    ),
];

pub(super) fn register(registry: &mut Registry, state: &State) {
    for (name, help, getter) in GAUGES {
        let family = Family::<Label, FloatGauge>::default();
        for agent in state.agents.iter().filter(|agent| agent.connected) {
            for quality in &agent.report.forecast_quality {
                if let Some(value) = getter(quality) {
                    family.get_or_create(&label(agent, quality)).set(value);
                }
            }
        }
        registry.register(name, help, family);
    }
}

fn label(agent: &Agent, quality: &Quality) -> Label {
    Label {
        agent: agent.id.to_string(),
        hostname: agent.node.hostname.clone(),
        resource: match quality.resource {
            Resource::Cpus => "cpus",
            Resource::Memory => "memory",
        },
        horizon_seconds: quality.horizon.as_secs(),
    }
}
