//! Whom the guard protects on each resource, and what of that does not work.

use super::{Guard, kernel_tables::conntrack_gap, report::resource_out};
use headroom_agent_core::guard::{Protection, Resource};
use headroom_agent_measure::probe::{
    Probe, SIGNAL_BLOCK, SIGNAL_INTERRUPT, SIGNAL_PACING, SIGNAL_SCHED,
};
use headroom_proto::v1 as wire;
use std::collections::BTreeSet;

/// Of each list. They are sent in each step.
const MAX_LISTED: usize = 8;

impl Guard {
    pub(super) fn coverage(&self, probe: &Probe) -> Vec<wire::GuardCoverage> {
        let of = |resource| {
            let owners: Option<BTreeSet<&str>> = match resource {
                Resource::Cpu => Some(self.cores.owners().collect()),
                Resource::Disk => Some(self.disks.owners().collect()),
                Resource::PageCache | Resource::Network => None,
            };
            let uncovered = self.cores.uncovered.iter().filter(|_| resource == Resource::Cpu);
            wire::GuardCoverage {
                resource: resource_out(resource).into(),
                owner_count: owners.as_ref().map(|owners| owners.len() as u32),
                owners: owners.into_iter().flatten().take(MAX_LISTED).map(str::to_owned).collect(),
                uncovered_owners: uncovered.take(MAX_LISTED).cloned().collect(),
                gaps: self.gaps(resource, probe).take(MAX_LISTED).collect(),
            }
        };
        [Resource::Cpu, Resource::Disk, Resource::PageCache, Resource::Network].map(of).into()
    }

    fn gaps(&self, resource: Resource, probe: &Probe) -> impl Iterator<Item = String> {
        let absent = |signal| {
            let absence = probe.absences().iter().find(|absence| absence.signal == signal)?;
            Some(format!("the agent lacks {signal}: {}", absence.reason))
        };
        let of_settings = match resource {
            Resource::Cpu => self.ceilings.cpu_gap.get(),
            Resource::PageCache => self.ceilings.swap_gap(),
            Resource::Disk | Resource::Network => None,
        };
        let of_guard = match resource {
            _ if self.parents.is_empty() => vec![Some("the agent has no cgroups".to_owned())],
            _ if self.protection == Protection::CpuOnly => {
                vec![Some("the guard is off, by the setting `protection` or `reclaim`".to_owned())]
            }
            Resource::Cpu => [absent(SIGNAL_SCHED), absent(SIGNAL_INTERRUPT)]
                .into_iter()
                .chain(self.cores.gaps())
                .collect(),
            Resource::Disk => [absent(SIGNAL_BLOCK), self.state_file.gap.get()]
                .into_iter()
                .chain(self.disks.gaps())
                .collect(),
            Resource::PageCache => self.cache.gaps().into(),
            Resource::Network => match &self.network {
                Some(network) => vec![network.gap.get(), conntrack_gap()],
                None => vec![absent(SIGNAL_PACING).or_else(|| absent(SIGNAL_SCHED))],
            },
        };
        of_guard.into_iter().flatten().chain(of_settings)
    }
}
