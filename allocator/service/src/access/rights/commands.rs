//! What an operator's change does to roles and principals, in the terms of Mesos' rules. The
//! [entrance](super::middleware) has asked about all that has no name there.

use headroom_allocator_core::command::Command;
use headroom_authorization::{Action, Denied, Object, Principal, acls::Act};
use headroom_types::reservation::{Operation, Parts, Tag};

/// Whether the caller may change just this.
pub(super) fn check(principal: &Principal, command: &Command) -> Result<(), Denied> {
    asked(command)
        .into_iter()
        .try_for_each(|(act, object)| principal.may(Action::Operate(act, object)))
}

fn asked(command: &Command) -> Vec<(Act, Object<'_>)> {
    let one = Object::One;
    match command {
        Command::SetRole { role, opportunistic, gpu_shares, .. } => {
            let has_more = opportunistic.is_some() || gpu_shares.is_some();
            let more = has_more.then_some((Act::UpdateQuotas, one(role)));
            [(Act::UpdateWeights, one(role))].into_iter().chain(more).collect()
        }
        Command::ResetRole(role) => {
            vec![(Act::UpdateWeights, one(role)), (Act::UpdateQuotas, one(role))]
        }
        Command::SetQuota(role, _) => vec![(Act::UpdateQuotas, one(role))],
        Command::SetQuotas { quotas, .. } => {
            quotas.iter().map(|(role, _)| (Act::UpdateQuotas, one(role))).collect()
        }
        Command::SetWeights(weights) => {
            weights.iter().map(|(role, _)| (Act::UpdateWeights, one(role))).collect()
        }
        Command::Reserve(_, operation) => reserved(operation),
        _ => Vec::new(),
    }
}

/// The same for an operation on an agent's resources.
pub(super) fn reserved(operation: &Operation) -> Vec<(Act, Object<'_>)> {
    match operation {
        Operation::Reserve(parts) => all(Act::ReserveResources, parts, role),
        Operation::Unreserve(parts) => all(Act::UnreserveResources, parts, reserver),
        Operation::Create(parts) => all(Act::CreateVolumes, parts, role),
        Operation::Destroy(parts) => all(Act::DestroyVolumes, parts, creator),
    }
}

fn all(act: Act, parts: &Parts, object: fn(&Tag) -> &str) -> Vec<(Act, Object<'_>)> {
    let all: Vec<_> = parts.keys().map(|tag| (act, Object::One(object(tag)))).collect();
    // Nothing that is named is no right for something.
    if all.is_empty() { vec![(act, Object::All)] } else { all }
}

fn role(tag: &Tag) -> &str {
    tag.role().unwrap_or("*")
}

fn reserver(tag: &Tag) -> &str {
    tag.stack.last().map_or("", |reservation| reservation.principal.as_str())
}

fn creator(tag: &Tag) -> &str {
    tag.volume.as_ref().map_or("", |volume| volume.principal.as_str())
}
