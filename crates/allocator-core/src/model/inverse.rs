//! Inverse offers: the allocator asks frameworks to leave an agent before its machine becomes
//! unavailable. The answer binds nobody: operators read it before they take the machine down.

use crate::model::node::Node;
use headroom_types::{
    ids::{AgentId, FrameworkId, InverseOfferId},
    time::Time,
};
use std::{collections::BTreeMap, sync::Arc};

/// The bound on stored answers of frameworks without tasks on the agent.
pub const MAX_KEPT_ANSWERS: usize = 100_000;

/// What a framework is asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InverseOffer {
    /// Named in the answer.
    pub id: InverseOfferId,
    /// All that it holds of this agent is asked for.
    pub agent: AgentId,
    /// That node, and when it is unavailable.
    pub node: Arc<Node>,
}

/// What a framework said to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// It will be off by then.
    Accepted,
    /// It will not.
    Declined,
}

/// The inverse offer of one agent to one framework.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InverseOfferState {
    pub(crate) asked: Option<InverseOfferId>,
    /// The newest answer, and when it came.
    pub answer: Option<(Answer, Time)>,
    /// Not asked again before.
    pub(crate) quiet_until: Option<Time>,
}

/// All of them.
#[derive(Clone, Debug, Default)]
pub struct InverseOffers {
    pub(crate) pairs: BTreeMap<(AgentId, FrameworkId), InverseOfferState>,
    pub(crate) asked: BTreeMap<InverseOfferId, (AgentId, FrameworkId)>,
}

impl InverseOffers {
    /// What frameworks have answered about an agent, and that they were asked.
    pub fn of(&self, agent: AgentId) -> impl Iterator<Item = (FrameworkId, &InverseOfferState)> {
        let first = FrameworkId::from_number(0);
        let last = FrameworkId::from_number(u64::MAX);
        let pairs = self.pairs.range((agent, first)..=(agent, last));
        pairs.map(|((_, framework), inverse_offer)| (*framework, inverse_offer))
    }

    /// Removes a pair, and returns its unanswered inverse offer.
    pub(crate) fn remove(&mut self, pair: (AgentId, FrameworkId)) -> Option<InverseOfferId> {
        let asked = self.pairs.remove(&pair)?.asked?;
        self.asked.remove(&asked);
        Some(asked)
    }

    /// Whom an inverse offer that stands was made to, about which agent.
    #[must_use]
    pub fn get(&self, id: InverseOfferId) -> Option<(AgentId, FrameworkId)> {
        self.asked.get(&id).copied()
    }
}
