//! Events in words.

use super::{Entry, Holding, Listing};
use crate::cluster::connection::Side;
use std::fmt;

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AllocatorStarts { allocator, epoch } => {
                write!(f, "allocator {allocator} leads in epoch {epoch}")
            }
            Self::AllocatorDies { allocator, why, .. } => {
                write!(f, "allocator {allocator} leads no longer: {why}")
            }
            Self::Speaks { allocator } => write!(f, "allocator {allocator} talks to clients"),
            Self::Writes { allocator, node } => {
                write!(f, "allocator {allocator} writes records, as {node}")
            }
            Self::Stops { who, ms } => write!(f, "{who} stops for {ms} ms"),
            Self::LosesEnsemble { allocator, ms } => {
                write!(f, "allocator {allocator} does not reach the ensemble for {ms} ms")
            }
            Self::LosesAgents { allocator } => {
                write!(f, "no agent reaches allocator {allocator} from now on")
            }
            Self::Expires { allocator } => {
                write!(f, "a session of allocator {allocator} expires")
            }
            Self::ClockJumps { who } => write!(f, "somebody sets the clock of {who}"),
            Self::TermEnds => write!(f, "a write has failed: the allocator ends all streams"),
            Self::RegistryLost { has_copy: true } => {
                write!(f, "the registry is lost: the next allocator starts with an older copy")
            }
            Self::RegistryLost { has_copy: false } => {
                write!(f, "the registry is lost: the next allocator starts without it")
            }
            Self::Secures { members } => {
                write!(f, "an operator closes the cluster; nodes {members:?} are connected")
            }
            Self::ShutOut { node } => write!(f, "the closed cluster refuses node {node}"),
            Self::DiskFills => write!(f, "the allocator's disk is full"),
            Self::DiskHasRoom => write!(f, "the allocator's disk has room again"),
            Self::Lists(listing) => {
                let Listing { kept, settings } = &**listing;
                write!(f, "the allocator lists {kept:?} and {settings:?}")
            }
            Self::Asks { setting, value } => write!(f, "an operator sets {setting} to {value}"),
            Self::Answers { setting, value } => {
                write!(f, "the allocator confirms that {setting} is {value}")
            }
            Self::NodeIs { node, amounts } => write!(f, "node {node} has {amounts:?}"),
            Self::Linked { node, agent, epoch } => {
                write!(f, "node {node} is registered as {agent} in epoch {epoch}")
            }
            Self::Unlinked { node } => write!(f, "node {node} has lost its connection"),
            Self::Closes { client } => write!(f, "the allocator closes the stream of {client}"),
            Self::CutOff { client, ms, to } => match to {
                None => write!(f, "{client} is cut off for {ms} ms"),
                Some(Side::Client) => write!(f, "{client} receives nothing for {ms} ms"),
                Some(Side::Allocator) => write!(f, "nobody hears {client} for {ms} ms"),
            },
            Self::NodeDiskLost { node } => {
                write!(f, "the agent of node {node} starts without its state directory")
            }
            Self::NodeDiskFills { node, ms } => {
                write!(f, "the disk of node {node} is full for {ms} ms")
            }
            Self::AgentRestarts { node } => write!(f, "the agent of node {node} restarts"),
            Self::Reboots { node } => write!(f, "node {node} reboots"),
            Self::Ignores { node, epoch } => {
                write!(f, "node {node} ignores an order of epoch {epoch}")
            }
            Self::Starts { node, task, holds, epoch } => {
                let Holding { amounts, ports, volumes } = holds;
                write!(f, "node {node} starts {task} by an order of epoch {epoch}; it holds ")?;
                write!(f, "{amounts:?}, ports {ports:?}, volumes {volumes:?}")
            }
            Self::Killed { node, task, reason, epoch } => {
                write!(f, "node {node} kills {task} ({reason:?}) by an order of epoch {epoch}")
            }
            Self::Ends { node, task, state } => write!(f, "{task} ends on node {node}: {state:?}"),
            Self::Reports { node, task, number, state } => {
                write!(f, "node {node} makes update {number} of {task}: {state:?}")
            }
            Self::Removes { node, volume } => write!(f, "node {node} removes volume {volume}"),
            Self::Subscribed { framework, id, .. } => {
                write!(f, "framework {framework} is subscribed as {id}")
            }
            Self::Refused { framework } => write!(f, "framework {framework} is refused"),
            Self::Unsubscribed { framework } => {
                write!(f, "framework {framework} has lost its stream")
            }
            Self::TearsDown { framework } => write!(f, "framework {framework} asks for teardown"),
            Self::TornDown { framework } => {
                write!(f, "framework {framework} receives the end of its teardown")
            }
            Self::Launches { framework, task, node, .. } => {
                write!(f, "framework {framework} launches {task} on node {node}")
            }
            Self::Accepted { framework, task } => {
                write!(f, "framework {framework} receives the answer that {task} is accepted")
            }
            Self::Kills { framework, task } => write!(f, "framework {framework} kills {task}"),
            Self::Repeats { framework } => write!(f, "framework {framework} repeats a call"),
            Self::WantsGang { framework, places } => {
                write!(f, "framework {framework} wants {places} places, or none")
            }
            Self::OfferedGang { framework, places } => {
                write!(f, "framework {framework} is offered {places} places")
            }
            Self::ListsHeld { node, cpus_milli } => {
                write!(f, "the tasks of node {node} hold {cpus_milli} thousandths of a CPU")
            }
            Self::Told { framework, task, number, state, reason } => {
                write!(f, "framework {framework} receives {state:?} ({reason:?}) of {task}")?;
                number.map_or(Ok(()), |number| write!(f, ", by update {number}"))
            }
            Self::WantsKept { framework, name, kept } => {
                let what = if *kept { "make" } else { "end" };
                write!(f, "framework {framework} asks to {what} {name}")
            }
            Self::ToldKept { framework, name, kept } => {
                let what = if *kept { "made" } else { "ended" };
                write!(f, "framework {framework} receives the answer that {name} was {what}")
            }
            Self::Heals => write!(f, "there are no more faults from here on"),
        }
    }
}
