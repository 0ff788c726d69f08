//! What an event is about.

use super::Entry;
use crate::cluster::{connection::Client, probabilities::Who};
use std::sync::Arc;

/// What an event is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    Allocator,
    Node(usize),
    Framework(usize),
    Task(Arc<str>),
    Kept(String),
}

impl Entry {
    /// What it is about; a person who looks for one of these wants to see it.
    pub(super) fn is_about(&self, subject: &Subject) -> bool {
        match (self, subject) {
            (
                Self::AllocatorStarts { .. }
                | Self::AllocatorDies { .. }
                | Self::TermEnds
                | Self::DiskFills
                | Self::RegistryLost { .. }
                | Self::DiskHasRoom
                | Self::Secures { .. }
                | Self::Heals,
                _,
            ) => true,
            (
                Self::Speaks { .. }
                | Self::Writes { .. }
                | Self::Stops { who: Who::Allocator(_), .. }
                | Self::LosesEnsemble { .. }
                | Self::LosesAgents { .. }
                | Self::Expires { .. }
                | Self::ClockJumps { who: Who::Allocator(_) },
                Subject::Allocator,
            ) => true,
            (
                Self::Starts { task, .. }
                | Self::Killed { task, .. }
                | Self::Ends { task, .. }
                | Self::Reports { task, .. }
                | Self::Launches { task, .. }
                | Self::Accepted { task, .. }
                | Self::Kills { task, .. }
                | Self::Told { task, .. },
                Subject::Task(name),
            ) => task == name,
            (
                Self::Linked { node, .. }
                | Self::Unlinked { node }
                | Self::ShutOut { node }
                | Self::CutOff { client: Client::Agent(node), .. }
                | Self::Stops { who: Who::Agent(node), .. }
                | Self::NodeDiskFills { node, .. }
                | Self::NodeDiskLost { node }
                | Self::AgentRestarts { node }
                | Self::Reboots { node }
                | Self::Ignores { node, .. }
                | Self::NodeIs { node, .. }
                | Self::ListsHeld { node, .. }
                | Self::Starts { node, .. }
                | Self::Ends { node, .. },
                Subject::Node(about),
            ) => node == about,
            (
                Self::Subscribed { framework, .. }
                | Self::Refused { framework }
                | Self::Unsubscribed { framework }
                | Self::CutOff { client: Client::Framework(framework), .. }
                | Self::Stops { who: Who::Framework(framework), .. }
                | Self::Repeats { framework }
                | Self::WantsGang { framework, .. }
                | Self::OfferedGang { framework, .. }
                | Self::TearsDown { framework }
                | Self::TornDown { framework },
                Subject::Framework(about),
            ) => framework == about,
            (
                Self::WantsKept { name, .. }
                | Self::ToldKept { name, .. }
                | Self::Removes { volume: name, .. }
                | Self::Asks { setting: name, .. }
                | Self::Answers { setting: name, .. },
                Subject::Kept(about),
            ) => name == about,
            (Self::Closes { client }, Subject::Node(node)) => *client == Client::Agent(*node),
            (Self::Closes { client }, Subject::Framework(framework)) => {
                *client == Client::Framework(*framework)
            }
            (Self::Lists(listing), Subject::Kept(_)) => !listing.kept.is_empty(),
            _ => false,
        }
    }
}
