//! Converts what agents say of programs that others started. The core keeps it encoded.

use super::{Wrong, at_most, cut, io::check_io, wrong};
use headroom_proto::v1;
use headroom_types::{ports::Ports, report::OwnerWaits};
use prost::Message as _;
use std::sync::Arc;

/// Maximum number of rows from one agent.
pub(crate) const MAX_OWNERS: usize = 256;
/// Owners notice a wait of this length: the time that the kernel gives to a thread before another one.
pub const NOTICED_WAIT_MS: f64 = 4.0;

pub(crate) fn owners_in(mut given: v1::Owners) -> Result<Arc<[u8]>, Wrong> {
    let field = "report.node.owners";
    at_most(field, given.owners.len(), MAX_OWNERS)?;
    for owner in &mut given.owners {
        owner.name = cut(std::mem::take(&mut owner.name));
        owner.io.iter().try_for_each(|io| check_io("report.node.owners.io", io))?;
    }
    if !metrics(&given).all(|metric| metric.is_finite() && metric >= 0.0) {
        return Err(wrong(field, "has a value that is negative or not a number"));
    }
    Ok(given.encode_to_vec().into())
}

fn metrics(of: &v1::Owners) -> impl Iterator<Item = f64> + '_ {
    let of_owner = |owner: &v1::Owner| {
        let usage = owner.usage.unwrap_or_default();
        let times = [owner.beside_lent, owner.alone].map(Option::unwrap_or_default);
        let times = times.into_iter().flat_map(|it| {
            let disk = [it.disk_wait_s, it.disk_requests, it.fsync_wait_s, it.fsyncs];
            [[Some(it.cpu_s), it.wait_s, it.refaults, it.network_bytes], disk].concat()
        });
        let waits = [owner.wait_ms, owner.wait_p99_ms, owner.displaced_by_lent];
        [usage.cpus, usage.memory_mib].into_iter().chain(waits).chain(times).flatten()
    };
    [of.lent_cpu_s, of.idle_cpu_s].into_iter().chain(of.owners.iter().flat_map(of_owner))
}

/// `None`: no service's waits are measured.
pub(crate) fn waits_in(given: &v1::Owners) -> Option<Arc<OwnerWaits>> {
    let waits = given.owners.iter().filter_map(|owner| {
        Some((longest_wait_ms(owner.wait_p99_ms, owner.wait_ms)?, &owner.name))
    });
    let (longest_ms, name) = waits.clone().max_by(|a, b| a.0.total_cmp(&b.0))?;
    Some(Arc::new(OwnerWaits {
        measured: waits.clone().count(),
        waited: waits.filter(|(ms, _)| *ms >= NOTICED_WAIT_MS).count(),
        longest_ms,
        longest_owner: cut(name.clone()),
    }))
}

/// The 99th percentile of an owner's single waits for a CPU. One that slept had none, and did not wait.
pub fn longest_wait_ms(p99_ms: Option<f64>, total_ms: Option<f64>) -> Option<f64> {
    p99_ms.or(total_ms.filter(|total_ms| *total_ms == 0.0))
}

pub(crate) fn ports_in(given: &[v1::PortRange]) -> Result<Ports, Wrong> {
    let field = "report.node.owner_ports";
    at_most(field, given.len(), headroom_proto::MAX_OWNER_PORT_RANGES)?;
    let range = |it: &v1::PortRange| u16::try_from(it.first).ok().zip(u16::try_from(it.last).ok());
    let ranges: Option<Vec<_>> = given.iter().map(range).collect();
    let ports = ranges.and_then(|ranges| Ports::from_ranges(&ranges));
    ports.ok_or_else(|| wrong(field, "has a range that is none"))
}

/// What a report had. `None`: nothing.
pub fn owners_out(encoded: Option<&Arc<[u8]>>) -> Option<v1::Owners> {
    v1::Owners::decode(&encoded?[..]).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_agents_say_is_checked_and_kept() {
        let owner = v1::Owner { name: "nginx".into(), wait_ms: Some(1.5), ..Default::default() };
        let owners = v1::Owners { owners: vec![owner], idle_cpu_s: 2.0, ..Default::default() };
        let kept = owners_in(owners.clone()).expect("valid");
        assert_eq!(owners_out(Some(&kept)), Some(owners.clone()));
        assert!(owners_in(v1::Owners { idle_cpu_s: f64::NAN, ..owners.clone() }).is_err());
        let many = vec![v1::Owner::default(); MAX_OWNERS + 1];
        assert!(owners_in(v1::Owners { owners: many, ..owners }).is_err());
    }
}
