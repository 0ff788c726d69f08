//! Who else is being offered what is missing, and until when.

use super::Why;
use crate::{
    amounts::time::Time,
    model::{agents::Agent, state::State},
};

/// Frameworks that are named of one agent.
const MAX_NAMED: usize = 3;

impl State {
    /// Frameworks with offers of the agent's resources that have not answered yet; empty: none.
    pub(super) fn offered_to_others(&self, now: Time, agent: &Agent) -> String {
        let offers = agent.offers.iter().filter_map(|id| self.offers.get(*id));
        let named = offers.take(MAX_NAMED).filter_map(|offer| {
            let name = &self.frameworks.get(&offer.framework)?.info.name;
            let (has, seconds) =
                (&offer.made.resources.amounts, offer.expires.since(now).as_secs());
            Some(format!("; framework {name} is being offered {has}, for {seconds} s at most"))
        });
        named.collect()
    }
}

impl Why {
    /// Takes out what `offered_to_others` has added, for a caller who may not see others.
    pub fn hide_other_frameworks(&mut self) {
        const END: &str = " s at most";
        for (_, _, reason) in &mut self.agents {
            if let (Some(start), Some(end)) = (reason.find("; framework "), reason.rfind(END))
                && start < end
            {
                reason.replace_range(start..end + END.len(), "; more is being offered to others");
            }
        }
    }
}
