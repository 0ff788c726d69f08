//! The counters and histograms that the driver maintains.

use headroom_allocator_core::effect::{AgentOrder, Effect, FrameworkEvent};
use headroom_types::task_status::{Reason, TaskState};
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{
        counter::Counter,
        family::Family,
        histogram::{Histogram, exponential_buckets},
    },
};

/// Counters and histograms that the driver maintains.
#[derive(Debug)]
pub struct DriverMetrics {
    /// Number of commands per batch.
    pub batch_commands: Histogram,
    /// Time for deciding a batch.
    pub decision_seconds: Histogram,
    /// Time for committing a batch to the registry.
    pub commit_seconds: Histogram,
    /// Offers sent to frameworks.
    pub offers: Counter,
    /// Rescinded offers.
    pub rescinds: Counter,
    /// Launch orders to agents.
    pub launches: Counter,
    /// Kill orders to agents.
    pub kills: Family<ReasonLabel, Counter>,
    /// Task updates sent to frameworks.
    pub updates: Family<StateLabel, Counter>,
    /// Streams that were ended because the client did not read them.
    pub streams_dropped: Counter,
}

/// A reason, as a label.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct ReasonLabel {
    reason: String,
}

/// A task state, as a label.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct StateLabel {
    state: String,
}

impl Default for DriverMetrics {
    fn default() -> Self {
        let seconds = || Histogram::new(exponential_buckets(1e-6, 4.0, 12));
        Self {
            batch_commands: Histogram::new(exponential_buckets(1.0, 2.0, 11)),
            decision_seconds: seconds(),
            commit_seconds: seconds(),
            offers: Counter::default(),
            rescinds: Counter::default(),
            launches: Counter::default(),
            kills: Family::default(),
            updates: Family::default(),
            streams_dropped: Counter::default(),
        }
    }
}

impl DriverMetrics {
    /// Updates the counters for an effect of the core.
    pub fn count(&self, effect: &Effect) {
        match effect {
            Effect::Agent(_, order) => self.count_order(order),
            Effect::Framework(_, event) => self.count_event(event),
            Effect::Persist(_) | Effect::Note(_) => {}
        }
    }

    fn count_order(&self, order: &AgentOrder) {
        match order {
            AgentOrder::Launch(_) => drop(self.launches.inc()),
            AgentOrder::LaunchGroup(orders) => drop(self.launches.inc_by(orders.len() as u64)),
            AgentOrder::Kill { reason, .. } => {
                self.kills.get_or_create(&reason_label(*reason)).inc();
            }
            AgentOrder::Welcome
            | AgentOrder::Heartbeat(_)
            | AgentOrder::Promote { .. }
            | AgentOrder::ToExecutor { .. }
            | AgentOrder::DestroyVolume { .. }
            | AgentOrder::Acknowledge { .. }
            | AgentOrder::Dismiss(_) => {}
        }
    }

    fn count_event(&self, event: &FrameworkEvent) {
        match event {
            FrameworkEvent::Offers(offers) => drop(self.offers.inc_by(offers.len() as u64)),
            FrameworkEvent::Rescind { .. } => drop(self.rescinds.inc()),
            FrameworkEvent::Update(status) => {
                self.updates.get_or_create(&state_label(status.state)).inc();
            }
            FrameworkEvent::Subscribed { .. }
            | FrameworkEvent::EndStream { .. }
            | FrameworkEvent::InverseOffers(_)
            | FrameworkEvent::RescindInverse(_)
            | FrameworkEvent::Operation(_)
            | FrameworkEvent::AgentLost { .. }
            | FrameworkEvent::ExecutorEnded { .. }
            | FrameworkEvent::LostElsewhere { .. }
            | FrameworkEvent::FromExecutor { .. } => {}
        }
    }
}

fn reason_label(reason: Reason) -> ReasonLabel {
    ReasonLabel { reason: snake_case(&format!("{reason:?}")) }
}

pub fn state_label(state: TaskState) -> StateLabel {
    StateLabel { state: snake_case(&format!("{state:?}")) }
}

/// Converts `KilledByOperator` to `killed_by_operator`.
fn snake_case(name: &str) -> String {
    let mut snake_case = String::with_capacity(name.len() + 4);
    for letter in name.chars() {
        if letter.is_uppercase() && !snake_case.is_empty() {
            snake_case.push('_');
        }
        snake_case.extend(letter.to_lowercase());
    }
    snake_case
}
