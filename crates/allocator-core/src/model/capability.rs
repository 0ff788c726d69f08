//! What a framework knows to handle, and so may be offered (Mesos' framework capabilities; being lent
//! to has its own fields in [`crate::model::command::FrameworkInfo`]).

use crate::model::domain::{self, Domain};
use headroom_types::resources::Amounts;

/// What a framework said that it knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Capabilities {
    /// It has use for GPUs: it may be offered agents that have some.
    pub gpu_resources: bool,
    /// It knows of regions: it may be offered agents of other regions.
    pub region_aware: bool,
    /// It knows that agents may be cut off and return: its tasks there are unreachable meanwhile, not
    /// lost, and run on.
    pub partition_aware: bool,
    /// Accepts the state KILLING, sent when a task begins to end.
    pub task_killing: bool,
    /// Its tasks leave results on their nodes, so it is not offered agents that cannot keep them.
    pub leaves_results: bool,
}

/// Why an agent is not for a framework.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lack {
    /// The agent has GPUs, which are kept for those that can use them.
    Gpus,
    /// The agent is in another region.
    Region,
}

impl Capabilities {
    /// What the framework lacks to be offered an agent with `total` in `domain`; `own` is where the
    /// allocator is.
    #[must_use]
    pub fn lack(
        self,
        total: Amounts,
        domain: Option<&Domain>,
        own: Option<&Domain>,
    ) -> Option<Lack> {
        if total.gpus_milli() > 0 && !self.gpu_resources {
            return Some(Lack::Gpus);
        }
        (domain::is_remote(own, domain) && !self.region_aware).then_some(Lack::Region)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gpus_and_other_regions_are_for_those_that_know_them() {
        let (plain, gpus) = (Amounts::of(4, 4), Amounts::of(4, 4).with_gpus(1_000));
        let [eu, us] =
            ["eu", "us"].map(|region| Domain { region: region.into(), zone: "1".into() });
        let knows = |gpu_resources, region_aware| Capabilities {
            gpu_resources,
            region_aware,
            ..Capabilities::default()
        };
        let lack = |of: Capabilities, total, at| of.lack(total, Some(at), Some(&eu));
        assert_eq!(lack(knows(false, false), plain, &eu), None);
        assert_eq!(lack(knows(false, false), gpus, &eu), Some(Lack::Gpus));
        assert_eq!(lack(knows(true, false), gpus, &eu), None);
        assert_eq!(lack(knows(true, false), gpus, &us), Some(Lack::Region));
        assert_eq!(lack(knows(true, true), gpus, &us), None);
    }
}
