//! Converts reserved resources from messages and from the configuration.

use headroom_proto::v1 as wire;
use headroom_types::{
    ports::Ports,
    reservation::{Kind, Parts, Reservation, Tag, Volume},
    resources::{Amounts, Resources, text},
    role_names::is_role_name,
};

/// Converts the parts in a message. Invalid amounts are left out.
#[must_use]
pub fn parts(reserved: Vec<wire::Reserved>) -> Parts {
    let parts = reserved.into_iter().filter_map(|part| {
        let stack = part.reservations.into_iter().map(|one| Reservation {
            kind: if one.fixed { Kind::Static } else { Kind::Dynamic },
            role: one.role,
            principal: one.principal,
            labels: one.labels.into_iter().map(|label| (label.key, label.value)).collect(),
        });
        let volume = part.volume.map(|volume| Volume {
            id: volume.id,
            container_path: volume.container_path,
            principal: volume.principal,
        });
        Some((Tag { stack: stack.collect(), volume }, resources(&part.resources?)?))
    });
    parts.collect()
}

fn resources(given: &wire::Resources) -> Option<Resources> {
    let ranges = given
        .ports
        .iter()
        .map(|range| Some((u16::try_from(range.first).ok()?, u16::try_from(range.last).ok()?)));
    let ports = Ports::from_ranges(&ranges.collect::<Option<Vec<_>>>()?)?;
    Some(Resources { amounts: Amounts::from_units(given.amounts()).ok()?, ports })
}

/// Parses the configured reservations, such as `cpus(web):2;mem(web):1024`.
///
/// # Errors
/// The text is invalid, or a part has no role.
pub fn configured(text: &str) -> Result<Parts, String> {
    let by_role = text::by_role(text).map_err(|problem| problem.to_string())?;
    let parts = by_role.into_iter().map(|(role, resources)| {
        let role = role.ok_or_else(|| {
            format!("{resources} is reserved for nobody; write it as cpus(ROLE):2")
        })?;
        if role == "*" || !is_role_name(&role) {
            return Err(format!("{role:?} is no role that resources can be reserved for"));
        }
        Ok((Tag::of(Reservation::fixed(role)), resources))
    });
    parts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_told_is_understood() {
        let mut all = configured("cpus(web):2;ports(web):[31000-31005];mem(eng/db):1024").unwrap();
        assert_eq!(all.len(), 2);
        let volume = Volume { id: "v".into(), container_path: "d".into(), principal: "p".into() };
        let tag = Tag { stack: vec![Reservation::dynamic("web")], volume: Some(volume) };
        let disk = Resources::from(Amounts::ZERO.with_disk(5));
        all = all.plus(&[(tag, disk)].into_iter().collect());
        assert_eq!(parts(headroom_server::wire::parts_out(&all)), all);
        assert!(configured("cpus:2").unwrap_err().contains("reserved for nobody"));
        assert!(configured("cpus(web)=2").is_err());
        assert!(configured("cpus(a//b):2").is_err() && configured("cpus(*):2").is_err());
    }
}
