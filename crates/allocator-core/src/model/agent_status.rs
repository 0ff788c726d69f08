//! What operators decide about agents: no new work, no work at all, gone for good.

use std::time::Duration;

/// How an agent is drained.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Drain {
    /// The longest from asking a task to end to forcing it; none: as long as each task itself says.
    pub max_grace: Option<Duration>,
    /// At the end the agent is gone for good.
    pub mark_gone: bool,
}

/// How an agent stands by its operators.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Standing {
    /// Nothing was decided.
    #[default]
    Active,
    /// Nothing of it is offered or lent; what runs there runs on.
    Deactivated,
    /// As deactivated, and what runs there is ended.
    Draining(Drain),
    /// All that ran there has ended.
    Drained(Drain),
    /// It is never let in again.
    Gone,
}

impl Standing {
    /// Whether work may be given to it.
    #[must_use]
    pub const fn is_active(self) -> bool {
        matches!(self, Self::Active)
    }

    /// How it is or was drained.
    #[must_use]
    pub const fn drain(self) -> Option<Drain> {
        match self {
            Self::Draining(drain) | Self::Drained(drain) => Some(drain),
            Self::Active | Self::Deactivated | Self::Gone => None,
        }
    }
}
