//! What the first view of the web UI shows: the cluster in one look.

use super::{
    bars::{Bar, Sums},
    bundle,
    owners::{Owners, Work},
    strip::Strip,
    unhealthy::{HealthSummary, Introductions, Unhealthy},
};
use headroom_allocator_core::{losses::LossLimit, machine::State};
use headroom_allocator_service::state::view::View;
use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
pub(super) struct Cluster {
    /// Tells a page of another build that it is old.
    build: &'static str,
    step: u64,
    /// Until the next such look.
    pub(super) pace_ms: u64,
    nodes: usize,
    bars: Vec<Bar>,
    strip: Strip,
    lending: Lending,
    owners: Owners,
    #[serde(rename = "unwell")]
    unhealthy: Unhealthy,
    running: usize,
    /// Problems of the whole cluster.
    troubles: Vec<String>,
}

#[derive(Clone, Debug, Serialize)]
struct Lending {
    mode: &'static str,
    /// What is lent, in nodes of average size.
    nodes: Option<f64>,
    tasks: usize,
    /// How often nodes have taken lent resources back, each since its agent started.
    reclaims: u64,
    /// Why no node lends, where one reason is known.
    why_not: Option<String>,
}

impl Cluster {
    pub(super) fn of(view: &View, said: &Introductions, trouble: Option<String>) -> Self {
        let state = &view.state;
        let (mut sums, mut health) = (Sums::default(), HealthSummary::default());
        for agent in state.agents.iter() {
            health.examine(agent, said.get(&agent.id));
            if agent.connected {
                sums.add_agent(agent);
            }
        }
        let work = Work::of(view, &mut sums);
        Self {
            build: bundle::hash(),
            step: state.ledger.steps,
            pace_ms: 0,
            nodes: state.agents.len(),
            bars: sums.bars(),
            strip: Strip::of(state.agents.iter().filter(|agent| agent.connected), &work.lent_use),
            lending: Lending {
                mode: state.lending_mode().word(),
                nodes: sums.lent_nodes(),
                tasks: work.lent,
                reclaims: state.agents.iter().map(|agent| agent.report.reclaims).sum(),
                why_not: why_not_lending(state),
            },
            owners: work.owners(view),
            unhealthy: health.report(),
            running: work.running,
            troubles: trouble.into_iter().chain(overdue(state)).collect(),
        }
    }

    /// Without names of tasks, for readers who may not see those of others.
    pub(super) fn without_names(mut self) -> Self {
        self.owners.longest.clear();
        self
    }
}

/// The reason of the first node, if none lends.
fn why_not_lending(state: &State) -> Option<String> {
    let mut agents = state.agents.iter().filter(|agent| agent.connected);
    let first = state.why_not_lending(agents.next()?)?;
    agents.all(|agent| state.why_not_lending(agent).is_some()).then_some(first)
}

fn overdue(state: &State) -> Option<String> {
    let (overdue, LossLimit { window, .. }) = (state.losses.overdue(), state.settings.agent_losses);
    (overdue > 0).then(|| {
        let minutes = window.as_secs() / 60;
        format!(
            "{overdue} silent nodes are not declared lost yet, because only a part may be in {minutes} minutes: \
             check the network"
        )
    })
}
