//! Converts amounts: resources, usage, ports and quotas.

use super::{Wrong, wrong};
use headroom_allocator_core::quota::{self, Quota, UNLIMITED, limit_units};
use headroom_proto::v1;
use headroom_types::{
    ports::Ports,
    report::Usage,
    resources::{AmountError, Amounts, Resources},
};
use std::fmt::Display;

pub use headroom_server::wire::{amounts_out, resources_out, thousandths, usage_out};

pub(crate) fn resources_in(
    field: impl Display,
    given: Option<&v1::Resources>,
) -> Result<Resources, Wrong> {
    let Some(given) = given else { return Err(wrong(field, "is missing")) };
    let amounts = Amounts::from_units(given.amounts()).map_err(|problem| wrong(&field, problem))?;
    let mut ranges = Vec::with_capacity(given.ports.len());
    for range in &given.ports {
        match (u16::try_from(range.first), u16::try_from(range.last)) {
            (Ok(first), Ok(last)) => ranges.push((first, last)),
            _ => {
                let problem = format!("{}-{} are no ports (0-65535)", range.first, range.last);
                return Err(wrong(format_args!("{field}.ports"), problem));
            }
        }
    }
    let ports = Ports::from_ranges(&ranges).ok_or_else(|| wrong(&field, AmountError::Ports))?;
    Ok(Resources { amounts, ports })
}

pub(crate) fn usage_in(field: impl Display, given: Option<&v1::Usage>) -> Result<Usage, Wrong> {
    let Some(given) = given else { return Ok(Usage::default()) };
    let amounts = cpus_and_memory(given.cpus, given.memory_mib);
    let amounts = amounts.map_err(|problem| wrong(field, problem))?;
    Ok(Usage {
        cpus_milli: given.cpus.map(|_| amounts.cpus_milli()),
        memory_milli_mib: given.memory_mib.map(|_| amounts.memory_milli_mib()),
    })
}

/// Missing amounts are zero.
pub(crate) fn cpus_and_memory(
    cpus: Option<f64>,
    memory_mib: Option<f64>,
) -> Result<Amounts, AmountError> {
    let (cpus, memory_mib) = (cpus.unwrap_or(0.0), memory_mib.unwrap_or(0.0));
    Amounts::from_units(v1::Resources { cpus, memory_mib, ..Default::default() }.amounts())
}

/// A role's quota; none if the message has neither guarantee nor limit.
pub fn quota_in(
    guarantee: Option<&v1::Resources>,
    limit: Option<v1::Limit>,
) -> Result<Option<Quota>, Wrong> {
    let guaranteed = match guarantee {
        Some(_) => resources_in("guarantee", guarantee)?,
        None => Resources::default(),
    };
    if !guaranteed.ports.is_empty() {
        return Err(wrong("guarantee", "names ports; a quota has amounts only"));
    }
    let limit = quota::limit(limit.unwrap_or_default().amounts());
    let limit = limit.map_err(|problem| wrong("limit", problem))?;
    let quota = Quota { guarantee: guaranteed.amounts, limit };
    Ok((quota != Quota::default()).then_some(quota))
}

/// A limit in its wire form; none if there is no limit.
pub fn limit_out(limit: Amounts) -> Option<v1::Limit> {
    (limit != UNLIMITED).then(|| v1::Limit::of(limit_units(limit)))
}
