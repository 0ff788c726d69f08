//! Converts the domain and the planned downtime of a node.

use headroom_allocator_core::{domain::Domain, maintenance::Unavailability};
use headroom_proto::mesos::v1::{self, DomainInfo, DurationInfo, TimeInfo, domain_info};

pub(crate) fn domain_out(domain: &Domain) -> DomainInfo {
    let region = domain_info::fault_domain::RegionInfo { name: domain.region.clone() };
    let zone = domain_info::fault_domain::ZoneInfo { name: domain.zone.clone() };
    DomainInfo { fault_domain: Some(domain_info::FaultDomain { region, zone }) }
}

/// The planned downtime.
pub(crate) fn unavailability_out(unavailability: Unavailability) -> v1::Unavailability {
    let Unavailability { start_ns, duration_ns } = unavailability;
    let duration = duration_ns.map(|nanoseconds| DurationInfo { nanoseconds });
    v1::Unavailability { start: TimeInfo { nanoseconds: start_ns }, duration }
}
