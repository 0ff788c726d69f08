//! Reservations and volumes carry the name of who made them, and only that one may end them, or whom
//! Mesos' rules allow it. As in Mesos, a framework writes its own name, and another name is refused.

use super::commands::reserved;
use headroom_allocator_core::accept::AcceptActions;
use headroom_authorization::{Denied, Named, Object, acls::Acls};
use headroom_types::reservation::{Operation, Parts, Tag};

/// Checks the operations of a framework that has proved its name.
pub(super) fn check(named: &Named, actions: &AcceptActions) -> Result<(), Denied> {
    let name = &named.name;
    for operation in &actions.operations {
        if let Some(acls) = &named.acls {
            follow(acls, name, operation)?;
        }
        match operation {
            // The rules have named those whose things it may end.
            Operation::Unreserve(_) | Operation::Destroy(_) if named.acls.is_some() => {}
            Operation::Reserve(parts) | Operation::Unreserve(parts) => {
                are_of(name, parts, |tag| Some((&*tag.stack.last()?.principal, "a reservation")))?;
            }
            Operation::Create(parts) | Operation::Destroy(parts) => {
                are_of(name, parts, |tag| Some((&*tag.volume.as_ref()?.principal, "a volume")))?;
            }
        }
    }
    Ok(())
}

fn follow(acls: &Acls, name: &str, operation: &Operation) -> Result<(), Denied> {
    let principal = Some(name).filter(|name| !name.is_empty());
    let refused = reserved(operation).into_iter().find(|(act, object)| match object {
        Object::One(object) => !acls.allow(principal, *act, Some(object)),
        Object::All | Object::Some => false,
    });
    refused.map_or(Ok(()), |(act, object)| Err(Denied::by_rules(name, act, object)))
}

fn are_of(
    name: &str,
    parts: &Parts,
    maker: impl Fn(&Tag) -> Option<(&str, &'static str)>,
) -> Result<(), Denied> {
    let mut others = parts.keys().filter_map(maker).filter(|(by, _)| *by != name);
    others.next().map_or(Ok(()), |(owner, thing)| {
        let owner = if owner.is_empty() { "nobody" } else { owner };
        let (name, thing, owner) = (name.to_owned(), thing.to_owned(), owner.to_owned());
        Err(Denied::OtherPrincipal { name, thing, owner })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_types::{
        reservation::{Part, Reservation, Volume},
        resources::{Amounts, Resources},
    };

    fn parts(reserved_by: &str, made_by: &str) -> Parts {
        let reservation =
            Reservation { principal: reserved_by.to_owned(), ..Reservation::dynamic("db") };
        let volume = Volume {
            id: "v".to_owned(),
            container_path: "data".to_owned(),
            principal: made_by.to_owned(),
        };
        let tag = Tag { stack: vec![reservation], volume: Some(volume) };
        vec![Part { tag, resources: Resources::from(Amounts::of(1, 1)) }].into()
    }

    #[test]
    fn only_who_made_it_may_end_it() {
        let may = |operation| {
            let operations = vec![operation];
            let spark = Named { name: "spark".to_owned(), ..Named::default() };
            check(&spark, &AcceptActions { operations, ..AcceptActions::default() }).is_ok()
        };
        assert!(may(Operation::Reserve(parts("spark", ""))));
        assert!(may(Operation::Destroy(parts("flink", "spark"))));
        assert!(!may(Operation::Destroy(parts("spark", "flink"))));
        assert!(!may(Operation::Unreserve(parts("flink", "spark"))));
        assert!(!may(Operation::Create(parts("spark", ""))));
    }
}
