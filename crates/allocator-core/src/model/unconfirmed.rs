//! Launch orders that an agent has not confirmed. [`crate::machine::launch`] repeats them.

use crate::model::order::{AgentOrder, LaunchOrder};
use std::sync::Arc;

/// An order as it was sent.
#[derive(Clone, Debug)]
pub(crate) enum Sent {
    Single(Arc<LaunchOrder>),
    Group(Arc<[LaunchOrder]>),
}

impl Sent {
    pub(crate) fn launches(&self) -> &[LaunchOrder] {
        match self {
            Self::Single(order) => std::slice::from_ref(order),
            Self::Group(orders) => orders,
        }
    }

    pub(crate) fn order(&self) -> AgentOrder {
        match self {
            Self::Single(order) => AgentOrder::Launch(Arc::clone(order)),
            Self::Group(orders) => AgentOrder::LaunchGroup(Arc::clone(orders)),
        }
    }
}

/// An order that the agent has not confirmed.
#[derive(Clone, Debug)]
pub(crate) struct Unconfirmed {
    pub(crate) sent: Sent,
    pub(crate) repeats: u8,
    /// The agent has stored it, or one that it repeats.
    pub(crate) is_stored: bool,
}

impl Unconfirmed {
    pub(crate) const fn new(sent: Sent) -> Self {
        Self { sent, repeats: 0, is_stored: false }
    }
}
