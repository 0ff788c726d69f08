//! Prefers the nodes that have a task's image, among those whose lent CPUs are idle. No task waits for one of them.

use super::overcommit::rounds_up;
use crate::model::{agents::Agent, request::Request, state::State};
use headroom_types::resources::Amounts;

/// A preemption costs more than a pull. So lent work follows its image only to a node that is about as calm as the best.
const MAX_EXTRA_RISK_MILLI: u16 = 20;

impl State {
    /// The slot of the `allowed` agent that suits these amounts of `request` best.
    pub(crate) fn best_agent(
        &self,
        revocable: bool,
        (request, amounts): (&Request, Amounts),
        mut allowed: impl FnMut(usize) -> bool,
    ) -> Option<usize> {
        let best = self.nearest_to_image(revocable, (request, amounts), &mut allowed)?;
        let is_busy = |slot| self.agents.at(slot).is_some_and(|it| rounds_up(it, &self.settings));
        if !revocable || !is_busy(best) {
            return Some(best);
        }
        let mut is_idle = |slot| !is_busy(slot) && allowed(slot);
        self.nearest_to_image(revocable, (request, amounts), &mut is_idle).or(Some(best))
    }

    fn nearest_to_image(
        &self,
        revocable: bool,
        (request, amounts): (&Request, Amounts),
        allowed: &mut impl FnMut(usize) -> bool,
    ) -> Option<usize> {
        let columns = self.agents.columns(revocable);
        let best = columns.best(amounts, &mut *allowed)?;
        let Some(image) = request.nodes.as_ref().and_then(|nodes| nodes.image.as_ref()) else {
            return Some(best);
        };
        let max_risk_milli = self.agents.at(best)?.risk_milli() + MAX_EXTRA_RISK_MILLI;
        let is_preferred = |agent: &Agent| {
            agent.report.images.contains_key(image)
                && (!revocable || agent.risk_milli() <= max_risk_milli)
        };
        columns
            .best(amounts, |slot| self.agents.at(slot).is_some_and(is_preferred) && allowed(slot))
            .or(Some(best))
    }
}
