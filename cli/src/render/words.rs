//! The words for states and switches, on the command line and in JSON.

use headroom_proto::v1::{AgentStanding, AgentState, LendingMode};

/// The operators' decision about a node in one word; `None` if there is none.
pub(crate) fn standing(agent: &AgentState) -> Option<&'static str> {
    match agent.standing() {
        AgentStanding::Unspecified | AgentStanding::Active => None,
        AgentStanding::Deactivated => Some("deactivated"),
        AgentStanding::Draining => Some("draining"),
        AgentStanding::Drained => Some("drained"),
    }
}

/// The position of a switch in settings, on the command line and in JSON.
pub(crate) fn lending(mode: LendingMode) -> &'static str {
    match mode {
        LendingMode::On | LendingMode::Unspecified => "on",
        LendingMode::Shadow => "shadow",
        LendingMode::Off => "off",
    }
}
