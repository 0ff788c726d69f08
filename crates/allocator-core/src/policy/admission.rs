//! Decides which agents can be offered to a framework, by its capabilities, constraints and
//! minimum. These checks come before any counting of resources.

use crate::model::{
    agents::Agent,
    capability::Lack,
    constraint::{Constraint, Predicate, Selector, Subject},
    domain::Domain,
    minimum::SMALLEST,
    seat::Seat,
};
use headroom_types::{
    allowed_users::{Exclusion, exclusion, refuses_docker},
    resources::Amounts,
};
use std::fmt;

/// The reason why an agent is never offered to a framework, as long as neither changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Barrier<'a> {
    /// The framework lacks a capability that the agent requires.
    Lack(Lack),
    /// The agent violates this constraint of the framework.
    Constraint(&'a Constraint),
    /// The agent's settings keep the framework's user out, or Docker.
    Refused(Exclusion<'a>),
    /// The framework's tasks leave results, and the agent cannot keep any more.
    NoSpaceForResults,
}

impl Agent {
    /// The agent's properties that offer constraints can test.
    #[must_use]
    pub fn subject(&self) -> Subject<'_> {
        Subject {
            hostname: &self.node.hostname,
            attributes: &self.node.attributes,
            domain: self.node.domain.as_ref(),
        }
    }
}

impl Seat {
    /// The reason why `agent` is never offered to this framework. `own` is the allocator's domain.
    #[must_use]
    pub fn barrier(&self, agent: &Agent, own: Option<&Domain>) -> Option<Barrier<'_>> {
        let mut knows = self.capabilities;
        // A framework with explicit requests gets no more than it requested, so it cannot hoard
        // GPUs by mistake.
        knows.gpu_resources |= self.wanted.is_some();
        let lack = knows.lack(agent.total.amounts, agent.node.domain.as_ref(), own);
        let attributes = &agent.node.attributes;
        let violated = |constraint| match needs_docker(constraint) && refuses_docker(attributes) {
            true => Barrier::Refused(Exclusion::Docker),
            false => Barrier::Constraint(constraint),
        };
        let lacks_space = knows.leaves_results && agent.report.refuses_results;
        lack.map(Barrier::Lack)
            .or_else(|| self.constraints.fault(agent.subject()).map(violated))
            .or_else(|| exclusion(attributes, &self.user).map(Barrier::Refused))
            .or(lacks_space.then_some(Barrier::NoSpaceForResults))
    }

    /// Whether the framework accepts an offer of `amounts`.
    #[must_use]
    pub fn is_enough(&self, amounts: Amounts) -> bool {
        let minimum = self.minimum.as_ref();
        minimum.is_none_or(|minimum| minimum.admits(amounts))
            && (self.wanted.is_some() || SMALLEST.fits_in(amounts))
    }
}

/// Agents set the attribute `docker` where they run containers.
fn needs_docker(constraint: &Constraint) -> bool {
    constraint.predicate == Predicate::Exists
        && matches!(&constraint.selector, Selector::Attribute(name) if name == "docker")
}

impl fmt::Display for Barrier<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lack(Lack::Gpus) => {
                write!(f, "it has GPUs, and the framework lacks the capability GPU_RESOURCES")
            }
            Self::Lack(Lack::Region) => {
                write!(
                    f,
                    "it is in another region, and the framework lacks the capability REGION_AWARE"
                )
            }
            Self::Refused(exclusion) => write!(f, "it {exclusion}"),
            Self::NoSpaceForResults => {
                write!(f, "its disk is nearly full, so it takes no tasks with results")
            }
            Self::Constraint(constraint) => {
                write!(f, "its framework takes only agents whose {constraint}")
            }
        }
    }
}
